"""Limits and self-description of a plane, derived from its settings and its store."""

from collections.abc import Sequence

import fleetwarden
from fleetwarden.adapters.files.folder import ConfigurationFolder
from fleetwarden.app.autoscaling.setup import intent_limits
from fleetwarden.app.fleet.status import PlaneFacts
from fleetwarden.app.settings import Settings, evidence_age_s
from fleetwarden.controllers.execution.executor import ExecutorLimits
from fleetwarden.controllers.state.config_snapshots import last_good_policy, last_good_registries
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.policy.document import SHIPPED
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import IdSource


def plane_facts(
    settings: Settings, dialect: str, *, acting: frozenset[str], fallbacks: Sequence[str], host: str
) -> PlaneFacts:
    """Build the plane's description of itself.

    `dialect` is the store's, `fallbacks` lists what could not be built, and `host` is this plane's name among several,
    or "".
    """
    return PlaneFacts(
        version=fleetwarden.__version__,
        store=dialect,
        acting=acting,
        fallbacks=(*fallbacks, *map(str, settings.warnings)),
        reconciler_on=settings.fleet_reconciler,
        evidence_age_s=evidence_age_s(settings),
        config_dir=str(settings.config_dir),
        data_dir=str(settings.fleet_data_dir),
        host=host,
        generated=settings.generated,
    )


def executor_limits(settings: Settings) -> ExecutorLimits:
    return ExecutorLimits(
        fence_gap_max_s=settings.fence_gap_max_s,
        lease_ttl_s=settings.fleet_lease_ttl_s,
        watch_window_s=settings.deploy_watch_window,
        parallel_max=settings.fleet_executor_threads,
        converge_s=settings.intent_converge_s,
        intents=intent_limits(settings),
    )


def least_workers(settings: Settings) -> int:
    """The smallest size of the executor's worker pool."""
    most = settings.fleet_executor_threads
    return settings.fleet_executor_threads_min or (max(1, most // 4) if settings.fleet_shards > 1 else most)


def fleet_id(settings: Settings, store: Store, ids: IdSource) -> str:
    """Return the fleet id for instance markers: the setting, or one generated once and stored."""
    if settings.fleet_id:
        return settings.fleet_id
    fresh = ids.new()

    def run(tx: Tx) -> str:
        tx.lock_admission(exclusive=True)  # planes may start together
        known = tx.facts.get("fleet_id")
        if known is None:
            tx.facts.put("fleet_id", fresh)
        return str(known or fresh)

    return store.transact("fleet_id", run)


def restore_last_good(folder: ConfigurationFolder, store: Store, registry_path: str) -> None:
    """Fall back to the stored registry and policy where a file is invalid or has disappeared.

    Raises Misconfigured for an invalid policy without a stored one.  The built-in policy is no substitute: under it, an
    action that the file forbids could be approved.
    """
    registry, policy = store.read(lambda tx: (last_good_registries(tx, registry_path), last_good_policy(tx)))
    if registry:
        folder.resume_from(*registry)
    problems = folder.current().policy_problems
    if policy is not None:
        if problems or (registry and not folder.has_policy_file and policy.name != SHIPPED.source):
            folder.fall_back_to(policy.name, policy.body)
    elif problems and folder.has_policy_file:
        hint = "correct the file; fleetwarden policy check validates it"
        raise Misconfigured("the policy is invalid, and the store has no earlier one", problems, hint=hint)
