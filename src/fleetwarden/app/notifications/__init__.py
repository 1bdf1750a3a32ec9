"""Setup and operations for notifications."""
