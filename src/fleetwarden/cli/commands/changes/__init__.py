"""Commands that propose a change to a service."""
