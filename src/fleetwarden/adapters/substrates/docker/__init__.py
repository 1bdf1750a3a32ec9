"""Docker containers and Compose services on the local engine: observation and restart."""
