"""Scale campaign: a simulated fleet under a real plane, an audit of its history, and signed evidence."""
