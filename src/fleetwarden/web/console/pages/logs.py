"""A service's logs: a window that follows them, a search, and a download."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

import msgspec
from fastapi.responses import StreamingResponse
from markupsafe import Markup

from fleetwarden.app.fleet.logs import LINES_SEARCHED, ReplicaLog, in_time_order
from fleetwarden.domain.errors import Misconfigured, Refused, Retryable, StoreUnavailable
from fleetwarden.web.console.browser import describe_error
from fleetwarden.web.console.frame import AFTER, attachment
from fleetwarden.web.console.log_lines import html_of
from fleetwarden.web.console.pages.heading import heading
from fleetwarden.web.console.visit import Values, Visit

LINES_SHOWN = 300  # of all replicas together, while the page follows them
MATCHES_SHOWN = 2000
SHARE_MIN = 10
REPLICAS_SHOWN = 32
COLOURS = 6
MERGED_MAX = 32 << 20  # characters of a download that are in memory at once


class Row(NamedTuple):
    """One log line as the page shows it.

    `label` is the replica's short name, and `colour` the number of the replica's colour. `order` is the line's time in
    microseconds, or 0. A row that `is_provisional` is sent again by the next read.
    """

    replica: str
    label: str
    colour: int
    at: str
    html: Markup
    cut: int
    order: int
    is_provisional: bool
    follows_gap: bool


def window(visit: Visit) -> Values:
    values, name = heading(visit), visit.query["name"]
    found, only, is_whole = visit.query.get("q", ""), visit.text("replica"), bool(visit.text("whole"))
    replicas = [each["id"] for each in values["service"]["instances"]]
    total = LINES_SEARCHED if is_whole else MATCHES_SHOWN if found else LINES_SHOWN
    share = max(SHARE_MIN, total // (1 if only else max(1, min(len(replicas), REPLICAS_SHOWN))))
    logs: list[ReplicaLog] = []
    problems, after, service_logs = [], _requested_positions(visit), visit.plane.logs
    if not (elsewhere := service_logs.elsewhere(visit.caller, name)):
        try:
            if after is None:
                read = service_logs.read(visit.caller, name, share, contains=found, replica=only)
            else:
                read = service_logs.following(visit.caller, name, after, replica=only)
            logs = list(islice(read, REPLICAS_SHOWN))
        except StoreUnavailable:
            raise
        except (Refused, Retryable) as error:
            problems.append(describe_error(error))
    problems += [f"Replica {log.replica.id}: {problem}." for log in logs for problem in log.problems]
    if len(logs) == REPLICAS_SHOWN < len(replicas):
        problems.append(f"Only {REPLICAS_SHOWN} of {len(replicas)} replicas are shown. Choose one, or download all.")
    rows = _rows(logs, found, is_sequel=after is not None)
    return values | {
        "elsewhere": elsewhere,
        "replicas": list(dict.fromkeys([*replicas, *filter(None, [only])])),
        "rows": rows,
        "after": json.dumps(_last_positions(logs, after or {}), separators=(",", ":")),
        "names_replicas": len(logs) > 1,
        "has_times": any(row.at for row in rows),
        "follows": not (found or is_whole or elsewhere),
        "range": _describe_shown_range(logs, share, len(rows), is_search=bool(found)),
        "has_earlier": not is_whole and any(log.has_earlier for log in logs),
        "problems": problems,
    }


def _describe_shown_range(logs: Sequence[ReplicaLog], share: int, count: int, *, is_search: bool) -> str:
    whose = " of each replica" if len(logs) > 1 else ""
    is_cut = any(log.has_earlier for log in logs)
    if not is_search:
        return f"Begins with the last {share:,} lines{whose}." if is_cut else "From the first line that is kept."
    searched = f"in the last {LINES_SEARCHED:,} lines{whose}"
    if is_cut:
        return f"The last {share:,} matches{whose}. The download has all matches {searched}."
    return f"{count:,} {'match' if count == 1 else 'matches'} {searched}."


def _requested_positions(visit: Visit) -> dict[str, str] | None:
    """Return the position of the last line that the page has, by replica; None on its first load."""
    try:
        return msgspec.json.decode(visit.text(AFTER) or "null", type=dict[str, str] | None)
    except msgspec.DecodeError as error:
        raise Misconfigured(f"invalid {AFTER}: expected the positions that the page has given") from error


def _last_positions(logs: Sequence[ReplicaLog], before: Mapping[str, str]) -> Mapping[str, str]:
    """Return the positions at which the next read continues. A failed read leaves them unchanged."""
    positions = {}
    for log in logs:
        finished = (line.position for line in reversed(log.lines) if line.position)
        positions[log.replica.id] = next(finished, before.get(log.replica.id, ""))
    return positions or before


def _rows(logs: Sequence[ReplicaLog], found: str, *, is_sequel: bool) -> list[Row]:
    return [
        Row(
            replica=logs[place].replica.id,
            label=_short_replica_name(logs[place]),
            colour=place % COLOURS,
            at=line.at,
            html=html_of(line.text, line.coloured, found),
            cut=line.cut,
            order=order,
            is_provisional=not line.position,
            follows_gap=is_sequel and logs[place].has_earlier and line is logs[place].lines[0] and bool(line.position),
        )
        for order, place, line in in_time_order(logs)
    ]


def _short_replica_name(log: ReplicaLog) -> str:
    """The end of a replica's name, by which the containers or pods of one service differ."""
    return "#" + log.replica.id.rpartition("-")[2][-8:]


def download(visit: Visit) -> StreamingResponse:
    name, found = visit.query["name"], visit.query.get("q", "")
    logs = visit.plane.logs.read(visit.caller, name, LINES_SEARCHED, contains=found, replica=visit.text("replica"))
    return StreamingResponse(_text(name, logs), media_type="text/plain", headers=attachment(f"{name}.log"))


def _text(name: str, logs: Iterable[ReplicaLog]) -> Iterator[str]:
    """Merge as many replicas at a time as fit in memory, which is usually all."""
    batch, size = list[ReplicaLog](), 0
    for log in logs:
        batch.append(log)
        size += sum(len(line.text) for line in log.lines)
        if size >= MERGED_MAX:
            yield _merged_log_text(name, batch)
            batch, size = [], 0
    yield _merged_log_text(name, batch)


def _merged_log_text(name: str, logs: Sequence[ReplicaLog]) -> str:
    """Merge the replicas' logs into one text in time order. Notes in brackets say what is left out."""
    lines = []
    for log in logs:
        notes = [*log.problems, *([f"only its last {LINES_SEARCHED:,} lines are here"] if log.has_earlier else [])]
        lines += [f"({name}#{log.replica.id}: {note})\n" for note in notes]
    for _, place, line in in_time_order(logs):
        cut = f" ({line.cut:,} more characters)" if line.cut else ""
        lines.append(f"{name}#{logs[place].replica.id} {line.at and f'{line.at} '}{line.text}{cut}\n")
    return "".join(lines)
