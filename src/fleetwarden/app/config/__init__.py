"""Offline validation, testing and import of configuration."""
