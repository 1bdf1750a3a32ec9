"""Health checks that the plane runs itself, for processes and containers."""
