"""Version history of a service: which versions were started, and which of them are irreversible or were rolled back.

After a manual rollback, the reconciler does not redeploy the version that was left until the registry names another or
an operator deploys it.
"""

from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import Kind, OutboxRecord, Outcome, Revision
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import JsonValue, show_id
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.releases import revisions
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.releases.rollback import Restorable
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Page, Tx
from fleetwarden.ports.versions import RanVersion

SEPARATOR = ", "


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
    """Return the version that an action has selected, or "" if its kind selects none."""
    if kind in ROLLOUTS:
        return str(params.get("version", ""))
    return str(outcome.evidence.get("version", "")) if kind == Kind.START else ""


def rolled_back(tx: Tx, services: Sequence[str] | None = None) -> Mapping[str, RanVersion]:
    """Return the latest version record of each service whose latest change was a rollback."""
    return {name: row for name, row in tx.versions.latest(services).items() if row.kind == Kind.ROLLBACK}


def redeploy_refusal(row: RanVersion, history: History | None, version: str) -> str:
    """Return why no controller deploys this version after the rollback `row`, or "" if one may."""
    if history is None or version not in history.withheld:
        return ""
    return (
        f"version {version} was rolled back to {row.version} ({show_id('X', row.action_seq)}): to deploy it again, "
        "request it explicitly or declare another version"
    )


HISTORY_MAX = 200


def restorable(tx: Tx, service: Service, history: History, facts: Mapping[str, JsonValue]) -> Restorable:
    """Return which of the service's revisions are stored or irreversible. `facts` is from its observation."""
    names = {each.revision.version for each in history.releases}
    started = {row.version: row for row in reversed(tx.versions.of_service(service.name, HISTORY_MAX))}
    return Restorable(
        stored=[known.revision for known in revisions.known_from(facts) if known.stored],
        irreversible={name for name in {*names, *service.versions} if _marked(tx, service, name, started.get(name))},
    )


def failed_revisions(tx: Tx, service: str) -> set[Revision]:
    """Return the revisions whose last verdict, among the service's latest `HISTORY_MAX` watches, is a failure."""
    verdicts = {
        Revision(version=watch.version, definition=watch.definition): watch.status
        for watch in reversed(tx.watches.list(Page(target=service, limit=HISTORY_MAX)))
        if watch.status in (WatchStatus.SUCCESS, WatchStatus.FAILED)
    }
    return {revision for revision, status in verdicts.items() if status is WatchStatus.FAILED}


def is_irreversible(tx: Tx, service: Service, version: str) -> bool:
    """Whether the version is marked irreversible. One that is no longer listed keeps the mark of its last start."""
    history = tx.versions.of_service(service.name, HISTORY_MAX) if version and version not in service.versions else ()
    return _marked(tx, service, version, next((row for row in history if row.version == version), None))


def _marked(tx: Tx, service: Service, version: str, started: RanVersion | None) -> bool:
    """Whether the registry marks the version irreversible, or else the action that `started` it did."""
    if version in service.versions or started is None:
        return version in service.versions and service.versions[version].irreversible
    request = tx.outbox.get(started.action_seq).request
    return request.irreversible or request.params.get("irreversible") is True
