"""0022: a history of releases for each service, built from its watches, versions, quarantines and known revisions.

Whatever these do not show is unverified, never passed. The documents are plain JSON, in the format of this schema.
"""

from __future__ import annotations

import json
from collections import defaultdict
from typing import Any

import sqlalchemy as sa
from alembic import op

from fleetwarden.domain.identifiers import digest

revision = "0022"
down_revision = "0021"

Json = dict[str, Any]
DEPLOY, ROLLBACK, RESTART = "deploy_service", "rollback_service", "restart_service"
KEPT = 100


def upgrade() -> None:
    table = op.create_table(
        "service_releases",
        sa.Column("service", sa.Text(), primary_key=True),
        sa.Column("is_open", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    where = sa.text("is_open = 1")
    op.create_index(
        "service_releases_open", "service_releases", ["service"], sqlite_where=where, postgresql_where=where
    )
    known = {row["service"]: json.loads(row["document"]) for row in _rows("SELECT * FROM releases")}
    events: dict[str, list[tuple[int, int, int, str, Json]]] = defaultdict(list)
    for rank, (step, query) in enumerate(_SOURCES.items()):
        for row in _rows(query):
            events[row["service"]].append((row["at"], rank, row["seq"], step, row))
    for service in sorted({*known, *events}):
        history = _History()
        for *_, step, row in sorted(events[service], key=lambda event: event[:3]):
            getattr(history, step)(row)
        document = history.finished(service, known.get(service, {}))
        last = _rows("SELECT * FROM ran_versions WHERE service = :service ORDER BY seq DESC LIMIT 1", service=service)
        for ran in (each for each in last if each["kind"] == ROLLBACK):
            document["withheld"] = [name for name in ran["before"].split(", ") if name not in ("", ran["version"])]
        is_open = "unconfirmed" in document or any(map(_is_open, document["releases"]))
        op.get_bind().execute(
            table.insert().values(service=service, is_open=int(is_open), document=json.dumps(document))
        )
    op.drop_table("releases")


_SOURCES = {
    "unwatched": """SELECT * FROM ran_versions WHERE kind <> 'start_service' AND action_seq NOT IN
        (SELECT action_seq FROM deploy_watches WHERE changes_version = 1 AND action_seq IS NOT NULL)""",
    "watched": "SELECT *, started AS at FROM deploy_watches WHERE changes_version = 1",
    "proven": "SELECT *, started AS at FROM deploy_watches WHERE changes_version = 0 AND proven = 1",
    "rolling": """SELECT seq, target AS service, request, rollout, 9223372036854775807 AS at, started_at FROM outbox
        WHERE state IN ('running', 'recovery_pending') AND dry_run = 0""",
}


def _rows(query: str, **values: object) -> list[Json]:
    return [dict(row) for row in op.get_bind().execute(sa.text(query), values).mappings()]


def _request(action_seq: int | None) -> Json:
    rows = _rows("SELECT request FROM outbox WHERE seq = :seq", seq=action_seq) if action_seq else []
    return dict(json.loads(rows[0]["request"])) if rows else {}


def _revision(source: Json) -> Json:
    return {"version": source.get("version") or "", "definition": source.get("definition") or ""}


def _matches(one: Json, other: Json) -> bool:
    mine, theirs = one["definition"], other["definition"]
    return bool(one["version"] == other["version"] and (mine.startswith(theirs) or theirs.startswith(mine)))


def _is_open(release: Json) -> bool:
    return release["phase"] in ("rolling", "failed") or (release["runs"] and release["phase"] == "watching")


def _origin(kind: str, source: str) -> str:
    if source == "external":
        return "external"
    return {ROLLBACK: "rollback", RESTART: "edit"}.get(kind, "follow" if source == "follow" else "deploy")


class _History:
    """Oldest first."""

    def __init__(self) -> None:
        self.releases: list[Json] = []
        self._continued_by: int | None = None

    def _add(self, named: Json, origin: str, at: int, *, alone: bool, **more: object) -> Json:
        for earlier in self.releases if alone else ():
            earlier["runs"] = False
        release = {"revision": named, "origin": origin, "phase": "unverified", "at": at, "runs": True, **more}
        self.releases.append(release)
        return release

    def _running(self, named: Json) -> Json | None:
        return next(
            (each for each in reversed(self.releases) if each["runs"] and _matches(each["revision"], named)), None
        )

    def _before(self, request: Json, at: int) -> None:
        """The evidence of an action shows what ran before it."""
        facts = request.get("evidence", {}).get("facts", {})
        definitions = {each.get("definition", "") for each in facts.get("instances", ())}
        if facts.get("status") != "up" or len(definitions) > 1 or not (facts.get("version") or any(definitions)):
            return
        named = _revision({**facts, "definition": facts.get("template") or next(iter(definitions), "")})
        release = self._running(named) or self._add(named, "found", at, alone=True)
        for other in self.releases:
            other["runs"] = other is release
        release["revision"] = named if named["definition"] else release["revision"]
        if release.get("ready_at", 0) <= release.get("failure", {}).get("at", 0):
            release["ready_at"] = at
        successor = str(request["params"].get("version", "")).partition("@")[0]
        if request["kind"] == DEPLOY and facts.get("digest") and successor == named["version"]:
            release["pinned"] = f"{named['version']}@{facts['digest']}"

    def _own(self, request: Json, named: Json, origin: str, at: int, action_seq: int | None, *, whole: bool) -> Json:
        self._before(request, at)
        failed = [each for each in self.releases if "rollback" in each]
        undoes = {"undoes": failed[-1]} if failed and request.get("source") == "deploy_watch" else {}
        return self._add(named, origin, at, alone=whole, action_seq=action_seq, partial=not whole, **undoes)

    def unwatched(self, ran: Json) -> None:
        request = _request(ran["action_seq"])
        named, origin = _revision(request.get("revision") or ran), _origin(ran["kind"], request.get("source", ""))
        self._own(request, named, origin, ran["at"], ran["action_seq"], whole=bool(ran["complete"]))

    def rolling(self, record: Json) -> None:
        request, rollout = json.loads(record["request"]), json.loads(record["rollout"] or "{}")
        if request["kind"] in (DEPLOY, ROLLBACK) or rollout.get("release"):
            named, origin = (
                _revision(request.get("revision") or request["params"]),
                _origin(request["kind"], request["source"]),
            )
            release = self._own(request, named, origin, record["started_at"], record["seq"], whole=False)
            release |= {"phase": "rolling", "partial": False}

    def proven(self, watch: Json) -> None:
        release = self._running(_revision(watch)) or self._add(_revision(watch), "found", watch["at"], alone=True)
        release["ready_at"] = watch["ended_at"]
        if release["phase"] == "unverified":
            release |= {"phase": "passed", "verified": True, "watch_seq": watch["seq"]}
        elif release["phase"] == "failed" and release.get("cleared"):
            release |= {"phase": "kept", "verified": True}

    def watched(self, watch: Json) -> None:
        named, last = _revision(watch), self.releases[-1] if self.releases else None
        repair = watch["kind"] not in (DEPLOY, ROLLBACK) and watch["action_seq"] is not None
        if last is not None and repair and watch["seq"] == self._continued_by and last["revision"] == named:
            release = last
        else:
            restored = repair and watch["on_fail"] == "escalate"
            origin = "rollback" if restored else _origin(watch["kind"], watch["source"])
            states = _rows("SELECT state FROM outbox WHERE seq = :seq", seq=watch["action_seq"] or 0)
            whole = all(each["state"] == "succeeded" for each in states)
            release = self._own(
                _request(watch["action_seq"]), named, origin, watch["at"], watch["action_seq"], whole=whole
            )
        self._continued_by, release["watch_seq"] = watch["replaced_by"], watch["seq"]
        if watch["healthy"]:
            release.setdefault("ready_at", watch["at"])
        if watch["status"] == "running":
            release["phase"] = "watching"
        elif watch["proven"]:
            release |= {"phase": "passed", "verified": True}
        elif watch["status"] == "failed":
            release |= _failure(watch)

    def finished(self, service: str, known: Json) -> Json:
        """`known` is the service's row of the table `releases`."""
        failed, at = [_revision(each) for each in known.get("failed", ())], known.get("at") or 1
        for named in map(_revision, known.get("ready", ())):
            same = (each for each in reversed(self.releases) if _matches(each["revision"], named))
            if (release := next((each for each in same if each["phase"] != "rolling"), None)) is not None:
                release["revision"] = named
                release.setdefault("ready_at", release["at"])
            elif named not in failed:
                found = {"revision": named, "origin": "found", "phase": "unverified", "at": at, "ready_at": at}
                self.releases.insert(0, {**found, "runs": False})
        current = _revision(known["current"]) if known.get("current") and known.get("expected") is None else None
        if current is not None and self._running(current) is None:
            same = (each for each in reversed(self.releases) if _matches(each["revision"], current))
            (next(same, None) or self._add(current, "found", at, alone=False))["runs"] = True
        for number, release in enumerate(self.releases, 1):
            release["number"] = number
        for release, later in zip(self.releases, [*self.releases[1:], None], strict=False):
            if "undoes" in release:
                release["undoes"] = release["undoes"]["number"]
            if release["phase"] == "failed" and later is not None and not release["runs"]:
                release["phase"] = "rolled_back" if later["origin"] == "rollback" else "superseded"
        kept = [each for index, each in enumerate(reversed(self.releases)) if index < KEPT or each["runs"]]
        own = kept and kept[0].get("action_seq") and kept[0]["phase"] != "rolling"
        unconfirmed = {"unconfirmed": kept[0]["number"]} if own else {}
        return {"service": service, "releases": kept, "at": at if known else 0, **unconfirmed}


def _failure(watch: Json) -> Json:
    findings = json.loads(watch["findings"])
    checks = any(each.get("problem") for each in findings.get("checks", {}).values())
    cause = "aborted" if findings.get("aborted") else "check" if checks else "unhealthy"
    cleared = _rows("SELECT seq FROM quarantines WHERE watch_seq = :seq AND cleared_at IS NOT NULL", seq=watch["seq"])
    failure = {"cause": cause, "at": watch["ended_at"], "text": watch["reason"][:400]}
    fields = {"phase": "failed", "failure": failure, "cleared": bool(cleared)}
    return fields | _rollback(watch) if watch["on_fail"] == "rollback" else fields


def _rollback(watch: Json) -> Json:
    """Each attempt has a key of its own. A pending follow-up after one that has ended is the next attempt."""
    named = ["deploy_watch", watch["service"], watch["seq"], watch["started"]]
    keys = [digest([*named, attempt] if attempt else named).removeprefix("sha256:") for attempt in range(4)]
    decisions = [row for key in keys for row in _rows("SELECT * FROM decisions WHERE key = :key", key=key)]
    last, decided = decisions[-1] if decisions else {}, watch["follow_up"] != "pending"
    approvals = _rows("SELECT status FROM approvals WHERE seq = :seq", seq=last.get("approval_seq") or 0)
    records = _rows("SELECT seq, state FROM outbox WHERE key = :key", key=last.get("key", ""))
    states = {each["status"] for each in approvals} | {each["state"] for each in records}
    lost = not decided and states & {"expired", "closed", "abandoned", "failed"}
    attempt = min(3, len(decisions) if lost else max(0, len(decisions) - 1))
    rollback = {"key": keys[attempt], "attempt": attempt, "decided": decided}
    if decided:
        rollback |= {"approval_seq": last.get("approval_seq"), "action_seq": records[0]["seq"] if records else None}
        rollback["refusal"] = watch["follow_up"].partition("no action is taken: ")[2][:400]
    return {"rollback": rollback, "rejected": "rejected" in states}
