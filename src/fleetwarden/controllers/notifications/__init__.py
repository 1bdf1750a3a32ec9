"""Notification routing and delivery."""
