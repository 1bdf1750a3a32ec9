"""The configuration folder as one consistent snapshot: the fleet, the policy in force, and the problems of both.

A change is loaded once the content has been stable for a moment, so that a half-written file is never used.  An invalid
or missing registry or policy leaves the last good one in force; without one, an invalid registry is an error state in
which nothing is reconciled.  An override file that disappears is kept for a grace period.  A file that looks like
configuration but is not read is reported.
"""

import os
import threading
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path

import msgspec

from fleetwarden.adapters.files.documents import Document, YamlPath, read_document
from fleetwarden.adapters.files.registry import OVERRIDE, REGISTRY, EnvFiles
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.parsing.nodes import Node
from fleetwarden.domain.policy.document import SHIPPED, SHIPPED_TEXT, Policy
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.registry.parser import failed_fleet, read_fleet
from fleetwarden.domain.registry.substrates import SubstrateParser
from fleetwarden.ports.configuration import Configuration, SourceText
from fleetwarden.ports.system import Clock

POLICY, FREEZE = "policy.yml", "FREEZE"
BESIDES = ("events.yml", "notify.yml", "playbooks.yml", "signals.yml", "sso.yml")  # loaded separately
SETTLE_S = 0.2  # debounce: how long a change must be stable
SETTLE_TRIES_MAX = 10
MISSING_GRACE_S = 60.0


class _Seen(msgspec.Struct, frozen=True):
    """One read of all files."""

    registry: Document
    override: Document
    policy: Document
    warnings: tuple[Problem, ...]
    missing_override: Problem | None = None  # also among the warnings
    env_files: tuple[str, ...] = ()  # fingerprints of those that changed since the registry was parsed

    @property
    def fingerprint(self) -> tuple[object, ...]:
        return self.fleet_fingerprint, self.policy.fingerprint

    @property
    def fleet_fingerprint(self) -> tuple[object, ...]:
        return self.registry.fingerprint, self.override.fingerprint, self.warnings, self.env_files


