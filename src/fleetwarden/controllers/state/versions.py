"""Version history of a service: rollouts, watch verdicts and quarantines, from which rollbacks are chosen.

After a manual rollback, the reconciler does not redeploy the version that was left until the registry names another or
an operator deploys it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TypedDict

from fleetwarden.domain.actions import Kind, OutboxRecord, Outcome
from fleetwarden.domain.identifiers import JsonValue, show_id
from fleetwarden.domain.lifecycles import OutboxState, WorkState
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import DeployWatch
from fleetwarden.ports.stores import Page, Tx, WorkItem
from fleetwarden.ports.versions import RanVersion

__all__ = [
    "HISTORY_MAX",
    "KnownVersions",
    "known_versions",
    "note_version",
    "redeploy_refusal",
    "rolled_back",
    "rollouts_under_way",
    "rollouts_watched",
]

SEPARATOR = ", "
WATCH = "deploy_watch"
PAGE = 500


def note_version(tx: Tx, record: OutboxRecord, to: OutboxState, outcome: Outcome) -> None:
    """Record the version that a fully or partly applied action selected, if any. Part of commit 2."""
    request = record.request
    done = to is OutboxState.SUCCEEDED
    if request.dry_run or outcome.dry_run or not (done or (to is OutboxState.FAILED and outcome.code == "partial")):
        return
    version = _chosen(request.kind, request.params, outcome)
    if not version:
        return
    versions = [str(instance.get("version", "")) for instance in request.evidence.facts.get("instances", ())]
    before = list(dict.fromkeys(name for name in versions if name))
    tx.versions.append(
        service=request.target,
        version=version,
        before=SEPARATOR.join(before)[:1000],
        kind=request.kind,
        complete=done,
        action_seq=record.seq,
    )


def _chosen(kind: str, params: Mapping[str, JsonValue], outcome: Outcome) -> str:
    if kind in ROLLOUTS:
        return str(params.get("version", ""))
    return str(outcome.evidence.get("version", "")) if kind == Kind.START else ""


def rolled_back(tx: Tx, services: Sequence[str] | None = None) -> Mapping[str, RanVersion]:
    """The newest row of each service that was last rolled back, by service."""
    return {name: row for name, row in tx.versions.latest(services).items() if row.kind == Kind.ROLLBACK}


def redeploy_refusal(row: RanVersion, version: str) -> str:
    """Why that version is not deployed by a controller after this rollback; "" if it may be."""
    if version == row.version or version not in row.before.split(SEPARATOR):
        return ""
    return (
        f"version {version} was rolled back to {row.version} ({show_id('X', row.action_seq)}): to deploy it again, "
        "request it explicitly or declare another version"
    )


def _watched(item: WorkItem) -> str:
    action = int(item.payload.get("action", 0))
    return show_id("X", action) if action else f"version {item.payload.get('version', '')}"


def rollouts_under_way(tx: Tx) -> Mapping[str, str]:
    """By service, a description of the deploy or rollback whose action is still open."""
    states = (OutboxState.PREPARED, OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
    return {
        record.request.target: f"{record.id} ({record.request.kind}) is in progress"
        for record in tx.outbox.in_state(*states)
        if record.request.kind in ROLLOUTS
    }


def rollouts_watched(tx: Tx) -> Mapping[str, str]:
    """By service, a description of the version watch that runs or has a rollback to propose."""
    found: dict[str, str] = {}
    for state in (WorkState.READY, WorkState.LEASED):
        before: int | None = None
        while True:
            page = tx.work.list(Page(kind=WATCH, state=state.value, before=before, limit=PAGE))
            for item in page:
                if item.payload.get("kind") in ROLLOUTS or item.payload.get("rollout"):
                    reason = f"the watch of {_watched(item)} is still running"
                    found.setdefault(item.target, reason)
            if len(page) < PAGE:
                break
            before = page[-1].seq
    return found


VERDICTS_MAX = 200
HISTORY_MAX = 200


class KnownVersions(TypedDict):
    """Arguments of `rollback_target` and `verified_before`."""

    verdicts: Sequence[DeployWatch]
    quarantined: frozenset[str]
    complete: Mapping[str, bool]
    found_healthy: str


def known_versions(tx: Tx, service: str) -> KnownVersions:
    """Read the service's latest 200 watch verdicts and 200 rollouts, and its active quarantines."""
    complete: dict[str, bool] = {}
    found_healthy = ""
    history = tx.versions.of_service(service, HISTORY_MAX)
    deploys = [ran for ran in history if ran.kind == Kind.DEPLOY]
    deployed = {ran.version for ran in deploys}  # these have to pass their watch
    for ran in deploys:
        if ran.before and ran.before not in deployed and SEPARATOR not in ran.before and not found_healthy:
            facts = tx.outbox.get(ran.action_seq).request.evidence.facts
            found_healthy = ran.before if facts.get("status") == "up" else ""
    for ran in history:
        complete.setdefault(ran.version, ran.complete)
    return {
        "verdicts": tx.watches.of_versions(service, VERDICTS_MAX),
        "quarantined": frozenset(row.version for row in tx.quarantines.standing() if row.service == service),
        "complete": complete,
        "found_healthy": found_healthy,
    }
