"""Serialize records to the JSON that both the HTTP API and `--json` return.

Times are RFC 3339 in UTC. Every item of a list has `id` and `at`. Serializers do no I/O, and include every field that
could affect an operator's decision.
"""

from typing import cast

from fleetwarden.app.responses import core, fields
from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionExecution, Needed, OutboxRecord, Vote
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.failures import as_observed
from fleetwarden.domain.fleet import ObservedInstance
from fleetwarden.domain.health import FleetHealthEvidence
from fleetwarden.domain.identifiers import JsonValue, rfc3339, show_id
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.ports.evidence import StoredCapture
from fleetwarden.ports.stores import Freeze, JournalEntry, StoredOverride, StoredReport, StoredToken, WorkItem
from fleetwarden.wording.effects import effect_lines
from fleetwarden.wording.outputs import in_full, purpose_of, repaired_output, with_output
from fleetwarden.wording.progress import is_paused

type Item = dict[str, JsonValue]


def decision(row: ActionDecision) -> core.Decision:
    return {
        "id": row.id,
        "at": rfc3339(row.at),
        "kind": row.request.kind,
        "target": row.request.target,
        "params": dict(row.request.params),
        "verdict": row.verdict,
        "code": row.code,
        "rule": row.rule,
        "rule_source": row.rule_source,
        "policy_digest": row.policy_digest,
        "numbers": dict(row.numbers),
        "reason": row.reason,
        "source": row.request.source,
        "requested_by": row.request.requested_by,
        "token": row.request.token,
        "run": dict(row.request.run),
        "teams": list(row.request.teams),
        "aliases": list(row.request.aliases),
        "request_reason": purpose_of(row.request),
        "group": row.request.group,
        "substrate": row.request.substrate,
        "direction": row.request.direction,
        "break_glass": row.request.break_glass,
        "request_digest": row.request_digest,
        "dry_run": row.request.dry_run,
        "evidence": {
            "observed_at": rfc3339(row.request.evidence.observed_at),
            "reason": with_output(row.request.evidence.reason, repaired_output(row.request)),
            **row.request.evidence.facts,
        },
        "approval_id": None if row.approval_seq is None else show_id("A", row.approval_seq),
        "action_id": None if row.action_seq is None else show_id("X", row.action_seq),
    }


def approval(row: ActionApproval) -> core.Approval:
    return {
        "id": row.job_id,
        "job_id": row.job_id,
        "short_id": row.id,
        "at": rfc3339(row.created_at),
        "kind": row.request.kind,
        "target": row.request.target,
        "params": dict(row.request.params),
        "status": row.status,
        "digest": row.digest,
        "decision_id": show_id("D", row.decision_seq),
        "reason": row.reason,
        "request_reason": purpose_of(row.request),
        "waives": list(row.waives),
        "requested_by": row.request.requested_by,
        "token": row.request.token,
        "run": dict(row.request.run),
        "source": row.request.source,
        "dry_run": row.request.dry_run,
        "evidence": dict(row.request.evidence.facts),
        "effect": effect_lines(row.request),
        "expires_at": rfc3339(row.expires_at),
        "needed": _needed(row.needed),
        "votes": [_vote(vote) for vote in row.votes],
        "break_glass": row.request.break_glass,
        "note": row.note,
        "ended_at": rfc3339(row.ended_at),
        "superseded_by": None if row.superseded_by is None else show_id("A", row.superseded_by),
    }


def _needed(row: Needed) -> core.Needed:
    view: core.Needed = {"count": row.count, "teams": list(row.teams), "nobody": any(part.nobody for part in row.parts)}
    if row.also:
        view["also"] = [{"count": part.count, "teams": list(part.teams)} for part in row.also]
    return view


def _vote(row: Vote) -> core.Vote:
    return {
        "by": row.by,
        "decision": cast("core.VoteDecision", row.decision),
        "reason": row.reason,
        "at": rfc3339(row.at),
        "teams": list(row.teams),
    }


def execution(row: ActionExecution) -> core.Execution:
    return {
        "id": row.id,
        "action_id": row.id,
        "at": rfc3339(row.at),
        "decision_id": show_id("D", row.decision_seq),
        "kind": row.kind,
        "target": row.target,
        "source": row.source,
        "state": row.state,
        "ok": row.ok,
        "dry_run": row.dry_run,
        "code": row.code or None,
        "detail": row.detail,
        "started_at": rfc3339(row.started_at),
        "finished_at": rfc3339(row.finished_at),
        "evidence": dict(row.evidence),
    }


