"""Execution of playbooks in response to alerts."""
