"""Response types for the stored copies of a service's data."""

from __future__ import annotations

from typing_extensions import TypedDict

from fleetwarden.app.responses.fields import Time

__all__ = ["Snapshot", "Snapshots"]


class Snapshot(TypedDict):
    """`version` and `definition` name the revision that a restore starts. `replaced`: a restore set this data aside.

    `unique_writes`: it may hold writes that exist nowhere else, so it is kept until a person removes it.
    `size_bytes` is null if it is unknown, as for a copy that is not `complete`.
    """

    id: str
    at: Time
    version: str
    definition: str
    paths: list[str]
    replaced: bool
    volume: str
    size_bytes: int | None
    complete: bool
    unique_writes: bool


class Snapshots(TypedDict):
    service: str
    items: list[Snapshot]
