"""The logs of a service's replicas, masked for a person to read. Nothing is stored.

Replicas are read one at a time, so memory is bounded by one log. A search masks only the lines that can match, and
compares again after masking, so it cannot confirm a secret. Services on other hosts are refused.
"""

import heapq
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice, starmap
from operator import itemgetter
from typing import NamedTuple

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.cluster import ClusterPeers
from fleetwarden.app.fleet.log_filters import candidates, first_after, first_since, leading_time, positions_of
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.observation.capture import BYTES_MAX, INSTANCES_MAX, LINES_MAX, CaptureCollector
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.secrets.redaction import (
    LONG_LINE_MAX,
    harmless_words,
    redact,
    redact_output,
    redacted_tail,
    without_colours,
)
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.evidence import LOG_BYTES_MAX, InstanceEvidence, LogQuery, LogReader, RawLog

LINES_SEARCHED = 5000
LINES_FOLLOWED = 1000  # the first read of a replica that is followed; if more are new, it is read again
_NO_TIMES = "the time filter does not apply, since its lines begin with no ISO 8601 time"


class Line(NamedTuple):
    """One masked log line.

    `at` is the platform's time or "". `cut` counts the characters that are left out at the end of `text`. `coloured` is
    the text with the program's colour codes, or "" if it has none or anything in the line was masked. `position`
    identifies the line in a later read. It is "" if the line is unfinished, or its log has no positions.
    """

    at: str
    text: str
    coloured: str
    cut: int
    position: str


class ReplicaLog(NamedTuple):
    """The lines of one replica, oldest first. `problems` say what is missing from the range that was requested.

    `has_earlier` means that the log has earlier lines, or after a search that the range has earlier matches.
    """

    replica: InstanceEvidence
    lines: Sequence[Line]
    has_earlier: bool
    problems: Sequence[str]


class ReplicaLogs:
    """Reads replica logs. `shared` identifies this host's services, and is None if all are local."""

    def __init__(
        self,
        configuration: ConfigurationSource,
        capturing: CaptureCollector,
        shared: ClusterPeers | None,
        reader_of: Callable[[Service], LogReader | None],
    ) -> None:
        self._reader_of = reader_of
        self._configuration = configuration
        self._capturing = capturing
        self._shared = shared

    def elsewhere(self, caller: Caller, name: str) -> str:
        """Return the address of the service's logs in the console of another host, or "" if there is none."""
        require(caller, Role.VIEWER)
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None or self._shared is None or self._shared.configuration.is_here(service):
            return ""
        profile = self._shared.profile(service.host or "")
        return f"{profile.url.rstrip('/')}/services/{name}/logs" if profile is not None and profile.url else ""

    def of(self, caller: Caller, name: str, *, contains: str = "", since: Micros | None = None) -> Item:
        """Return `{service, instances: [{id, status, pid, version, started_at, ended, lines, cut}], problem?}`.

        With a filter, `lines` are the last matches among `LINES_SEARCHED` lines. Raises like `read`.
        """
        if contains or since is not None:
            logs = list(islice(self.read(caller, name, LINES_MAX, contains=contains, since=since), INSTANCES_MAX + 1))
            instances = [_serialise_replica_log(each) for each in logs[:INSTANCES_MAX]]
            problems = [f"replica {each.replica.id}: {problem}" for each in logs for problem in each.problems]
            problems += [f"only the first {INSTANCES_MAX} replicas are searched"] * (len(logs) > INSTANCES_MAX)
        else:
            body = self._capturing.last_lines(self._service(caller, name))
            instances, problems = list(body["instances"]), [body.get("problem") or ""]
        shown = [{**instance, "started_at": rfc3339(instance.get("started_at"))} for instance in instances]
        return {"service": name, "instances": shown, "problem": "; ".join(problems) or None}

    def read(
        self,
        caller: Caller,
        name: str,
        lines_max: int,
        *,
        contains: str = "",
        replica: str = "",
        since: Micros | None = None,
    ) -> Iterator[ReplicaLog]:
        """Yield the last lines of each replica, or with a filter the last matches among `LINES_SEARCHED` lines.

        Raises Forbidden, NotFound, Refused (another host, or no log support) or Retryable before it yields anything.
        """
        service = self._service(caller, name)
        is_search = bool(contains) or since is not None
        query = LogQuery(lines_max=LINES_SEARCHED if is_search else lines_max, replica=replica, since=since)
        reader = self._reader_of(service)
        logs = self._captured(service, query) if reader is None else reader.read_logs(service, query)
        return (_shown(service, each, query, contains, lines_max) for each in logs)

    def following(
        self, caller: Caller, name: str, after: Mapping[str, str], *, replica: str = ""
    ) -> Iterator[ReplicaLog]:
        """Yield each replica's lines after its position in `after`. `has_earlier` then means that some were missed.

        Raises like `read`.
        """
        service = self._service(caller, name)
        if (reader := self._reader_of(service)) is None:
            return self.read(caller, name, LINES_MAX, replica=replica)

        def news(log: RawLog) -> ReplicaLog:
            position = after.get(log.replica.id)
            first = first_after(log, position) if position else None
            if first is None and len(log.lines) > LINES_FOLLOWED:
                log = next(reader.read_logs(service, LogQuery(lines_max=LINES_SEARCHED, replica=log.replica.id)), log)
                first = first_after(log, position) if position else None
            count = min(len(log.lines) - (first or 0), LINES_SEARCHED)
            shown = _shown(service, log, LogQuery(lines_max=count), "", count)
            # A position that the log lacks may be that of a replaced container, whose last lines went with it.
            return shown._replace(has_earlier=first is None and (bool(position) or shown.has_earlier or log.too_large))

        return map(news, reader.read_logs(service, LogQuery(lines_max=LINES_FOLLOWED, replica=replica)))

    def _captured(self, service: Service, query: LogQuery) -> list[RawLog]:
        """Read the logs of a substrate that is only a source of evidence."""
        logs = []
        for each in self._capturing.last_lines(service, query.lines_max + 1)["instances"]:
            replica = InstanceEvidence(**{**each, "lines": ()})
            is_short = each["cut"] and len(each["lines"]) <= query.lines_max
            problem = f"its substrate has returned only the last {len(each['lines']):,} lines" if is_short else ""
            logs.append(RawLog(replica=replica, lines=each["lines"], problem=problem))
        return [each for each in logs if query.replica in ("", each.replica.id)]

    def _service(self, caller: Caller, name: str) -> Service:
        require(caller, Role.VIEWER)
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        if self._shared is not None and not self._shared.configuration.is_here(service):
            there = self.elsewhere(caller, name)
            raise Refused(
                f"{name} runs on host {service.host}, and its logs are only available there",
                code="other_host",
                hint=f"open {there}"
                if there
                else "query the plane of that host; its FLEET_PUBLIC_URL would give a link",
            )
        return service


