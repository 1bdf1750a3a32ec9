"""Version history of a service: rollouts, watch verdicts and quarantines, from which rollbacks are chosen.

After a manual rollback, the reconciler does not redeploy the version that was left until the registry names another or
an operator deploys it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import Kind, OutboxRecord, Outcome, Revision
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, Micros, show_id
from fleetwarden.domain.images import parse_reference, same_tag
from fleetwarden.domain.lifecycles import OutboxState, WorkState
from fleetwarden.domain.reconciliation.planner import facts as facts_of
from fleetwarden.domain.rollouts import revisions
from fleetwarden.domain.rollouts.releases import EXTERNAL, stable_before
from fleetwarden.domain.rollouts.rollback import KnownVersions, Target, rollback_target
from fleetwarden.domain.rollouts.versions import ROLLOUTS, running
from fleetwarden.domain.rollouts.watch import DeployWatch, WatchStatus
from fleetwarden.ports.stores import Page, Tx, WorkItem
from fleetwarden.ports.versions import RanVersion

__all__ = [
    "HISTORY_MAX",
    "SEPARATOR",
    "as_it_ran",
    "failed_revisions",
    "is_irreversible",
    "known_versions",
    "note_version",
    "redeploy_refusal",
    "rollback_after",
    "rolled_back",
    "rollouts_under_way",
    "rollouts_watched",
    "stable_template",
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
    if (
        request.kind == Kind.START
        and (last := rolled_back(tx, [request.target]).get(request.target))
        and last.version == version
    ):
        return  # the rollback stays the latest change, and goes on holding the declared version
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


def known_versions(tx: Tx, service: Service, facts: Mapping[str, JsonValue]) -> KnownVersions:
    """Read the service's latest 200 watch verdicts and rollouts. `service` is the effective one, seen in `facts`."""
    latest: dict[str, RanVersion] = {}
    ready_at: dict[str, Micros] = {}
    for ran in tx.versions.of_service(service.name, HISTORY_MAX):
        latest.setdefault(ran.version, ran)
        replaced_one = ran.kind == Kind.DEPLOY and ran.before and SEPARATOR not in ran.before
        if replaced_one and ran.before not in ready_at:
            before = tx.outbox.get(ran.action_seq).request.evidence.facts
            ready_at |= {ran.before: ran.at} if before.get("status") == "up" else {}
    return {
        "verdicts": tx.watches.of_versions(service.name, VERDICTS_MAX),
        "quarantined": frozenset(
            version for version in service.aside if service.quarantine_of(revisions.earlier(service, facts, version))
        ),
        "complete": {version: row.complete or ready_at.get(version, 0) > row.at for version, row in latest.items()},
        "ready_at": ready_at,
        "irreversible": frozenset(version for version, row in latest.items() if _marked(tx, service, version, row)),
        "stored": frozenset(known.revision.version for known in revisions.known_from(facts) if known.stored),
    }


def rollback_after(
    tx: Tx, watch: DeployWatch, service: Service, seen: ObservedService
) -> tuple[Target, dict[str, JsonValue]]:
    """The target and parameters of a failed watch's rollback. The target has no version if there is none."""
    evidence, failed = facts_of(seen), Revision(version=watch.version, definition=watch.definition)
    if watch.source == EXTERNAL:
        if (last := stable_before(tx.releases.of(service.name), service.quarantine_of)) is None:
            return Target(version="", reason=f"no earlier revision of {service.name} was seen fully ready"), {}
        return Target(version=last.version, reason="it was fully ready before"), revisions.rollback_params(last)
    edit = watch.kind in (Kind.RESTART, Kind.DEPLOY) and watch.from_version == watch.version
    if edit and (stable := revisions.before_edit(service, evidence, failed)) is not None:
        target = Target(version=stable.version or "its last definition", reason="it was healthy before the edit")
        return target, revisions.rollback_params(stable)
    target = rollback_target(watch, service, running=running(seen), **known_versions(tx, service, evidence))
    return target, {"version": as_it_ran(tx, service.name, target.version)}


def as_it_ran(tx: Tx, service: str, version: str) -> str:
    """A tag with the digest that it named when a deploy replaced it, where the platform would resolve it again."""
    for ran in tx.versions.of_service(service, HISTORY_MAX) if version and "@" not in version else ():
        if (ran.kind, ran.before) == (Kind.DEPLOY, version):
            digest = tx.outbox.get(ran.action_seq).request.evidence.facts.get(revisions.DIGEST)
            reference = parse_reference(version) if digest and same_tag(version, ran.version) else None
            return version if reference is None else reference.pinned(reference.tag, str(digest))
    return version


def failed_revisions(tx: Tx, service: str) -> set[Revision]:
    """The revisions whose last verdict among the service's latest 200 watches is a failure."""
    verdicts = {
        Revision(version=watch.version, definition=watch.definition): watch.status
        for watch in reversed(tx.watches.list(Page(target=service, limit=VERDICTS_MAX)))
        if watch.status in (WatchStatus.SUCCESS, WatchStatus.FAILED)
    }
    return {revision for revision, status in verdicts.items() if status is WatchStatus.FAILED}


def stable_template(tx: Tx, service: str, version: str) -> str:
    """The digest of the platform's template when this version was last fully ready and did not fail, or ""."""
    known = tx.releases.of(service)
    for revision in known.ready:
        if revision.version == version and revision != known.current and revision not in known.failed:
            return revision.definition
    for ran in tx.versions.of_service(service, HISTORY_MAX):
        if (ran.kind, ran.before) == (Kind.DEPLOY, version):
            before = tx.outbox.get(ran.action_seq).request.evidence.facts
            if before.get("status") == "up" and before.get("version") == version:
                return str(before.get("template", ""))
    return ""


def is_irreversible(tx: Tx, service: Service, version: str) -> bool:
    """A version that is no longer listed keeps the mark that it had when it was last started."""
    history = tx.versions.of_service(service.name, HISTORY_MAX) if version and version not in service.versions else ()
    return _marked(tx, service, version, next((row for row in history if row.version == version), None))


def _marked(tx: Tx, service: Service, version: str, started: RanVersion | None) -> bool:
    if version in service.versions or started is None:
        return version in service.versions and service.versions[version].irreversible
    request = tx.outbox.get(started.action_seq).request
    return request.irreversible or request.params.get("irreversible") is True
