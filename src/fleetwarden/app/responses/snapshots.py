"""Response types for the stored copies of a service's data."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Time


class Snapshot(TypedDict):
    """`version` and `definition` name the revision that a restore starts. `replaced`: a restore set this data aside.

    `unique_writes`: it may hold writes that exist nowhere else, so it is kept until a person removes it.
    `size_bytes` is null if it is unknown, as for a copy that is not `complete`.
    `occasion` is `deploy`, `restore`, `rollback`, `request`, `crash`, or `files` for a container's own files.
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


class Place(TypedDict):
    """Somewhere that an application can write: a path in its container, or a server.

    `treatment` is `copied`, `listed` or `none`. `why` explains it, and `remedy` says what would protect the place.
    `asks`: an automatic update waits for approval because of it.
    """

    name: str
    treatment: str
    why: str
    remedy: str
    asks: bool


class Protection(TypedDict):
    """`companions` are the Compose services that stop for the copy, and are not replaced."""

    places: list[Place]
    companions: list[str]


class Snapshots(TypedDict):
    """`next_update` says what that would copy. It is null where the plane keeps no such record."""

    service: str
    items: list[Snapshot]
    next_update: Protection | None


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


class Question(TypedDict):
    """The `places` of a service that its next update would ask about, and that question in words."""

    service: str
    places: list[str]
    text: str


class Questions(TypedDict):
    items: list[Question]
