"""Notification kinds, grouping and backoff, and the notify.yml parser."""
