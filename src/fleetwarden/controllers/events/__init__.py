"""Alert ingestion: queueing, matching to services, resync and retention."""
