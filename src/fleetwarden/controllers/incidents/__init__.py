"""Record the faults of services, and keep one incident for each root cause."""
