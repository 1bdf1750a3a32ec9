"""Ingestion and reading of scaling signals."""
