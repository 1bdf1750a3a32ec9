"""Following a registry: which image is new, and whether a service may take it now."""
