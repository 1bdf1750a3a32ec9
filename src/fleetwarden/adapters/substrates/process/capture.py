"""Captures a process's log tail and status before it is terminated.

The log file is reused by the next instance and eventually rotated away. Only its end is read, so the cost does not
depend on its size.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from fleetwarden.adapters.substrates.process.inventory import SlotView
from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.secrets import ProcessSecrets
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.redaction import redacted_tail, unmasked_tail
from fleetwarden.ports.evidence import READ_BYTES_MAX, InstanceEvidence

__all__ = ["ProcessEvidence", "tail"]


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
        """See EvidenceSource. A recently rotated log is supplemented from its latest backup."""
        inventory = self._supervisor.inventory(service.name)
        variables = self._secrets.variables(service, inventory)
        return [
            self._one(service, slot, variables, lines_max, bytes_max)
            for slot in inventory.slots
            if only is None or str(slot.index) in only
        ]

    def _one(
        self, service: Service, slot: SlotView, variables: Mapping[str, str], lines_max: int, bytes_max: int
    ) -> InstanceEvidence:
        written, cut = self._lines(service, slot.index, lines_max)
        earlier = self._secrets.earlier_in(service.name, written, variables)
        lines, more = redacted_tail(written, {**variables, **earlier}, lines_max, bytes_max)
        record, leader = slot.own_record, slot.leader
        pid = leader.pid if leader is not None else (record.pid or None if record is not None else None)
        return InstanceEvidence(
            id=str(slot.index),
            status="alive" if leader is not None else "gone",
            pid=pid,
            version=record.version if record is not None else "",
            started_at=record.started_at if record is not None else None,
            ended="" if leader is not None else self._supervisor.how_ended(slot),
            lines=lines,
            cut=cut or more,
            unmasked=unmasked_tail(written, len(lines)),
        )

    def _lines(self, service: Service, index: int, lines_max: int) -> tuple[tuple[str, ...], bool]:
        path = self._logs.path(service.name, index)
        lines, cut = tail(path, lines_max, READ_BYTES_MAX)
        if not cut and len(lines) < lines_max:
            used = sum(len(line.encode()) + 1 for line in lines)
            older, cut = tail(path.with_name(f"{path.name}.1"), lines_max - len(lines), READ_BYTES_MAX - used)
            lines = older + lines
        return lines, cut


def tail(path: Path, lines_max: int, bytes_max: int) -> tuple[tuple[str, ...], bool]:
    """The last whole lines of a file, oldest first, and whether there is more; nothing for one that cannot be read.

    At most `lines_max` lines in `bytes_max` bytes; a single line that is longer keeps its end.
    """
    try:
        with path.open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            begin = max(0, size - max(0, bytes_max))
            file.seek(begin)
            body = file.read(size - begin)
    except OSError:
        return (), False
    lines = body.decode("utf-8", errors="replace").splitlines()
    if begin > 0 and len(lines) > 1:
        lines = lines[1:]  # the first one is half a line
    kept = lines[-lines_max:] if lines_max > 0 else []
    return tuple(kept), begin > 0 or len(kept) < len(lines)
