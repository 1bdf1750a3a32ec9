"""Target tracking: the replica count that a signal calls for."""
