"""Deploy watches for changes that embedding code made itself.

This module only creates the watch. The plane runs it like any other, and its failure goes through the same gate.
"""

from fleetwarden.controllers.state.watch_start import GRACE_S, open_watch
from fleetwarden.controllers.watches.watcher import CADENCE
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.releases import versions
from fleetwarden.domain.specs.watch import WatchBlock
from fleetwarden.domain.watches.watch import DeployWatch, OnFail
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.watches import WatchDraft
lazy from fleetwarden.app.bootstrap import Plane

WINDOW_MAX_S = 86_400.0
POLL_MAX_S = 3_600.0


def watch_deploy(
    plane: Plane,
    service: str,
    version: str | None = None,
    window_s: float | None = None,
    *,
    poll_s: float | None = None,
    on_fail: str = "rollback",
    source: str = "api",
) -> DeployWatch:
    """Start a watch on a service, replacing any running one, and return it.

    `version` is the deployed version; with None, a rollback is never proposed. `window_s` (1 to 86,400) and `poll_s` (1
    to 3,600) default to the service's `watch:` block, then the settings. The service's grace period applies. `on_fail`
    is `rollback` or `escalate`, and `source` records the requester. Raises NotFound (unknown service), Misconfigured or
    StoreUnavailable.
    """
    declared = plane.configuration.current().last_good_fleet.services.get(service)
    block = WatchBlock() if declared is None or declared.watch is None else declared.watch
    window = _first(window_s, block.window_s, plane.settings.deploy_watch_window)
    poll = _first(poll_s, block.poll_s, plane.settings.deploy_watch_poll)
    grace = _first(block.grace_s, GRACE_S)
    if not 1 <= window <= WINDOW_MAX_S or not 1 <= poll <= POLL_MAX_S:
        raise Misconfigured(
            f"a watch of {window} s that probes every {poll} s", hint="1 to 86,400 s, every 1 to 3,600 s"
        )
    if on_fail not in ("rollback", "escalate"):
        raise Misconfigured(f"on_fail {on_fail!r} is neither rollback nor escalate")
    if declared is None:
        raise NotFound(f"no service {service!r} in the registry")
    rolls_back = bool(version) and on_fail == "rollback"

    def run(tx: Tx) -> DeployWatch:
        before = tx.watches.running(service)
        now = tx.now()
        draft = WatchDraft(
            service=service,
            action_seq=None,
            kind="watch_deploy",
            source=source,
            version=version or "",
            definition=versions.definition(declared, version) if version else "",
            changes_version=bool(version),
            on_fail=OnFail.ROLLBACK if rolls_back else OnFail.ESCALATE,
            grace_until=now + int(min(grace, window / 2) * SECOND),
            deadline=now + int(window * SECOND),
            poll=int(poll * SECOND),
        )
        return open_watch(tx, draft, before)

    return plane.store.transact("watch_deploy", run)


def _first(*values: float | None) -> float:
    """Return the first value that is not None."""
    return next(value for value in values if value is not None)


def run_deploy_watch(plane: Plane) -> object:
    """Run due watch steps manually, for a plane whose threads are not running."""
    return plane.tick(CADENCE)
