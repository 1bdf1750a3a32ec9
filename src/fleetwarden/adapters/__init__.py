"""Adapters to external systems: substrates, files, notifications and the system clock.

Each implements a port and is independent of the store, the controllers and other adapters.
"""
