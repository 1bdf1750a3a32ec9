"""Docker containers, Compose services and Swarm services.  docs/reference/docker.md specifies the behaviour."""
