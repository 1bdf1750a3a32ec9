"""What Compose files declare for a container."""
