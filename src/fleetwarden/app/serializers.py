"""Serialize records to the JSON that both the HTTP API and `--json` return.

Times are RFC 3339 in UTC.  Every item of a list has `id` and `at`.  No view reads anything; no view hides a field that
would change what a person does.
"""

from __future__ import annotations

from typing import TypeAlias, cast

from fleetwarden.app.responses import core
from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionExecution, OutboxRecord, Vote
from fleetwarden.domain.fleet import ObservedInstance
from fleetwarden.domain.health import FleetHealthEvidence
from fleetwarden.domain.identifiers import JsonValue, rfc3339, show_id
from fleetwarden.ports.evidence import StoredCapture
from fleetwarden.ports.stores import Freeze, JournalEntry, StoredOverride, StoredReport, StoredToken, WorkItem

__all__ = [
    "Item",
    "approval",
    "capture_view",
    "decision",
    "execution",
    "freeze",
    "freeze_file",
    "health",
    "instance",
    "journal",
    "override",
    "record",
    "report",
    "token",
    "work",
]

Item: TypeAlias = dict[str, JsonValue]


def decision(one: ActionDecision) -> core.Decision:
    return {
        "id": one.id,
        "at": rfc3339(one.at),
        "kind": one.request.kind,
        "target": one.request.target,
        "params": dict(one.request.params),
        "verdict": one.verdict,
        "code": one.code,
        "rule": one.rule,
        "rule_source": one.rule_source,
        "policy_digest": one.policy_digest,
        "numbers": dict(one.numbers),
        "reason": one.reason,
        "source": one.request.source,
        "requested_by": one.request.requested_by,
        "request_reason": one.request.reason,
        "group": one.request.group,
        "substrate": one.request.substrate,
        "direction": one.request.direction,
        "break_glass": one.request.break_glass,
        "request_digest": one.request_digest,
        "dry_run": one.request.dry_run,
        "evidence": {
            "observed_at": rfc3339(one.request.evidence.observed_at),
            "reason": one.request.evidence.reason,
            **one.request.evidence.facts,
        },
        "approval_id": None if one.approval_seq is None else show_id("A", one.approval_seq),
        "action_id": None if one.action_seq is None else show_id("X", one.action_seq),
    }


def approval(one: ActionApproval) -> core.Approval:
    return {
        "id": one.job_id,
        "job_id": one.job_id,
        "short_id": one.id,
        "at": rfc3339(one.created_at),
        "kind": one.request.kind,
        "target": one.request.target,
        "params": dict(one.request.params),
        "status": one.status,
        "digest": one.digest,
        "decision_id": show_id("D", one.decision_seq),
        "reason": one.reason,
        "request_reason": one.request.reason,
        "waives": list(one.waives),
        "requested_by": one.request.requested_by,
        "source": one.request.source,
        "dry_run": one.request.dry_run,
        "evidence": dict(one.request.evidence.facts),
        "expires_at": rfc3339(one.expires_at),
        "needed": {"count": one.needed.count, "teams": list(one.needed.teams), "nobody": one.needed.nobody},
        "votes": [_vote(vote) for vote in one.votes],
        "break_glass": one.request.break_glass,
        "note": one.note,
        "ended_at": rfc3339(one.ended_at),
        "superseded_by": None if one.superseded_by is None else show_id("A", one.superseded_by),
    }


def _vote(one: Vote) -> core.Vote:
    return {
        "by": one.by,
        "decision": cast("core.VoteDecision", one.decision),
        "reason": one.reason,
        "at": rfc3339(one.at),
        "teams": list(one.teams),
    }


def execution(one: ActionExecution) -> core.Execution:
    return {
        "id": one.id,
        "action_id": one.id,
        "at": rfc3339(one.at),
        "decision_id": show_id("D", one.decision_seq),
        "kind": one.kind,
        "target": one.target,
        "source": one.source,
        "state": one.state,
        "ok": one.ok,
        "dry_run": one.dry_run,
        "code": one.code or None,
        "detail": one.detail,
        "started_at": rfc3339(one.started_at),
        "finished_at": rfc3339(one.finished_at),
        "evidence": dict(one.evidence),
    }


