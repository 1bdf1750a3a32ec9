"""Incidents as the API, the CLI and the console show them, and their wiring."""
