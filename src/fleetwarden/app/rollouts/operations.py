"""Views of watches and quarantines, and clearing of quarantines.

Each change is one transaction with a journal entry that records who and why.
"""

from collections.abc import Callable, Sequence

from fleetwarden.app.actions.freezes import REASON_MAX
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import rollouts as responses
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.authors import record_author
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.failures import as_observed
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import JsonValue, rfc3339, seconds, show_id
from fleetwarden.domain.images import parse_reference
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.policy.authors import version_goal
from fleetwarden.domain.policy.commands import (
    Command,
)
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.domain.watches.watch import DeployWatch, Probe, Quarantine
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.outputs import in_full


def watch_view(watch: DeployWatch) -> responses.Watch:
    """Serialise a watch. Probes are oldest first, with runs of equal results merged."""
    return {
        "id": watch.id,
        "at": rfc3339(watch.started),
        "kind": watch.kind,
        "target": watch.service,
        "service": watch.service,
        "action_id": None if watch.action_seq is None else show_id("X", watch.action_seq),
        "source": watch.source,
        "status": watch.status,
        "state": watch.status,
        "version": watch.version or None,
        "from_version": watch.from_version or None,
        "from_replicas": watch.from_replicas,
        "replica": watch.replica or None,
        "on_fail": watch.on_fail,
        "deadline": rfc3339(watch.deadline),
        "grace_until": rfc3339(watch.grace_until),
        "poll_s": seconds(watch.poll) if watch.poll else None,
        "looks": watch.made,
        "usable": watch.usable,
        "healthy": watch.healthy,
        "probes": [_probe_view(probe) for probe in watch.probes],
        "proven": watch.proven,
        "reason": in_full(watch.failure) or watch.reason,
        "ended_at": rfc3339(watch.ended_at),
        "replaced_by": None if watch.replaced_by is None else show_id("V", watch.replaced_by),
        "follow_up": watch.follow_up or None,
    }


def _probe_view(probe: Probe) -> JsonValue:
    return {
        "at": rfc3339(probe.at),
        "sight": probe.sight.value,
        "ready": probe.ready,
        "total": probe.total,
        "version": probe.version or None,
        "detail": in_full(as_observed(probe.detail, probe.output)),
    }


def quarantine_view(quarantine: Quarantine) -> responses.Quarantine:
    """Serialise a quarantine."""
    return {
        "id": quarantine.id,
        "at": rfc3339(quarantine.at),
        "target": quarantine.service,
        "service": quarantine.service,
        "version": quarantine.version,
        "watch_id": show_id("V", quarantine.watch_seq),
        "reason": in_full(quarantine.failure) or quarantine.reason,
        "stands": quarantine.cleared_at is None,
        "cleared_at": rfc3339(quarantine.cleared_at),
        "cleared_by": quarantine.cleared_by or None,
        "note": quarantine.note,
    }


class QuarantineOperations:
    """Clears quarantines. `fleet` returns the current registry."""

    def __init__(
        self, store: Store, fleet: Callable[[], Fleet], wakes: Wakeups, rules: CommandGate | None = None
    ) -> None:
        self._store = store
        self._commands = rules or CommandGate(store)
        self._fleet = fleet
        self._wakes = wakes

    def clear(self, caller: Caller, service: str, *, reason: str) -> dict[str, JsonValue]:
        """Clear all of a service's quarantines so that its versions can be deployed again.

        Raises Forbidden, NotFound (none is active) or Misconfigured (missing or overlong reason).
        """
        declared = self._fleet().services.get(service)
        require(caller, Role.OPERATOR, "" if declared is None else declared.group)
        if not reason.strip():
            raise Misconfigured("clearing a quarantine needs a reason", hint="describe the cause and the fix")
        if len(reason) > REASON_MAX:
            raise Misconfigured(f"a reason of {len(reason)} characters is too long", hint=f"at most {REASON_MAX}")

        def run(tx: Tx) -> list[JsonValue]:
            active = [quarantine for quarantine in tx.quarantines.active() if quarantine.service == service]
            if not active:
                raise NotFound(
                    f"no version of {service!r} is in quarantine",
                    hint="fleetwarden quarantine list shows the quarantined versions",
                )
            self._record_updates(tx, caller, service, active)
            with self._commands.authoring(tx, caller, service):
                cleared = [tx.quarantines.clear(each.seq, by=caller.person, note=reason) for each in active]
                revisions = [Revision(version=each.version, definition=each.definition) for each in cleared]
                releases.quarantine_cleared(tx, service, revisions)
            named = ", ".join(quarantine.version for quarantine in cleared)
            notice = Notice(
                kind=NoticeKind.ROLLOUT,
                reason=NoticeCode.QUARANTINE_CLEARED.of(by=caller.person, versions=named, why=reason),
                actor=caller.person,
                subject=service,
                severity="warning",
                facts={"quarantines": [quarantine.id for quarantine in cleared]},
            )
            tx.journal.notify(notice)
            tx.after_commit(self._wakes.reconciler(service))
            return [quarantine_view(quarantine) for quarantine in cleared]

        def effects(tx: Tx) -> list[Command]:
            released, services = _released(tx, service), self._fleet().services
            for group in sorted({services[each.target].group for each in released if each.target in services}):
                require(caller, Role.OPERATOR, group)
            return released

        return {"items": self._commands.run("quarantine_clear", caller, effects, run)}

    def _record_updates(self, tx: Tx, caller: Caller, service: str, quarantines: Sequence[Quarantine]) -> None:
        """Record the caller as the author of the updates that these quarantines have blocked."""
        images, services = {version_goal(each.version) for each in quarantines}, self._fleet().services
        for released in _released(tx, service):
            if released.target in services and services[released.target].follow is not None:
                record_author(tx, released.target, caller.author, images)


def _released(tx: Tx, service: str) -> list[Command]:
    """Return the deploys that a service's quarantines block: its own, and those of followers of the same images."""
    references = (parse_reference(each.version) for each in tx.quarantines.active() if each.service == service)
    repositories = {reference.repository for reference in references if reference is not None}
    blocked = (each for each in tx.updates.all().values() if each.state is UpdateState.FAILED)
    followers = (each.service for each in blocked if each.repository in repositories)
    return [Command(kind=Kind.DEPLOY, target=name) for name in (service, *followers)]
