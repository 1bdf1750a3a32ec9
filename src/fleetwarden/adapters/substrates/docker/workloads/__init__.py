"""Containers, their replicas and Swarm services, as the engine reports them and the plane remembers them."""
