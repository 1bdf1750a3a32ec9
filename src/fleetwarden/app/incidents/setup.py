"""Wiring for incidents."""

from __future__ import annotations

from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.incidents.operations import IncidentViews

__all__ = ["Incidents"]


class Incidents(Component):
    def __init__(self, parts: ComponentContext) -> None:
        self.views = IncidentViews(parts.store)
