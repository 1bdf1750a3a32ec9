"""Response schemas for the OpenAPI document."""
