"""A service's logs: a window that follows them, a search, and a download."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from fastapi.responses import StreamingResponse
from markupsafe import Markup

from fleetwarden.app.fleet.logs import LINES_SEARCHED, ReplicaLog
from fleetwarden.domain.errors import Refused, Retryable, StoreUnavailable
from fleetwarden.presentation.times import parsed
from fleetwarden.web.console.browser import describe_error
from fleetwarden.web.console.frame import attachment
from fleetwarden.web.console.log_lines import html_of
from fleetwarden.web.console.pages.heading import heading
from fleetwarden.web.console.visit import Values, Visit

LINES_SHOWN = 300  # of all replicas together, while the page follows them
MATCHES_SHOWN = 2000
SHARE_MIN = 10
REPLICAS_SHOWN = 32
COLOURS = 6


class Row(NamedTuple):
    """`label` is the replica's short name, and `colour` the number of its colour."""

    replica: str
    label: str
    colour: int
    at: str
    html: Markup
    cut: int


def window(visit: Visit) -> Values:
    values, name = heading(visit), visit.query["name"]
    found, only, is_whole = visit.query.get("q", ""), visit.text("replica"), bool(visit.text("whole"))
    replicas = [each["id"] for each in values["service"]["instances"]]
    total = LINES_SEARCHED if is_whole else MATCHES_SHOWN if found else LINES_SHOWN
    share = max(SHARE_MIN, total // (1 if only else max(1, min(len(replicas), REPLICAS_SHOWN))))
    logs: list[ReplicaLog] = []
    problems = []
    if not (elsewhere := visit.plane.logs.elsewhere(visit.caller, name)):
        try:
            read = visit.plane.logs.read(visit.caller, name, share, contains=found, replica=only)
            logs = list(islice(read, REPLICAS_SHOWN))
        except StoreUnavailable:
            raise
        except (Refused, Retryable) as error:
            problems.append(describe_error(error))
    problems += [f"Replica {log.replica.id}: {problem}." for log in logs for problem in log.problems]
    if len(logs) == REPLICAS_SHOWN < len(replicas):
        problems.append(f"Only {REPLICAS_SHOWN} of {len(replicas)} replicas are shown. Choose one, or download all.")
    rows = _rows(logs, found)
    return values | {
        "elsewhere": elsewhere,
        "replicas": list(dict.fromkeys([*replicas, *filter(None, [only])])),
        "rows": rows,
        "names_replicas": len(logs) > 1,
        "has_times": any(row.at for row in rows),
        "follows": not (found or is_whole or elsewhere),
        "range": _range(logs, share, len(rows), is_search=bool(found)),
        "has_earlier": not is_whole and any(log.has_earlier for log in logs),
        "problems": problems,
    }


def _range(logs: Sequence[ReplicaLog], share: int, count: int, *, is_search: bool) -> str:
    whose = " of each replica" if len(logs) > 1 else ""
    is_cut = any(log.has_earlier for log in logs)
    if not is_search:
        return f"Begins with the last {share:,} lines{whose}." if is_cut else "From the first line that is kept."
    searched = f"in the last {LINES_SEARCHED:,} lines{whose}"
    if is_cut:
        return f"The last {share:,} matches{whose}. The download has all matches {searched}."
    return f"{count:,} {'match' if count == 1 else 'matches'} {searched}."


def _rows(logs: Sequence[ReplicaLog], found: str) -> list[Row]:
    """Merge the replicas' lines by time. Without times, one replica follows the other."""
    rows = [
        Row(log.replica.id, _label(log), place % COLOURS, line.at, html_of(line.text, line.coloured, found), line.cut)
        for place, log in enumerate(logs)
        for line in log.lines
    ]
    if len(logs) > 1 and all(row.at for row in rows):
        rows.sort(key=lambda row: time.timestamp() if (time := parsed(row.at)) else 0)
    return rows


def _label(log: ReplicaLog) -> str:
    """The end of a replica's name, by which the containers or pods of one service differ."""
    return "#" + log.replica.id.rpartition("-")[2][-8:]


def download(visit: Visit) -> StreamingResponse:
    name, found = visit.query["name"], visit.query.get("q", "")
    logs = visit.plane.logs.read(visit.caller, name, LINES_SEARCHED, contains=found, replica=visit.text("replica"))
    return StreamingResponse(_text(name, logs), media_type="text/plain", headers=attachment(f"{name}.log"))


def _text(name: str, logs: Iterable[ReplicaLog]) -> Iterator[str]:
    """Yield one replica at a time. A line in brackets says what is left out."""
    for log in logs:
        replica = f"{name}#{log.replica.id}"
        notes = [*log.problems, *([f"only its last {LINES_SEARCHED:,} lines are here"] if log.has_earlier else [])]
        lines = [f"({replica}: {note})\n" for note in notes]
        for line in log.lines:
            cut = f" ({line.cut:,} more characters)" if line.cut else ""
            lines.append(f"{replica} {line.at and f'{line.at} '}{line.text}{cut}\n")
        yield "".join(lines)
