"""Filtered scans of the tables that make up the console's timeline. Each scan reads a bounded number of rows."""

from collections.abc import Sequence
from enum import StrEnum, auto
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class Table(StrEnum):
    """The values are the topics of `app.listing`, except for incidents."""

    ACTIONS = auto()
    APPROVALS = auto()
    DECISIONS = auto()
    EVENTS = auto()
    INCIDENTS = auto()
    JOURNAL = auto()
    WATCHES = auto()


class Selection(Record):
    """The rows of a table that pass every filter. An empty filter passes all rows.

    The kind of a journal entry is its topic, and that of a watch is its source. `person` is the beginning of a name,
    in any letter case. No row passes that filter in a table that names nobody.
    """

    table: Table
    targets: tuple[str, ...] = ()
    kinds: tuple[str, ...] = ()
    other_than: tuple[str, ...] = ()  # kinds
    states: tuple[str, ...] = ()
    person: str = ""


class Scanned(Record):
    """The result of one bounded scan.

    `rows` has the seq and time of each match, newest first. The next scan continues before the seq `rest`, which is 0
    at the end of the table. That scan's rows are no newer than `horizon`.
    """

    rows: Sequence[tuple[int, Micros]] = ()
    rest: int = 0
    horizon: Micros = 0


class ActivityIndex(Protocol):
    def position(self, table: Table, at: Micros | None) -> int:
        """Return the seq before which the rows are older than `at`. Without a time, that is beyond the newest row."""

    def scan(self, selection: Selection, before: int, limit: int) -> Scanned:
        """Find up to `limit` rows before that seq. It may find fewer although more exist: see `Scanned.rest`."""
