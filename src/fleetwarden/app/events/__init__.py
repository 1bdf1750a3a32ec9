"""Setup and operations for alert ingestion and playbooks."""
