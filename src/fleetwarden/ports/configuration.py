"""Port for loading the registry and the policy.

A source returns complete, validated snapshots. An unreadable file appears as an error in the snapshot, and the last
valid policy stays active.
"""

from typing import Protocol

import msgspec

from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.policy.document import Policy


class SourceText(msgspec.Struct, frozen=True, kw_only=True):
    """The exact text of an active configuration file. `kind` is policy or registry; `name` is as in findings."""

    kind: str
    name: str
    body: str
    digest: str  # of the bytes, `sha256:` and 64 hex digits


class Configuration(msgspec.Struct, frozen=True, kw_only=True):
    """A consistent snapshot. While `fleet.error` is set, `last_good_fleet` is displayed but never acted on."""

    fleet: Fleet
    last_good_fleet: Fleet
    policy: Policy  # the active policy
    policy_problems: tuple[Problem, ...] = ()  # errors in a newer file that was rejected
    missing_override: Problem | None = None  # the override file has disappeared, and still applies for a while
    loaded_at: Micros = 0
    freeze_file: str = ""  # path of a FREEZE file that exists now, or ""
    texts: tuple[SourceText, ...] = ()  # of the active policy and the last valid registry
    earlier_texts: tuple[tuple[SourceText, ...], ...] = ()  # the registries that `fleet.kept` is from, oldest first


class ConfigurationSource(Protocol):
    """Provides configuration snapshots. Thread-safe."""

    def current(self) -> Configuration:
        """Return the latest snapshot. Never raises; errors are reported in the snapshot."""

    def refresh(self) -> bool:
        """Reload files whose digest changed, and return whether the snapshot changed."""

    def freeze_file(self) -> str:
        """Return the path of a FREEZE file that exists now (not cached), or "".

        An unreadable folder counts as frozen.
        """
