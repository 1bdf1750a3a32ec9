"""Repositories of overrides, versions, watches, events and notifications."""
