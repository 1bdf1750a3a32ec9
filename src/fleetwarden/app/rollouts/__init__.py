"""Setup and operations for watches and quarantines."""
