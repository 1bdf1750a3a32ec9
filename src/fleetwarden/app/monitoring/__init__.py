"""Self-monitoring of the plane: alerts about its store and disk, a heartbeat and traces."""
