"""Self-monitoring of the plane: a heartbeat and traces."""
