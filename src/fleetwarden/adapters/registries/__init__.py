"""A client of container image registries, by the OCI distribution API."""
