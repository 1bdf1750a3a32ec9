"""Response types for the history of a service's releases."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import Origin


class SettingChange(TypedDict):
    """A value is null where the release lacks the setting, and `***` stands for what may be a secret."""

    setting: str
    before: str | None
    after: str | None


class ReleaseEntry(TypedDict):
    """A release by any tool. `before` is the version of the previous release, and `problem` why this one failed.

    `changes` is the difference to the previous release, or null if the settings of either are not available.
    """

    at: Time
    version: str
    before: str | None
    origin: Origin
    tool: str | None
    action_id: str | None
    phase: Phase
    runs: bool
    problem: str | None
    changes: list[SettingChange] | None