def record(row: OutboxRecord) -> core.Action:
    """Serialise an action from its outbox record."""
    return {
        "id": row.id,
        "action_id": row.id,
        "at": rfc3339(row.prepared_at),
        "kind": row.request.kind,
        "target": row.request.target,
        "params": dict(row.request.params),
        "state": row.state,
        "key": row.key,
        "digest": row.request_digest,
        "decision_id": show_id("D", row.decision_seq),
        "approval_id": None if row.approval_seq is None else show_id("A", row.approval_seq),
        "source": row.request.source,
        "requested_by": row.request.requested_by,
        "dry_run": row.request.dry_run,
        "prepared_at": rfc3339(row.prepared_at),
        "expires_at": rfc3339(row.expires_at),
        "started_at": rfc3339(row.started_at),
        "horizon_at": rfc3339(row.horizon_at),
        "finished_at": rfc3339(row.finished_at),
        "ok": None if row.outcome is None or row.outcome.unknown_outcome else row.outcome.ok,
        "code": None if row.outcome is None else row.outcome.code or None,
        "detail": "" if row.outcome is None else with_output(row.outcome.detail, row.outcome.output),
        "settled_by": row.settled_by or None,
        "note": row.note,
        "paused": row.state is OutboxState.RUNNING and row.rollout is not None and is_paused(row.rollout),
    }


def work(row: WorkItem) -> core.Work:
    return {
        "id": show_id("W", row.seq),
        "at": rfc3339(row.created_at),
        "kind": row.kind,
        "target": row.target,
        "params": dict(row.payload),
        "state": row.state,
        "attempts": row.attempts,
        "attempts_max": row.max_attempts,
        "not_before": rfc3339(row.not_before),
        "deadline": rfc3339(row.deadline),
        "lease_until": rfc3339(row.lease_until),
        "holder": row.holder,
        "error": row.error or None,
        "result": dict(row.result),
    }


def freeze(row: Freeze) -> core.Freeze:
    return {
        "id": show_id("F", row.seq),
        "at": rfc3339(row.at),
        "scope": cast("core.FreezeScope", row.scope),
        "value": row.value,
        "owner": row.owner,
        "reason": row.reason,
        "until": rfc3339(row.until),
        "lifted_at": rfc3339(row.lifted_at),
        "lifted_by": row.lifted_by or None,
    }


def block(found: Block | None) -> fields.Block | None:
    if found is None:
        return None
    return {
        "cause": found.cause,
        "reason": found.reason,
        "kind": found.kind or None,
        "until": rfc3339(found.until),
        "remedy": found.remedy,
        "command": found.command,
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


def override(row: StoredOverride) -> core.Override:
    return {
        "id": row.id,
        "at": rfc3339(row.at),
        "type": "governance_rule",
        "scope": "action_policy",
        "active": row.active,
        "rule": dict(row.rule),
        "written_by": row.written_by,
    }


def token(row: StoredToken, *, suspended: bool = False) -> core.Token:
    return {
        "id": row.name,
        "at": rfc3339(row.created_at),
        "name": row.name,
        "person": row.person,
        "roles": list(row.roles),
        "teams": list(row.teams),
        "expires_at": rfc3339(row.expires_at),
        "revoked_at": rfc3339(row.revoked_at),
        "suspended": suspended and row.revoked_at is None,
    }


def report(row: StoredReport) -> Item:
    body = {key: value for key, value in row.body.items() if key != "at"}
    return {"id": show_id("R", row.seq), "at": rfc3339(row.at), "kind": row.kind, **body}


def journal(row: JournalEntry) -> core.Journal:
    return {
        "id": show_id("N", row.seq),
        "at": rfc3339(row.at),
        "kind": row.topic,
        "target": row.subject,
        "actor": row.actor,
        "severity": row.severity,
        "summary": row.summary,
        "detail": dict(row.detail),
    }


def instance(row: ObservedInstance) -> core.Instance:
    return {
        "id": row.id,
        "pid": row.pid,
        "port": row.port,
        "status": row.status,
        "version": row.version,
        "started_at": rfc3339(row.started_at),
        "detail": in_full(as_observed(row.detail, row.output)) if row.output else row.detail,
        "busy": row.busy,
        "busy_problem": row.busy_problem or None,
    }


def health(row: FleetHealthEvidence) -> core.Health:
    return {
        "schema_version": "fleet.health.v1",
        "status": row.status,
        "ready": row.ready,
        "convergence_ready": row.convergence_ready,
        "autoscaling_ready": row.autoscaling_ready,
        "generated_at": rfc3339(row.generated_at),
        "dependencies": {
            name: {
                "status": dependency.status,
                "checked_at": rfc3339(dependency.checked_at),
                "last_success_at": rfc3339(dependency.last_success_at),
                "freshness_seconds": dependency.freshness_seconds,
                "error_class": dependency.error_class,
                "diagnostics": list(dependency.diagnostics),
            }
            for name, dependency in row.dependencies.items()
        },
    }


def capture_view(row: StoredCapture) -> Item:
    """Serialise captured evidence.

    The form is `{at, digest, instances: [{id, status, pid, version, started_at, ended, lines, cut}], problem?}`.
    """
    instances = [
        {**replica, "started_at": rfc3339(replica.get("started_at"))}
        for replica in row.body.get("instances", ())
        if isinstance(replica, dict)
    ]
    return {"at": rfc3339(row.at), "digest": row.digest, **row.body, "instances": instances}
