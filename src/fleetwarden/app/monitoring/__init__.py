"""What the plane sends out about itself: a heartbeat and traces."""
