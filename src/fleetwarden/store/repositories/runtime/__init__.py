"""Repositories of leases, hosts, tokens, epochs and the work queue."""
