"""Notification channels: webhooks, pagers, Apprise URLs and the log."""
