"""Incidents: the faults of services, how they group, and what a person is told."""
