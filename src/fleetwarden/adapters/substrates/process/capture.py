"""Captures a process's log tail and status before it is terminated.

The log file is reused by the next instance and eventually rotated away. Only its end is read, so the cost does not
depend on its size.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from io import BytesIO
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.adapters.substrates.process.inventory import SlotView
from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.secrets import ProcessSecrets
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.secrets.redaction import redacted_tail, unmasked_tail
from fleetwarden.ports.evidence import LOG_BYTES_MAX, READ_BYTES_MAX, InstanceEvidence, LogQuery, RawLog

_BLOCK_BYTES = 1 << 16


class FileLine(NamedTuple):
    """A line of a log file.

    `position` is made of the line's offset in its file, which rotation keeps. It is "" for an unfinished line.
    """

    text: str
    position: str


class ProcessEvidence:
    """EvidenceSource of substrate `process`."""

    substrate = "process"

    def __init__(self, supervisor: Supervisor, logs: Logs, secrets: ProcessSecrets) -> None:
        self._secrets = secrets
        self._supervisor = supervisor
        self._logs = logs

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        """See EvidenceSource. A recently rotated log is supplemented from its backups."""
        inventory = self._supervisor.inventory(service.name)
        variables = self._secrets.variables(service, inventory)
        return [
            self._capture_replica(service, slot, variables, lines_max, bytes_max)
            for slot in inventory.slots
            if only is None or str(slot.index) in only
        ]

    def read_logs(self, service: Service, query: LogQuery) -> Iterator[RawLog]:
        """See LogReader."""
        inventory = self._supervisor.inventory(service.name)
        variables = self._secrets.variables(service, inventory)

        def read(slot: SlotView) -> RawLog:
            lines, cut = self._lines(service, slot.index, query.lines_max + 1, LOG_BYTES_MAX)
            return RawLog(
                replica=self._replica_status(slot),
                lines=[line.text for line in lines],
                positions=[line.position for line in lines],
                too_large=cut and len(lines) <= query.lines_max,
                env=variables,
                secrets=lambda shown: self._secrets.earlier_in(service.name, shown, variables),
            )

        return (read(slot) for slot in inventory.slots if query.replica in ("", str(slot.index)))

    def _capture_replica(
        self, service: Service, slot: SlotView, variables: Mapping[str, str], lines_max: int, bytes_max: int
    ) -> InstanceEvidence:
        found, cut = self._lines(service, slot.index, lines_max, READ_BYTES_MAX)
        written = [line.text for line in found]
        earlier = self._secrets.earlier_in(service.name, written, variables)
        lines, more = redacted_tail(written, {**variables, **earlier}, lines_max, bytes_max)
        return replace(
            self._replica_status(slot), lines=lines, cut=cut or more, unmasked=unmasked_tail(written, len(lines))
        )

    def _replica_status(self, slot: SlotView) -> InstanceEvidence:
        record, leader = slot.own_record, slot.leader
        pid = leader.pid if leader is not None else (record.pid or None if record is not None else None)
        return InstanceEvidence(
            id=str(slot.index),
            status="alive" if leader is not None else "gone",
            pid=pid,
            version=record.version if record is not None else "",
            started_at=record.started_at if record is not None else None,
            ended="" if leader is not None else self._supervisor.how_ended(slot),
        )

    def _lines(self, service: Service, index: int, lines_max: int, bytes_max: int) -> tuple[list[FileLine], bool]:
        """The last lines of the log and its backups, and whether there are more."""
        lines: list[FileLine] = []
        for path in self._logs.with_backups(service.name, index):
            used = sum(len(line.text.encode()) + 1 for line in lines)
            older, cut = tail(path, lines_max - len(lines), bytes_max - used)
            lines = older + lines
            if cut:
                return lines, True
        return lines, False


def tail(path: Path, lines_max: int, bytes_max: int) -> tuple[list[FileLine], bool]:
    """Return the last whole lines of a file, oldest first, and whether there are more.

    Returns at most `lines_max` lines in `bytes_max` bytes; a single longer line keeps its end. An unreadable file has
    no lines.
    """
    blocks, newlines = [], 0
    try:
        with path.open("rb") as file:
            begin = os.fstat(file.fileno()).st_size
            limit = max(0, begin - max(0, bytes_max))
            while begin > limit and newlines <= lines_max:
                begin, end = max(limit, begin - _BLOCK_BYTES), begin
                file.seek(begin)
                blocks.append(file.read(end - begin))
                newlines += blocks[-1].count(b"\n")
    except OSError:
        return [], False
    lines = list(_lines_of(b"".join(reversed(blocks)), begin))
    if begin > 0 and len(lines) > 1:
        lines = lines[1:]  # the first one is half a line
    kept = lines[-lines_max:] if lines_max > 0 else []
    return kept, begin > 0 or len(kept) < len(lines)


def _lines_of(content: bytes, offset: int) -> Iterator[FileLine]:
    for written in BytesIO(content):
        for part, text in enumerate(written.decode(errors="replace").splitlines()):  # such as at a carriage return
            yield FileLine(text, f"{offset}.{part}" if written.endswith(b"\n") else "")
        offset += len(written)