def record(one: OutboxRecord) -> core.Action:
    """An action: its outbox record."""
    return {
        "id": one.id,
        "action_id": one.id,
        "at": rfc3339(one.prepared_at),
        "kind": one.request.kind,
        "target": one.request.target,
        "params": dict(one.request.params),
        "state": one.state,
        "key": one.key,
        "digest": one.request_digest,
        "decision_id": show_id("D", one.decision_seq),
        "approval_id": None if one.approval_seq is None else show_id("A", one.approval_seq),
        "source": one.request.source,
        "requested_by": one.request.requested_by,
        "dry_run": one.request.dry_run,
        "prepared_at": rfc3339(one.prepared_at),
        "expires_at": rfc3339(one.expires_at),
        "started_at": rfc3339(one.started_at),
        "horizon_at": rfc3339(one.horizon_at),
        "finished_at": rfc3339(one.finished_at),
        "ok": None if one.outcome is None or one.outcome.unknown_outcome else one.outcome.ok,
        "code": None if one.outcome is None else one.outcome.code or None,
        "detail": "" if one.outcome is None else one.outcome.detail,
        "settled_by": one.settled_by or None,
        "note": one.note,
    }


def work(one: WorkItem) -> core.Work:
    return {
        "id": show_id("W", one.seq),
        "at": rfc3339(one.created_at),
        "kind": one.kind,
        "target": one.target,
        "params": dict(one.payload),
        "state": one.state,
        "attempts": one.attempts,
        "attempts_max": one.max_attempts,
        "not_before": rfc3339(one.not_before),
        "deadline": rfc3339(one.deadline),
        "lease_until": rfc3339(one.lease_until),
        "holder": one.holder,
        "error": one.error or None,
        "result": dict(one.result),
    }


def freeze(one: Freeze) -> core.Freeze:
    return {
        "id": show_id("F", one.seq),
        "at": rfc3339(one.at),
        "scope": cast("core.FreezeScope", one.scope),
        "value": one.value,
        "owner": one.owner,
        "reason": one.reason,
        "until": rfc3339(one.until),
        "lifted_at": rfc3339(one.lifted_at),
        "lifted_by": one.lifted_by or None,
    }


def freeze_file(path: str) -> core.Freeze:
    """Serialise a FREEZE file as a freeze with an unknown start time."""
    return {
        "id": "file",
        "at": None,
        "scope": "all",
        "value": "",
        "owner": "file",
        "reason": f"the file {path} exists",
        "until": None,
        "lifted_at": None,
        "lifted_by": None,
    }


def override(one: StoredOverride) -> core.Override:
    return {
        "id": one.id,
        "at": rfc3339(one.at),
        "type": "governance_rule",
        "scope": "action_policy",
        "active": one.active,
        "rule": dict(one.rule),
        "written_by": one.written_by,
    }


def token(one: StoredToken) -> core.Token:
    return {
        "id": one.name,
        "at": rfc3339(one.created_at),
        "name": one.name,
        "person": one.person,
        "roles": list(one.roles),
        "teams": list(one.teams),
        "expires_at": rfc3339(one.expires_at),
        "revoked_at": rfc3339(one.revoked_at),
    }


def report(one: StoredReport) -> Item:
    body = {key: value for key, value in one.body.items() if key != "at"}
    return {"id": show_id("R", one.seq), "at": rfc3339(one.at), "kind": one.kind, **body}


def journal(one: JournalEntry) -> core.Journal:
    return {
        "id": show_id("N", one.seq),
        "at": rfc3339(one.at),
        "kind": one.topic,
        "target": one.subject,
        "actor": one.actor,
        "severity": one.severity,
        "summary": one.summary,
        "detail": dict(one.detail),
    }


def instance(one: ObservedInstance) -> core.Instance:
    return {
        "id": one.id,
        "pid": one.pid,
        "port": one.port,
        "status": one.status,
        "version": one.version,
        "started_at": rfc3339(one.started_at),
        "detail": one.detail,
    }


def health(one: FleetHealthEvidence) -> core.Health:
    return {
        "schema_version": "fleet.health.v1",
        "status": one.status,
        "ready": one.ready,
        "convergence_ready": one.convergence_ready,
        "autoscaling_ready": one.autoscaling_ready,
        "generated_at": rfc3339(one.generated_at),
        "dependencies": {
            name: {
                "status": dependency.status,
                "checked_at": rfc3339(dependency.checked_at),
                "last_success_at": rfc3339(dependency.last_success_at),
                "freshness_seconds": dependency.freshness_seconds,
                "error_class": dependency.error_class,
                "diagnostics": list(dependency.diagnostics),
            }
            for name, dependency in one.dependencies.items()
        },
    }


def capture_view(one: StoredCapture) -> Item:
    """`{at, digest, instances: [{id, status, pid, version, started_at, ended, lines, cut}], problem?}`."""
    instances = [
        {**replica, "started_at": rfc3339(replica.get("started_at"))}
        for replica in one.body.get("instances", ())
        if isinstance(replica, dict)
    ]
    return {"at": rfc3339(one.at), "digest": one.digest, **one.body, "instances": instances}
