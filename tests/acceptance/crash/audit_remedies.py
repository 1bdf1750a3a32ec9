"""Auditor rules for playbooks, deploy watches, scale intents and external actions.

Like the rest of the auditor, they use only plain SQL and the services' own logs.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import dropwhile, pairwise
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.acceptance.crash.audit import Facts

__all__ = ["RULES", "lost_rollbacks"]

SECOND = 1_000_000
LOST_FOR_GOOD = ("failed", "rejected", "superseded")
ENDED_WATCH = ("success", "failed", "unobserved", "replaced")


def each_alert_is_answered_once(facts: Facts) -> Iterator[str]:
    """One row for each outage, one line for each step of its playbook, one end; one action, which the log names."""
    events = [row for row in facts.tables["events"] if row["phase"] != "resolved"]
    if len(events) != facts.alerts:
        yield f"{len(events)} rows of events, monitoring told of {facts.alerts} outages"
    for event in events:
        log, shown = event["remediation_log"] or [], f"E-{event['seq']} ({event['remediation_status']})"
        kinds = Counter(line["kind"] for line in log if line.get("step") is None)
        endings = (["end"], ["end", "still_firing"])
        if (kinds["triage"], kinds["end"]) != (1, 1) or _kinds_from_end(log) not in endings:
            yield f"{shown} was begun {kinds['triage']} times and ended {kinds['end']} times"
        if event["remediation_status"] == "running":
            yield f"{shown} was never finished"
        places = [line["step"] for line in log if line.get("step") is not None]
        if places != sorted(set(places)):
            yield f"{shown} took its steps in the order {places}"
        asked = [row for row in facts.tables["outbox"] if str(row["key"]).startswith(f"playbook:E-{event['seq']}:")]
        named = {line["action"] for line in log if line["kind"] == "decide" and "action" in line}
        own = [row for row in asked if row["approval_seq"] is None]
        if {f"X-{row['seq']}" for row in own} != named or len(own) > 1:
            yield f"{shown} names {sorted(named)}, its records are {[row['seq'] for row in own]}"


def _kinds_from_end(log: Sequence[dict[str, Any]]) -> list[str]:
    return list(dropwhile(lambda kind: kind != "end", (line["kind"] for line in log)))


def one_restart_answers_one_loss(facts: Facts) -> Iterator[str]:
    """If only alerts trigger repairs, the number of effective restarts equals the number of lost replicas."""
    if not facts.alerts or facts.remedy:
        return
    lost = Counter(service for service, _, _ in facts.lost)
    done = Counter(
        row["target"]
        for row in facts.tables["outbox"]
        if row["kind"] == "restart_service" and row["state"] == "succeeded"
    )
    if lost != done:
        yield f"{dict(lost)} were lost, and {dict(done)} restarts were made"


def one_firing_has_one_remedy(facts: Facts) -> Iterator[str]:
    """A playbook begins one action. It has helped only if its alert resolved, and is reported once otherwise."""
    if not facts.remedy:
        return
    begun = [row for row in facts.tables["outbox"] if row["request"]["source"] == "playbook" and row["started_at"]]
    if [row["kind"] for row in begun] not in ([facts.remedy], []):
        yield f"one firing began {[row['kind'] for row in begun]}"
    minimums = [row for row in facts.tables["service_overrides"] if row["written_by"].startswith("playbook:")]
    if len(minimums) != (len(begun) if facts.remedy == "scale_service" else 0):
        yield f"{len(begun)} actions have set {len(minimums)} minimums"
    [event] = [row for row in facts.tables["events"] if row["phase"] == "firing"]
    reports = [row for row in facts.tables["journal"] if row["topic"] == "notice" and "did not help" in row["summary"]]
    helped = event["remediation_status"] == "succeeded"
    if helped and not (event["ended_at"] and [row["state"] for row in begun] == ["succeeded"]):
        yield "the remedy is said to have helped, without its action or the end of its alert"
    if len(reports) != (0 if helped else 1):
        yield f"the playbook ended as {event['remediation_status']}, and was reported {len(reports)} times"


def a_window_never_moves(facts: Facts) -> Iterator[str]:
    """A watch keeps its original window across planes, and does not succeed before the window ends."""
    watches = {row["seq"]: row for row in facts.tables["deploy_watches"]}
    for kept in facts.kept:
        for before in kept["deploy_watches"]:
            after = watches.get(before["seq"])
            if after is None or (after["started"], after["deadline"]) != (before["started"], before["deadline"]):
                yield f"the window of V-{before['seq']} ({before['service']}) was moved by a death"
    if facts.watch_window_s is None:
        return
    for seq, watch in watches.items():
        shown, record = f"V-{seq} ({watch['service']}, {watch['status']})", facts.outbox[watch["action_seq"]]
        if watch["started"] != record["finished_at"]:
            yield f"{shown} does not begin with the end of X-{record['seq']}"
        if watch["deadline"] - watch["started"] != int(facts.watch_window_s * SECOND):
            yield f"{shown} has a window of {(watch['deadline'] - watch['started']) / SECOND:g} s"
        if watch["status"] not in ENDED_WATCH:
            yield f"{shown} was never ended"
        if watch["status"] == "success" and watch["ended_at"] < watch["deadline"]:
            yield f"{shown} ended well before its deadline"


def a_failed_version_is_rolled_back_once(facts: Facts) -> Iterator[str]:
    """A deploy with a failed watch has one quarantine and one executed rollback."""
    for service in {row["service"] for row in facts.tables["deploy_watches"]}:
        failed = {
            row["version"]
            for row in facts.tables["deploy_watches"]
            if row["service"] == service and row["status"] == "failed" and row["changes_version"]
        }
        held = [row["version"] for row in facts.tables["quarantines"] if row["service"] == service]
        if sorted(held) != sorted(failed):
            yield f"{service}: the versions {sorted(failed)} failed, {sorted(held)} are in quarantine"
        done = [row for row in _of(facts, "rollback_service", service) if row["state"] == "succeeded"]
        if len(done) != len(failed):
            yield f"{service}: {len(failed)} versions failed, {len(done)} rollbacks were carried out"
        asked = [
            row
            for row in facts.tables["decisions"]
            if (row["kind"], row["target"]) == ("rollback_service", service)
            and row["source"] in ("deploy_watch", "playbook")
        ]
        lost = lost_rollbacks(_of(facts, "rollback_service", service))
        if len(asked) != len(failed) + len(lost):
            yield f"{service}: {len(failed)} versions failed, {len(asked)} rollbacks were decided, {len(lost)} lost"


def another_system_acts_once(facts: Facts) -> Iterator[str]:
    """An authorised external action is claimed, executed and recorded once."""
    outside = [row for row in facts.tables["outbox"] if row["request"]["source"] == "api"]
    done = Counter(f"{row['kind']} {row['target']}" for row in outside)
    if done != Counter(facts.deeds) or any(count > 1 for count in done.values()):
        yield f"claimed: {dict(done)}, done: {dict(Counter(facts.deeds))}"
    for row in outside:
        if row["state"] != "succeeded":
            yield f"the result of X-{row['seq']} ({row['kind']} {row['target']}, {row['state']}) was lost"


def a_count_has_one_revision(facts: Facts) -> Iterator[str]:
    """Revisions have no gaps, a new one follows only a failed one, and the last is verified."""
    by_service: dict[str, list[dict[str, Any]]] = {}
    for row in facts.tables["intents"]:
        by_service.setdefault(row["service"], []).append(row)
    for service, rows in by_service.items():
        if [row["revision"] for row in rows] != list(range(1, len(rows) + 1)):
            yield f"{service} has the revisions {[row['revision'] for row in rows]}"
        for before, after in pairwise(rows):
            record = facts.outbox.get(before["action_seq"])
            if before["state"] not in LOST_FOR_GOOD or (record is not None and record["state"] == "succeeded"):
                yield f"{service}: revision {after['revision']} came although {before['revision']} is {before['state']}"
        if rows[-1]["state"] != "verified":
            yield f"{service}: revision {rows[-1]['revision']} is {rows[-1]['state']}"
        yield from _one_action_for_each(facts, service, rows)
    for kept in facts.kept:
        known = {row["intent_id"]: row["revision"] for row in facts.tables["intents"]}
        for before in kept["intents"]:
            if known.get(before["intent_id"]) != before["revision"]:
                yield f"revision {before['revision']} of {before['service']} was lost by a death"


def _one_action_for_each(facts: Facts, service: str, rows: Sequence[dict[str, Any]]) -> Iterator[str]:
    records = [row for row in _of(facts, "scale_service", service) if row["request"]["source"] == "autoscaler"]
    named = [row["action_seq"] for row in rows if row["action_seq"] is not None]
    if sorted(named) != [row["seq"] for row in records]:
        yield f"{service}: its revisions name the actions {named}, there are {[row['seq'] for row in records]}"
    for name in ("action_seq", "decision_seq"):
        if any(count > 1 for count in Counter(row[name] for row in rows if row[name] is not None).values()):
            yield f"{service}: two revisions share one {name}"


def no_notice_is_written_twice(facts: Facts) -> Iterator[str]:
    """Each kill may duplicate the delivery of a notification, but never its journal entry."""
    written = Counter(row["summary"] for row in facts.tables["journal"] if row["topic"] == "notice")
    for summary, count in written.items():
        if count > 1:
            yield f"{summary!r} was written {count} times"
    again = sum((Counter(facts.told) - written).values())
    if again > len(facts.kept):
        yield f"people were told {again} times what they had heard, by {len(facts.kept)} deaths"


def lost_rollbacks(records: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the actions that a kill prevented: never started, or later found to have had no effect."""
    return [
        row
        for row in records
        if (row["kind"], row["request"]["source"]) == ("rollback_service", "deploy_watch")
        and (row["state"] == "abandoned" or (row["state"] == "failed" and row["settled_by"]))
    ]


def _of(facts: Facts, kind: str, target: str) -> list[dict[str, Any]]:
    return [row for row in facts.tables["outbox"] if (row["kind"], row["target"]) == (kind, target)]


RULES = (
    each_alert_is_answered_once,
    one_restart_answers_one_loss,
    one_firing_has_one_remedy,
    a_window_never_moves,
    a_failed_version_is_rolled_back_once,
    another_system_acts_once,
    a_count_has_one_revision,
    no_notice_is_written_twice,
)
