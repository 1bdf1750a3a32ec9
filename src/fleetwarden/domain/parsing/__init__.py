"""YAML nodes with line numbers, and typed readers for their values."""
