"""Follow configuration reloads: store each good version, and notify once when a file or an entry is rejected."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from fleetwarden.controllers.state.config_snapshots import file_fact, remember_policy, remember_registry
from fleetwarden.domain.errors import Problem, Refused
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "ConfigurationMonitor"]

CADENCE = "configuration_monitor"


class OptionalFile(Protocol):
    """A file that is loaded apart from the registry and the policy.  `text`: its last good content, to be stored."""

    name: str
    text: str | None
    problems: tuple[Problem, ...]

    @property
    def stays(self) -> str:
        """The fallback that applies while the file has problems."""

    def resume_from(self, text: str) -> None:
        """Use this stored text if the file is invalid or missing."""


class ConfigurationMonitor:
    """Runs on every plane, because each reads its own copy of the files."""

    def __init__(
        self, store: Store, source: ConfigurationSource, registry_path: str, files: Sequence[OptionalFile] = ()
    ) -> None:
        self._registry_path = registry_path
        self._store = store
        self._source = source
        self._files = {file_fact(file.name, registry_path): file for file in files}
        self._handled: Configuration | None = None
        self._notified: set[tuple[str, str, str]] = set()
        self._texts: dict[str, str | None] = {}

    def resume(self) -> None:
        """Give each optional file its last good text.  Call it before the first pass.  Raises StoreUnavailable."""
        self._texts = self._store.read(lambda tx: {fact: tx.facts.get(fact) or None for fact in self._files})
        for fact, text in self._texts.items():
            if text is not None:
                self._files[fact].resume_from(text)

    def run(self) -> None:
        """Raises StoreUnavailable; the next pass then tries again."""
        current = self._source.current()
        edited = {fact: file.text for fact, file in self._files.items() if file.text != self._texts.get(fact)}
        rejections = _rejections(current) | {
            ("error", file.name, f"{problem}; {file.stays}")
            for file in self._files.values()
            for problem in file.problems[:1]
        }
        if current is self._handled and not edited and rejections == self._notified:
            return

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # decisions write the same rows
            remember_policy(tx, current)
            remember_registry(tx, current, self._registry_path)
            for fact, text in edited.items():  # not among the ledger's texts, which are exported
                try:
                    tx.facts.put(fact, text or "")
                except Refused:  # too large; an older text must not stand in for it
                    tx.facts.put(fact, "")
            for severity, subject, summary in sorted(rejections - self._notified):
                tx.journal.write(
                    topic="notice",
                    actor="plane",
                    subject=subject,
                    severity=severity,
                    summary=summary[:1000],
                    detail=NoticeKind.CONFIGURATION.opens(subject),
                )
            self._resolve(tx, {subject for _, subject, _ in rejections})

        self._store.transact("configuration", write)
        self._handled, self._notified = current, rejections
        self._texts |= edited

    def _resolve(self, tx: Tx, invalid: set[str]) -> None:
        """Resolve the alerts of corrected files. The invalid ones are stored, since a restart may come in between."""
        fact = file_fact("rejections", self._registry_path)
        before = set(tx.facts.get(fact) or ())
        for subject in sorted(before - invalid):
            tx.journal.write(
                topic="notice",
                actor="plane",
                subject=subject,
                summary=f"{subject} is valid again",
                detail=NoticeKind.CONFIGURATION.resolves(subject),
            )
        if invalid != before:
            tx.facts.put(fact, sorted(invalid))


def _rejections(configuration: Configuration) -> set[tuple[str, str, str]]:
    """Severity, subject and summary: one for each kind of rejection, however many entries it affects."""
    fleet, found = configuration.fleet, set()
    if configuration.policy_problems:
        found.add(("error", "policy", f"using the last good policy: {configuration.policy_problems[0]}"))
    if fleet.error:
        found.add(("critical", "registry", f"repairs and scaling are suspended: {fleet.error}"))
    elif fleet.outdated:
        found.add(("error", "registry", f"using the last good registry: {fleet.problems[0]}"))
    elif fleet.problems:
        effect = f". Not repaired or scaled until corrected: {', '.join(fleet.rejected[:20])}" if fleet.rejected else ""
        found.add(("error", "registry", f"invalid entry at {fleet.problems[0]}{effect}"))
    if invalid := sorted(name for name, service in fleet.services.items() if service.scaling_error is not None):
        found.add(("error", "registry", f"invalid scaling block, so no autoscaling (see status): {', '.join(invalid)}"))
    return found
