"""The autoscaler: turns signals into scale intents and never calls an actuator."""
