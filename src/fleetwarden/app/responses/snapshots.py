"""Response types for the stored copies of a service's data."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Time


class Snapshot(TypedDict):
    """`version` and `definition` name the revision that a restore starts. `replaced`: a restore set this data aside.

    `unique_writes`: it may hold writes that exist nowhere else, so it is kept until a person removes it.
    `size_bytes` is null if it is unknown, as for a copy that is not `complete`.
    `occasion` is `deploy`, `restore`, `request`, `crash`, or `files` for those that a container had outside its mounts.
    `left_out` has the reason for each path without a copy, and `failure` says why a requested copy was given up.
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
    occasion: str
    left_out: dict[str, str]
    failure: str


class Snapshots(TypedDict):
    service: str
    items: list[Snapshot]


class TakenSnapshot(TypedDict):
    service: str
    id: str


class SnapshotFile(TypedDict):
    """`kind` is `file`, `folder`, `link` or `other`."""

    path: str
    kind: str
    size_bytes: int
    modified_at: Time


class SnapshotFiles(TypedDict):
    """`items` has the first 1,000 of the `total` entries."""

    items: list[SnapshotFile]
    total: int
