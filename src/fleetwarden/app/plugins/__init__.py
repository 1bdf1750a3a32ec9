"""Plug-in discovery and dependency injection."""
