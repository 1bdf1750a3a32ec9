"""Notification grouping and the notify.yml parser."""
