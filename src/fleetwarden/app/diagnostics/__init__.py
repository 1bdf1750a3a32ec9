"""`doctor` checks and Prometheus metrics."""
