"""Controller runtime: scheduling, heartbeats, wake-ups, the work queue and readiness."""
