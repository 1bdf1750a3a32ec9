"""Polls the registries that services follow, and proposes their new images."""
