"""Webhook parsers, one module per monitoring system. They only convert payloads to events."""
