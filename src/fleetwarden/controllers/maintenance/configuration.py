"""Follow configuration reloads: store each good version, and notify once when a file or an entry is rejected."""

from collections.abc import Iterator, Sequence
from typing import Protocol

from fleetwarden.controllers.state import concerns
from fleetwarden.controllers.state.config_snapshots import file_fact, remember_policy, remember_registry
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.errors import Problem, Refused
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.reasons import Reason
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

CADENCE = "configuration_monitor"
NAMED_MAX = 20
PROBLEM_CHARACTERS_MAX = 900


class OptionalFile(Protocol):
    """A file that is loaded apart from the registry and the policy.  `text`: its last good content, to be stored."""

    name: str
    secret: bool  # it may hold credentials, so the text stays out of the store
    text: str | None
    problems: tuple[Problem, ...]

    @property
    def stays(self) -> str:
        """The fallback that applies while the file has problems."""

    def resume_from(self, text: str) -> None:
        """Use this stored text if the file is invalid or missing."""


class Copies(Protocol):
    """The last valid texts by file name, outside the store."""

    def get(self, name: str) -> str | None: ...

    def put(self, name: str, text: str | None) -> bool:
        """Replace or remove a text, and return whether that worked."""


class ConfigurationMonitor:
    """Runs on every plane, because each reads its own copy of the files."""

    def __init__(
        self,
        store: Store,
        source: ConfigurationSource,
        registry_path: str,
        files: Sequence[OptionalFile] = (),
        copies: Copies | None = None,
    ) -> None:
        self._registry_path = registry_path
        self._folder = digest(registry_path)
        self._store = store
        self._source = source
        self._files = {file_fact(file.name, registry_path): file for file in files}
        self._copies = copies
        self._handled: Configuration | None = None
        self._reported: list[Concern] = []
        self._texts: dict[str, str | None] = {}
        self._copied: dict[str, str | None] = {}

    def resume(self) -> None:
        """Give each optional file its last good text.  Call it before the first pass.  Raises StoreUnavailable."""
        self._texts = self._store.read(lambda tx: {fact: tx.facts.get(fact) or None for fact in self._files})
        for fact, file in self._files.items():
            self._copied[file.name] = None if self._copies is None else self._copies.get(file.name)
            if (text := self._texts[fact] or self._copied[file.name]) is not None:
                file.resume_from(text)

    def _copy_edited(self) -> None:
        for file in self._files.values():
            text = file.text
            if text != self._copied.get(file.name) and self._copies is not None and self._copies.put(file.name, text):
                self._copied[file.name] = text

    def run(self) -> None:
        """Store the current valid configuration, and report the files that were rejected.

        Raises StoreUnavailable; the next pass then tries again.
        """
        self._copy_edited()
        current = self._source.current()
        storable = {fact: file.text for fact, file in self._files.items() if not file.secret}
        edited = {fact: text for fact, text in storable.items() if text != self._texts.get(fact)}
        rejections = list(self._rejections(current))
        if current is self._handled and not edited and rejections == self._reported:
            return

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # decisions write the same rows
            remember_policy(tx, current)
            remember_registry(tx, current, self._registry_path)
            for fact, text in edited.items():  # not among the ledger's texts, which are exported
                try:
                    tx.facts.put(fact, text or "")
                except Refused:  # too large, so its copy applies, and an older text must not stand in for it
                    tx.facts.put(fact, "")
            for concern in rejections:
                concerns.report(tx, concern)
            invalid = {each.name for each in rejections}
            for concern in tx.concerns.open(Topic.CONFIGURATION):
                if concern.name not in invalid and self._is_own(concern):
                    concerns.close(tx, Topic.CONFIGURATION, concern.name)

        self._store.transact("configuration", write)
        self._handled, self._reported = current, rejections
        self._texts |= edited

    def _is_own(self, concern: Concern) -> bool:
        """Whether the concern is about a file in this plane's folder. Other planes read their own copies."""
        return bool(concern.subject) and concern.facts.get("folder", self._folder) == self._folder

    def _rejections(self, configuration: Configuration) -> Iterator[Concern]:
        """Yield one concern for each file that is rejected in whole or in part."""
        found: dict[str, Reason | None] = {"registry": _registry_problem(configuration.fleet)}
        if configuration.policy_problems:
            found["policy"] = Found.POLICY_INVALID.of(problem=_clipped(configuration.policy_problems[0]))
        if (missing := configuration.missing_override) is not None:
            found[missing.file] = Found.FILE_INVALID.of(
                service=missing.file, problem=_clipped(missing), fallback="then only fleet.yml applies"
            )
        for file in self._files.values():
            for problem in file.problems[:1]:
                found[file.name] = Found.FILE_INVALID.of(
                    service=file.name, problem=_clipped(problem), fallback=file.stays
                )
        for name, reason in found.items():
            if reason is not None:
                yield Concern(
                    topic=Topic.CONFIGURATION,
                    name=name,
                    subject=name,
                    reason=reason,
                    severity="critical" if reason.code == Found.REGISTRY_UNUSABLE else "error",
                    occurrence=digest(reason),
                    facts={"folder": self._folder},
                )


def _registry_problem(fleet: Fleet) -> Reason | None:
    """Return the worst problem of the registry, however many entries it affects."""
    errors = {name: each.scaling_error for name, each in fleet.services.items() if each.scaling_error is not None}
    unscaled = ", ".join(sorted(errors)[:NAMED_MAX])
    if fleet.error:
        return Found.REGISTRY_UNUSABLE.of(problem=_clipped(fleet.error))
    if fleet.outdated:
        return Found.REGISTRY_INVALID.of(problem=_clipped(fleet.problems[0]))
    if fleet.problems:
        rejected = ", ".join(fleet.rejected[:NAMED_MAX])
        kept = ", ".join(name.removesuffix(":") for name in fleet.kept[:NAMED_MAX])
        return Found.REGISTRY_ENTRY_INVALID.of(
            problem=_clipped(fleet.problems[0]), services=rejected, unscaled=unscaled, kept=kept
        )
    if not errors:
        return None
    first = errors[min(errors)]
    problem = ": ".join(filter(None, (first.field, first.reason)))
    return Found.SCALING_BLOCK_INVALID.of(services=unscaled, problem=_clipped(problem))


def _clipped(problem: object) -> str:
    return str(problem)[:PROBLEM_CHARACTERS_MAX]
