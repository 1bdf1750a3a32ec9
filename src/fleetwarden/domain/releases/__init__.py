"""Releases: their history, their revisions, the release of an application, and the way back."""
