"""Watches: the evidence about a release, and the verdict on it."""