def in_time_order(logs: Sequence[ReplicaLog]) -> Iterator[tuple[Micros, int, Line]]:
    """Merge the replicas' lines, each with its time and the index of its log. A replica's own order never changes.

    Without a platform's time, a line has the one that it begins with, or else that of the line before it, or else 0.
    """

    def timed(place: int, log: ReplicaLog) -> Iterator[tuple[Micros, int, Line]]:
        at = 0
        for line in log.lines:
            at = leading_time(line.at or line.text) or at
            yield at, place, line

    return heapq.merge(*starmap(timed, enumerate(logs)), key=itemgetter(0))


def _shown(service: Service, log: RawLog, query: LogQuery, contains: str, lines_max: int) -> ReplicaLog:
    start, problems = max(0, len(log.lines) - query.lines_max), [redact(log.problem)] if log.problem else []
    if log.too_large and len(log.lines) < query.lines_max:
        problems.append(f"only its last {len(log.lines):,} lines fit in the limit of {LOG_BYTES_MAX >> 20} MiB")
    if query.since is not None and not log.times:
        first = first_since(log.lines, query.since)
        problems += [_NO_TIMES] if first is None else []
        start = max(start, first or 0)
    places, wanted = candidates(log.lines, start, contains), contains.casefold()
    lines: list[Line] = []
    while places and len(lines) <= lines_max:  # masking can remove a match, so one batch may not be enough
        places, batch = places[: -lines_max - 1], places[-lines_max - 1 :]
        masked = _mask_lines(service, log, batch, problems)
        lines[:0] = [line for line in masked if wanted in line.text.casefold()]
    if contains and (long := sum(len(line) > LONG_LINE_MAX for line in log.lines[start:])):
        problems.append(f"{long:,} of its lines are searched only in their first {LONG_LINE_MAX:,} characters")
    has_earlier = len(lines) > lines_max or (not contains and query.since is None and start > 0)
    return ReplicaLog(log.replica, lines[-lines_max:], has_earlier, list(dict.fromkeys(problems)))


def _mask_lines(service: Service, log: RawLog, places: Sequence[int], problems: list[str]) -> list[Line]:
    secrets = log.secrets([log.lines[place] for place in places])
    variables = {**({} if service.spec is None else service.spec.env), **log.env, **(secrets or {})}
    texts: Sequence[str] = list(redact_output(log.lines, variables, places, LONG_LINE_MAX))[::-1]
    if secrets is None:
        problems.append("its secrets cannot be read, so every word that could be one is masked")
        texts = harmless_words(texts, (service.name, log.replica.id, log.replica.version))
    lines, positions = [], positions_of(log)
    for place, text in zip(places, texts, strict=True):
        written = log.lines[place]
        plain = without_colours(written)
        coloured = written if written != plain == text else ""
        at, position = log.times[place] if log.times else "", positions[place] if positions else ""
        lines.append(Line(at, text, coloured, max(0, len(plain) - LONG_LINE_MAX), position))
    return lines


def _serialise_replica_log(log: ReplicaLog) -> Item:
    """Serialise a replica's log for the API, within the limits of captured evidence."""
    lines, cut = redacted_tail([line.text for line in log.lines], {}, LINES_MAX, BYTES_MAX)
    facts = {name: getattr(log.replica, name) for name in ("id", "status", "pid", "version", "started_at")}
    return facts | {
        "ended": redact(log.replica.ended),
        "lines": list(lines),
        "cut": cut or log.has_earlier,
        "warnings": list(log.replica.warnings),
    }
