"""Reading an engine: its events, health probes and logs."""