class ConfigurationFolder:
    """A `ConfigurationSource` over files, read on construction and by `refresh`.

    Explicit `override` and `policy` paths must exist; by default, the folder's `desired-state.yml` and `policy.yml` are
    read if present. `folder` is the base for relative process paths and defaults to the folder of `registry`.
    `freeze_folders` are checked for a FREEZE file. Nobody edits a `generated` registry, so its selectors cite labels.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        registry: Path,
        parsers: Mapping[str, SubstrateParser],
        override: Path | None = None,
        policy: Path | None = None,
        folder: Path | None = None,
        freeze_folders: Sequence[Path] = (),
        generated: bool = False,
    ) -> None:
        self._generated = generated
        self._clock = clock
        self._folder = (folder or registry.parent).absolute()
        self._registry = registry
        self._parsers = parsers
        self._override = override or self._folder / OVERRIDE
        self._policy = policy or self._folder / POLICY
        self._paths = [YamlPath(path) for path in (self._registry, self._override, self._policy)]
        self._env_files = EnvFiles(self._folder)
        self._override_chosen = override is not None
        self._policy_chosen = policy is not None
        self._freeze_folders = tuple(freeze_folders)
        self._folders_seen: set[Path] = set()
        self._lock = threading.Lock()
        self._good_policy: Policy | None = None  # read from a file, at any time of this process
        self._policy_text = SourceText(kind="policy", name=SHIPPED.source, body=SHIPPED_TEXT, digest=SHIPPED.digest)
        self._registry_texts: tuple[SourceText, ...] = ()
        self._earlier_texts: tuple[tuple[SourceText, ...], ...] = ()
        self._good_fleet: Fleet | None = None
        self._missing_since: float | None = None
        self._seen = self._read_files()
        fleet = self._read_fleet(self._seen)
        policy_in_force, problems = self._read_policy(self._seen.policy)
        self._current = Configuration(
            fleet=fleet,
            last_good_fleet=Fleet() if fleet.error else fleet,
            policy=policy_in_force,
            policy_problems=problems,
            loaded_at=clock.now(),
            freeze_file=self.freeze_file(),
            texts=(self._policy_text, *self._registry_texts),
        )

    def current(self) -> Configuration:
        """The newest snapshot."""
        return self._current

    def refresh(self) -> bool:
        """Read what changed; returns whether the snapshot did.  Takes a fraction of a second when something changed."""
        with self._lock:
            before = self._current
            seen = self._settled()
            if seen is not None:
                self._current = self._reread_changed_files(self._seen, seen, before)
                self._seen = msgspec.structs.replace(seen, env_files=())
            frozen_by = self.freeze_file()
            if frozen_by != self._current.freeze_file:
                self._current = msgspec.structs.replace(self._current, freeze_file=frozen_by)
            return self._current is not before

    def freeze_file(self) -> str:
        """Return the path of an existing FREEZE file, or "". An unreadable or vanished folder counts as frozen."""
        for folder in self._freeze_folders:
            path = folder / FREEZE
            try:
                os.lstat(path)  # a dangling symlink counts too
            except FileNotFoundError:
                if folder.is_dir():
                    self._folders_seen.add(folder)
                elif folder in self._folders_seen:
                    return f"{path} (the folder is gone)"
            except OSError as error:
                return f"{path} (cannot be checked: {error.strerror or error})"
            else:
                return str(path)
        return ""

    @property
    def has_policy_file(self) -> bool:
        return self._seen.policy.exists

    def fall_back_to(self, name: str, text: str) -> None:
        """Use a stored policy for as long as the file is invalid.  Raises Misconfigured."""
        stored = Document(self._policy, name, digest(text.encode()), text.encode())
        with self._lock:
            self._good_policy = read_policy(stored.tree(), text_digest=stored.fingerprint)
            self._policy_text = _source_text("policy", stored)
            policy, problems = self._read_policy(self._seen.policy)
            texts = (self._policy_text, *self._registry_texts)
            self._current = msgspec.structs.replace(self._current, policy=policy, policy_problems=problems, texts=texts)

    def resume_from(self, *versions: Sequence[str]) -> None:
        """Load the stored versions and then the files, so that an edit made while the plane was down is like a reload.

        Each version is a registry and, if there was one, its override layer. The oldest comes first.
        """

        def stored(path: Path, texts: Sequence[str]) -> Document:
            absent = Document(path, self._name(path))
            return Document(path, absent.name, digest(texts[0].encode()), texts[0].encode()) if texts else absent

        with self._lock:
            readings = [
                msgspec.structs.replace(
                    self._seen, registry=stored(self._registry, texts), override=stored(self._override, texts[1:])
                )
                for texts in versions
            ]
            if [each.fingerprint for each in readings] == [self._seen.fingerprint] and not self._current.fleet.error:
                return
            self._good_fleet = None
            for reading in readings:
                self._read_fleet(reading, stored=True)
            self._seen = readings[-1]
            self._seen = self._read_with_grace()
            self._current = self._snapshot(self._read_fleet(self._seen), self._seen, self._current)

    def _read_with_grace(self) -> _Seen:
        """Read the files, keeping the last content of a missing override file for a grace period."""
        seen, previous = self._read_files(), self._seen.override
        if seen.override.exists or not previous.exists or self._override_chosen:
            self._missing_since = None
            return seen
        if self._missing_since is None:
            self._missing_since = self._clock.monotonic()
        if self._clock.monotonic() - self._missing_since >= MISSING_GRACE_S:
            return seen
        warning = Problem(previous.name, 0, f"is missing: its last content applies for up to {MISSING_GRACE_S:g} s")
        return msgspec.structs.replace(
            seen, override=previous, warnings=(*seen.warnings, warning), missing_override=warning
        )

    def _read_files(self) -> _Seen:
        self._registry, self._override, self._policy = (path.find() for path in self._paths)
        env_files = [(file, read_document(file.path, file.name)) for file in self._env_files.documents.values()]
        return _Seen(
            registry=read_document(self._registry, self._name(self._registry)),
            override=read_document(self._override, self._name(self._override)),
            policy=read_document(self._policy, self._name(self._policy)),
            warnings=self._unread_files(),
            env_files=tuple(new.fingerprint for old, new in env_files if new != old),
        )

    def _settled(self) -> _Seen | None:
        """Return the changed files once they are stable, or None if nothing changed.

        A file that keeps changing is treated as unreadable.
        """
        before = last = self._read_with_grace()
        for _ in range(SETTLE_TRIES_MAX):
            if last.fingerprint == self._seen.fingerprint:
                return None
            self._clock.wait(threading.Event(), SETTLE_S)
            again = self._read_with_grace()
            if again.fingerprint == last.fingerprint:
                return again
            before, last = last, again
        return msgspec.structs.replace(
            last,
            registry=_if_still(before.registry, last.registry),
            override=_if_still(before.override, last.override),
            policy=_if_still(before.policy, last.policy),
        )

    def _reread_changed_files(self, old: _Seen, new: _Seen, before: Configuration) -> Configuration:
        fleet = before.fleet if old.fleet_fingerprint == new.fleet_fingerprint else self._read_fleet(new)
        if old.policy.fingerprint != new.policy.fingerprint:
            policy, problems = self._read_policy(new.policy)
            before = msgspec.structs.replace(before, policy=policy, policy_problems=problems)
        return self._snapshot(fleet, new, before)

    def _snapshot(self, fleet: Fleet, seen: _Seen, before: Configuration) -> Configuration:
        return msgspec.structs.replace(
            before,
            fleet=fleet,
            last_good_fleet=before.last_good_fleet if fleet.error else fleet,
            loaded_at=self._clock.now(),
            texts=(self._policy_text, *self._registry_texts),
            earlier_texts=self._earlier_texts,
            missing_override=seen.missing_override,
        )

    def _read_fleet(self, seen: _Seen, *, stored: bool = False) -> Fleet:
        """Build the fleet from the registry and its override file.

        If either file is invalid as a whole, return the last good fleet or an error state. A `stored` registry lacks
        the values of its env_files, so there an unreadable env_file rejects only its entry.
        """
        layered = seen.override.exists or self._override_chosen
        parts = [file.fingerprint for file in ((seen.registry, seen.override) if layered else (seen.registry,))]
        self._env_files = EnvFiles(self._folder)
        trees: list[Node] = []
        problems: list[Problem] = []
        for document in (seen.registry, seen.override) if layered else (seen.registry,):
            try:
                trees.append(self._env_files.inline(document.tree()))
            except Misconfigured as error:
                problems += error.problems
        parts += [file.fingerprint for file in self._env_files.documents.values()]
        text_digest = parts[0] if len(parts) == 1 else digest(parts)
        if problems:
            fleet = failed_fleet(problems, text_digest)
        else:
            layer = trees[1] if layered else None
            fleet = read_fleet(trees[0], layer, str(self._folder), text_digest, self._good_fleet, parsers=self._parsers)
            fleet = fleet if stored else self._env_files.checked(fleet)
        if self._generated:
            selectors = tuple(msgspec.structs.replace(each, file="labels", line=0) for each in fleet.selectors)
            fleet = msgspec.structs.replace(fleet, selectors=selectors)
        if fleet.error and (good := self._good_fleet) is not None:
            fleet = msgspec.structs.replace(good, outdated=True, problems=(*fleet.problems, *good.problems))
        elif not fleet.error:
            self._note_kept(fleet)
            self._good_fleet = fleet
            read = (seen.registry, seen.override) if layered else (seen.registry,)
            self._registry_texts = tuple(_source_text("registry", file) for file in read)
        return msgspec.structs.replace(fleet, warnings=(*fleet.warnings, *seen.warnings))

    def _note_kept(self, fleet: Fleet) -> None:
        """Remember the texts that a restart needs in order to find the last valid version of each invalid entry."""
        if not fleet.kept or self._good_fleet is None:
            self._earlier_texts = ()
        elif set(fleet.kept) - set(self._good_fleet.kept):
            self._earlier_texts += (self._registry_texts,)

    def _read_policy(self, document: Document) -> tuple[Policy, tuple[Problem, ...]]:
        """Return the active policy, and the file's problems if it was rejected."""
        if not document.exists and not self._policy_chosen and self._good_policy is None:
            return SHIPPED, ()
        in_force = self._good_policy or SHIPPED
        if not document.exists:
            fallback = "the policy last read from it" if self._good_policy else "the shipped default"
            return in_force, (Problem(document.name, 0, f"does not exist: {fallback} is in force"),)
        try:
            self._good_policy = read_policy(document.tree(), text_digest=document.fingerprint)
        except Misconfigured as error:
            return in_force, error.problems or (Problem(document.name, 0, error.message),)
        self._policy_text = _source_text("policy", document)
        return self._good_policy, ()

    def _unread_files(self) -> tuple[Problem, ...]:
        """Return a warning for each file in the folder that looks like configuration but is not read."""
        try:
            names = sorted(path.name for path in self._folder.iterdir())
        except OSError:
            return ()  # reading the files reports this
        known = (REGISTRY, OVERRIDE, POLICY)
        used = {path.name for path in (self._registry, self._override, self._policy) if path.parent == self._folder}
        found = []
        for name in names:
            if name in used or not name.endswith((".yml", ".yaml")):
                continue
            usual = name.rpartition(".")[0] + ".yml"
            if name != usual and usual in names and usual in (*known, *BESIDES):
                found.append(Problem(name, 0, f"is not read: {usual} takes precedence; remove one of them"))
            elif usual in BESIDES:
                continue
            elif name in known:
                found.append(Problem(name, 0, "is not read: the settings name another file"))
            elif close := get_close_matches(name, (*known, *BESIDES), n=1, cutoff=0.8):
                found.append(Problem(name, 0, f"is not read (did you mean {close[0]}?)"))
        return tuple(found)

    def _name(self, path: Path) -> str:
        """Return a file's name for findings: relative inside the folder, absolute elsewhere."""
        path = path.absolute()
        return str(path.relative_to(self._folder)) if path.is_relative_to(self._folder) else str(path)


def _source_text(kind: str, document: Document) -> SourceText:
    """Return the source text of a document that has been parsed, and is therefore valid UTF-8."""
    body = (document.data or b"").decode()
    return SourceText(kind=kind, name=document.name, body=body, digest=document.fingerprint)


def _if_still(before: Document, now: Document) -> Document:
    """Return `now`, marked unreadable if it differs from `before`."""
    if before.fingerprint == now.fingerprint:
        return now
    return now.failed(f"kept changing for {SETTLE_S} s: something keeps writing it")
