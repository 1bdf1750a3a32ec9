"""Following registries: wiring, and the list of updates."""
