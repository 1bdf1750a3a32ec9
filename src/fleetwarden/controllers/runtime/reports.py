"""Stores pass reports, splitting large ones across rows so that they are neither truncated nor refused."""

from math import ceil

from fleetwarden.domain.identifiers import plain
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Tx

LISTED_MAX = 200  # entries of one list in one row, which leaves over a kilobyte for each


def keep_report(tx: Tx, kind: str, report: Record) -> None:
    """Store a report. A large one is split into numbered parts that divide its lists and repeat its counts."""
    body = plain(report)
    lists = {name: value for name, value in body.items() if isinstance(value, list | tuple)}
    parts = ceil(max(map(len, lists.values()), default=0) / LISTED_MAX)
    if parts <= 1:
        tx.reports.append(kind, body)
        return
    for part in range(parts):
        share = {name: value[part * LISTED_MAX : (part + 1) * LISTED_MAX] for name, value in lists.items()}
        tx.reports.append(kind, {**body, **share, "part": part + 1, "parts": parts})
