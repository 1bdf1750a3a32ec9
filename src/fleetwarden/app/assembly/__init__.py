"""Construction of a plane's components from its settings."""
