"""Import aliases for released names that have moved.

Types in public signatures stay importable from the modules that defined them in 0.1.0.  The aliases resolve lazily to
the same objects.  Type checkers cannot see them, which keeps our own source from using them.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

__all__ = ["install"]

PREFIX = "fleetwarden."
# Released module: current module.
MOVED = {
    "adapters.ingress.reading": "adapters.ingress.parser",
    "app.approval_settings": "app.settings.sections",
    "app.autoscaling": "app.autoscaling.setup",
    "app.event_settings": "app.settings.sections",
    "app.failures": "app.embedding.failures",
    "app.identity": "app.auth.identity",
    "app.injection": "app.plugins.injection",
    "app.intent_views": "app.autoscaling.intents",
    "app.outside_settings": "app.settings.sections",
    "app.parts": "app.embedding.failures",
    "app.playbooks": "app.events.playbooks",
    "app.promotion": "app.embedding.promotion",
    "app.scaling_settings": "app.settings.sections",
    "app.shadow_views": "app.autoscaling.shadow",
    "app.signal_views": "app.autoscaling.signals",
    "app.storm_settings": "app.settings.sections",
    "app.telling_settings": "app.settings.sections",
    "app.watch_asking": "app.embedding.watch",
    "controllers.autoscaler": "controllers.autoscaler.controller",
    "controllers.autoscaler_report": "controllers.autoscaler.report",
    "controllers.condition": "controllers.observation.conditions",
    "controllers.gate": "controllers.admission.gate",
    "controllers.heartbeat": "controllers.runtime.heartbeat",
    "controllers.intent_authorising": "controllers.reconciler.intent_dispatch",
    "controllers.intent_recheck": "controllers.admission.preconditions",
    "controllers.local_gauges": "controllers.signals.gauges",
    "controllers.loop": "controllers.runtime.scheduler",
    "controllers.paged_signals": "controllers.signals.paged",
    "controllers.push": "controllers.reconciler.trigger",
    "controllers.readiness": "controllers.runtime.readiness",
    "controllers.reconciler": "controllers.reconciler.controller",
    "controllers.restraint": "controllers.reconciler.backoff",
    "controllers.sightings": "controllers.observation.collector",
    "controllers.signal_intake": "controllers.signals.ingest",
    "controllers.signal_reading": "controllers.signals.reader",
    "controllers.supervision": "controllers.observation.health",
    "controllers.texts": "controllers.state.config_snapshots",
    "controllers.wakes": "controllers.runtime.wakeups",
    "controllers.worker": "controllers.runtime.worker",
    "domain.approvers": "domain.policy.approvers",
    "domain.budgets": "domain.policy.budgets",
    "domain.contract_file": "domain.contract.parser",
    "domain.deploy_watch": "domain.rollouts.watch",
    "domain.desired": "domain.reconciliation.overrides",
    "domain.event_sources": "domain.events.parser",
    "domain.events": "domain.events.model",
    "domain.located": "domain.parsing.nodes",
    "domain.messages": "domain.notifications.grouping",
    "domain.notify_file": "domain.notifications.parser",
    "domain.playbooks": "domain.playbooks.model",
    "domain.policy": "domain.policy.engine",
    "domain.policy_document": "domain.policy.document",
    "domain.policy_plain": "domain.policy.inputs",
    "domain.policy_rules": "domain.policy.rules",
    "domain.question_evidence": "domain.autoscaling.approval_validity",
    "domain.recommendation": "domain.autoscaling.tracking.recommendation",
    "domain.repeated_failures": "domain.reconciliation.backoff",
    "domain.scaling_block": "domain.specs.scaling",
    "domain.sealing": "domain.ledger",
    "domain.shadow": "domain.autoscaling.shadow",
    "domain.signal_authority": "domain.signals.attestation",
    "domain.signal_caps": "domain.signals.query",
    "domain.signal_file": "domain.signals.parser",
    "domain.signal_pages": "domain.signals.pages",
    "domain.signal_query": "domain.signals.query",
    "domain.signals": "domain.signals.model",
    "domain.storm": "domain.policy.circuit_breaker",
    "domain.watch_block": "domain.specs.watch",
    "domain.windows": "domain.specs.windows",
}
# By released module; released name: current name.
RENAMED = {
    "app.autoscaling": {"patience_of": "approval_validity_of"},
    "app.outside_settings": {"OutsideSettings": "ExternalSettings"},
    "app.storm_settings": {"StormSettings": "CircuitBreakerSettings"},
    "app.telling_settings": {"TellingSettings": "NotificationSettings"},
    "controllers.approvals": {"Voiced": "VoteResult", "ApprovalDesk": "ApprovalService"},
    "controllers.autoscaler_report": {"words_of": "describe_reason"},
    "controllers.gate": {
        "Answer": "AdmissionResult",
        "file_approval": "request_approval",
    },
    "controllers.heartbeat": {"Wanted": "LeaseRequest"},
    "controllers.intent_authorising": {"IntentAuthorising": "IntentDispatcher", "Authorised": "DispatchResult"},
    "controllers.push": {"Push": "ReconcileTrigger"},
    "controllers.reconciler": {"Standing": "ReconcileStatus"},
    "controllers.restraint": {"Held": "Deferral", "Restraint": "ProposalFilter"},
    "controllers.sightings": {"Look": "Observation", "Sightings": "ObservationCollector"},
    "controllers.supervision": {"Supervision": "DependencyHealthMonitor", "Envelopes": "HealthSnapshot"},
    "controllers.texts": {"KeptTexts": "ConfigSnapshots"},
    "controllers.wakes": {"Wakes": "Wakeups"},
    "controllers.worker": {"put_off": "retry_later", "still_ours": "require_claim"},
    "domain.approvers": {"words": "describe_approvers"},
    "domain.messages": {"Told": "RoutedNotice"},
    "domain.question_evidence": {"Patience": "ApprovalValidity"},
    "domain.repeated_failures": {"pause_s": "backoff_s"},
    "domain.storm": {"Sickness": "UnhealthyCount", "sickness": "count_unhealthy", "Memory": "BreakerHistory"},
}


def _resolve(module: ModuleType, name: str) -> object:
    """The `__getattr__` of a released module."""
    released = module.__name__.removeprefix(PREFIX)
    renamed = RENAMED.get(released, {})
    # Where the released module has become a package, the import system probes it for submodules.
    submodule = PathFinder.find_spec(name, vars(module).get("__path__", [])) is not None
    if name in renamed or (released in MOVED and not submodule and (name == "__all__" or not name.startswith("_"))):
        current = import_module(PREFIX + MOVED.get(released, released))
        return [*current.__all__, *renamed] if name == "__all__" else getattr(current, renamed.get(name, name))
    raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")


class _AliasLoader(SourceFileLoader):
    """Runs the file at a released path, if there still is one, and adds the aliases."""

    def exec_module(self, module: ModuleType) -> None:
        if self.path:
            super().exec_module(module)
        vars(module)["__getattr__"] = partial(_resolve, module)


class _AliasFinder:
    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None, /) -> ModuleSpec | None:
        released = name.removeprefix(PREFIX)
        if released == name or (released not in MOVED and released not in RENAMED):
            return None
        spec = PathFinder.find_spec(name, path) or ModuleSpec(name, None)
        if spec.loader is None or isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasLoader(name, spec.origin or "")
        return spec


def install() -> None:
    """Make the released paths importable."""
    sys.meta_path.insert(0, _AliasFinder())
