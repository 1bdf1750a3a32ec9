"""Scaling signal sources, one independent module per kind."""
