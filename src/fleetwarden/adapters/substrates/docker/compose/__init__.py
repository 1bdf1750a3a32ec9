"""The declarations of Compose files for a container."""
