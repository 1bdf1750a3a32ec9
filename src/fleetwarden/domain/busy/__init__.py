"""Work in progress: which replicas an action may stop, and how long it waits for the others."""
