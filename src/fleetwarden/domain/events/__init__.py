"""Alert model, classification, correlation and the events.yml parser."""
