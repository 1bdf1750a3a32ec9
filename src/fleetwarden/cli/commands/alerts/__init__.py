"""Commands for incoming alerts and outgoing notifications."""
