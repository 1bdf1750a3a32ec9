"""Response types for the stored copies of a service's data."""

from __future__ import annotations

from typing_extensions import TypedDict

from fleetwarden.app.responses.fields import Time

__all__ = ["Snapshot", "Snapshots"]


class Snapshot(TypedDict):
    """`version` and `definition` name the revision that a restore starts. `replaced`: a restore set this data aside."""

    id: str
    at: Time
    version: str
    definition: str
    paths: list[str]
    replaced: bool
    volume: str


class Snapshots(TypedDict):
    service: str
    items: list[Snapshot]
