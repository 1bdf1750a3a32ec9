"""Notification channels: Apprise URLs and the log."""
