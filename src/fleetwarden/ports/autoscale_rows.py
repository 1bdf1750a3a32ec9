"""Autoscaler status, one row per service, shared between planes and shown to operators.

A row is written only when its reason, streak or recommended count changes, not on every sample. Rows are not evidence
and policy never reads them.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record


class AutoscaleRow(Record):
    """Autoscaler status of one service.

    `streak` is the direction (-1, 0 or 1) and `count` its number of consecutive samples. `numbers` holds the values,
    targets and ages used. `used` is the time of the last consumed sample per signal, so that it is not counted again
    after a restart.
    """

    service: str
    at: Micros
    reason: str
    words: str = ""
    current: int = 0
    desired: int = 0
    streak: int = 0
    count: int = 0
    until: Micros | None = None
    numbers: Mapping[str, JsonValue] = {}
    used: Mapping[str, Micros] = {}


class AutoscaleRows(Protocol):
    def put(self, rows: Sequence[AutoscaleRow]) -> None:
        """Replace the rows of these services, dated `tx.now()`."""

    def forget(self, services: Sequence[str]) -> None:
        """Remove the rows of services that are not evaluated any more."""

    def get(self, service: str) -> AutoscaleRow | None: ...

    def all(self) -> Mapping[str, AutoscaleRow]: ...
