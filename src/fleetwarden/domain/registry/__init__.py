"""The fleet.yml parser."""
