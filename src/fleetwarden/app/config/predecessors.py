"""Carry over the variables of Watchtower and docker-autoheal.

One that restricts updates is honoured, or else makes every update require approval. So does an unknown variable of
Watchtower, since it may restrict them. Any other is named.
"""

import re
from collections.abc import Iterator, Mapping

from fleetwarden.app.config import watchtower_schedule
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.spellings import as_boolean, as_list, as_seconds
from fleetwarden.domain.registry.labels import HEAL, UPDATE, name_patterns

_SCHEDULE, _LABEL_ENABLE, _SCOPE, _EXCEPT = (
    f"WATCHTOWER_{name}" for name in ("SCHEDULE", "LABEL_ENABLE", "SCOPE", "DISABLE_CONTAINERS")
)
_HEAL_LABEL = "AUTOHEAL_CONTAINER_LABEL"
_NOTIFY_ONLY = ("WATCHTOWER_MONITOR_ONLY", "WATCHTOWER_NO_RESTART", "WATCHTOWER_NO_PULL")
_HONOURED = (_LABEL_ENABLE, _SCOPE, _EXCEPT, _HEAL_LABEL, *_NOTIFY_ONLY, "DOCKER_SOCKET")
_API_UPDATE, _API_POLLS, _API_ENDPOINTS = (
    f"WATCHTOWER_HTTP_API_{name}" for name in ("UPDATE", "PERIODIC_POLLS", "ENDPOINTS")
)
_TIMEOUT, _RUN_ONCE, _COOLDOWN = (f"WATCHTOWER_{name}" for name in ("TIMEOUT", "RUN_ONCE", "COOLDOWN_DELAY"))
_ENGINE_TIMEOUT_S = 10
_NOTIFY = "put its URL into FLEET_NOTIFY"
_BY_NAME = "use WATCHTOWER_DISABLE_CONTAINERS or FLEET_UPDATE_ONLY"
_API = "use POST /api/fleet/updates/check"
_STOPPED = "a stopped container is never updated"
# By a pattern of its name: the substitute of a variable, or "".
_HARMLESS = {
    "WATCHTOWER_NOTIFICATIONS_LEVEL": "use FLEET_NOTIFY_LEVEL",
    "WATCHTOWER_NOTIFICATION.*": _NOTIFY,
    "WATCHTOWER_(LOG_.*|DEBUG|TRACE|PORCELAIN|NO_COLOR|NO_STARTUP_MESSAGE|WARN_ON_HEAD_FAILURE)": "",
    "WATCHTOWER_POLL_INTERVAL": "use FLEET_UPDATE_INTERVAL",
    "WATCHTOWER_CLEANUP": "old images are always removed, except the rollback target",
    "WATCHTOWER_ROLLING_RESTART": "replicas are always replaced one by one",
    "WATCHTOWER_LIFECYCLE_HOOKS": "a pre-update label always runs",
    "WATCHTOWER_(INCLUDE_STOPPED|INCLUDE_RESTARTING|REVIVE_STOPPED)": _STOPPED,
    "WATCHTOWER_HTTP_API_(TOKEN|HOST|PORT|METRICS|PERIODIC_POLLS)": _API,
    "WATCHTOWER_(REMOVE_VOLUMES|UPDATE_ON_START|LABEL_TAKE_PRECEDENCE)": "",
    "AUTOHEAL_INTERVAL": "the engine's events start a repair",
    "AUTOHEAL_START_PERIOD": "use the health check's start_period",
    "AUTOHEAL_DEFAULT_STOP_TIMEOUT": "use the container's stop_grace_period",
    "AUTOHEAL_.*": "",
    "POST_RESTART_SCRIPT": "use Compose's post_start",
    "WEBHOOK_URL|APPRISE_URL": _NOTIFY,
    "DOCKER_SOCK": "use DOCKER_HOST",
    "REPO_USER": "mount the config.json of docker login",
}
_RESTRICTING = {
    _SCHEDULE: "use FLEET_UPDATE_HOURS, such as 04:00-06:00",
    _TIMEOUT: "use the container's stop_grace_period",
    _API_UPDATE: _API,
    _API_ENDPOINTS: _API,
    _COOLDOWN: "use the label fleetwarden.follow.min_age_s",
    _RUN_ONCE: "use fleetwarden updates check",
    "WATCHTOWER_(SKIP_IMAGE_NAMES|(DISABLE|ENABLE)_CONTAINERS_BY_LABEL)": _BY_NAME,
    "WATCHTOWER_MONITOR_IMAGE_NAMES": "use the label fleetwarden.follow.notify_only=true",
}


def _lookup_by_pattern(name: str, table: Mapping[str, str]) -> str | None:
    """The entry of the first pattern that matches a variable's name."""
    return next((text for pattern, text in table.items() if re.fullmatch(pattern, name)), None)


class CarriedOver:
    """The plane's own variables, combined with those of its predecessors."""

    def __init__(self, settings: Settings, environment: Mapping[str, str]) -> None:
        self._settings = settings
        self._values = {name: text for name, value in environment.items() if (text := value.strip().strip("\"'"))}
        self._schedule = "" if settings.fleet_update_hours else self._values.get(_SCHEDULE, "")

    def _is_on(self, name: str) -> bool:
        """Whether a variable is set and not false. A mistyped value counts as on, so it still restricts."""
        return name in self._values and as_boolean(self._values[name]) is not False

    @property
    def unlabelled(self) -> set[str]:
        """The features (heal, update) that also apply to containers without a label.

        Watchtower's default of all containers is not assumed, since its arguments are unknown.
        """
        chosen = self._settings.fleet_update_only or self._values.get(_SCOPE, "none") != "none"
        updates = bool(chosen or _LABEL_ENABLE in self._values) and not self._is_on(_LABEL_ENABLE)
        own = set(self._settings.fleet_unlabelled)
        if UPDATE in own and self._is_on(_LABEL_ENABLE):
            raise Misconfigured(f"{_LABEL_ENABLE} contradicts update in FLEET_UNLABELLED", hint="remove one of them")
        return {*own, *[UPDATE] * updates, *[HEAL] * (self._values.get(_HEAL_LABEL) == "all")}

    @property
    def narrowing(self) -> dict[str, str]:
        """The selector keys that limit which containers are healed or updated. Raises Misconfigured."""
        only, excepted = self._settings.fleet_update_only, self._values.get(_EXCEPT, "")
        for name, value in (("FLEET_UPDATE_ONLY", only), (_EXCEPT, excepted)):
            try:
                name_patterns(value)
            except re.error as error:
                hint = "write names or regular expressions, with commas"
                raise Misconfigured(f"invalid {name}: {error}", hint=hint) from error
        label = self._values.get(_HEAL_LABEL, "")
        keys = {"heal_label": label * (label not in ("all", "autoheal")), "update_scope": self._values.get(_SCOPE, "")}
        keys |= {"update_only": only, "update_except": excepted}
        return {key: " ".join(value.split()) for key, value in keys.items() if value.strip()}

    @property
    def notify_only(self) -> bool:
        return any(map(self._is_on, _NOTIFY_ONLY))

    @property
    def window(self) -> dict[str, JsonValue]:
        """The maintenance window of updates, without its zone."""
        if self._settings.fleet_update_hours:
            return {"hours": self._settings.fleet_update_hours}
        return watchtower_schedule.window(self._schedule)

    @property
    def guards(self) -> list[str]:
        """The variables that may restrict updates in a way that is not honoured."""
        return [
            name for name in sorted(self._values) if name.startswith("WATCHTOWER_") and self._may_restrict_updates(name)
        ]

    def _may_restrict_updates(self, name: str) -> bool:
        if name in _HONOURED or _lookup_by_pattern(name, _HARMLESS) is not None:
            return False
        value = self._values[name]
        polls = as_boolean(self._values.get(_API_POLLS)) is True
        if name == _SCHEDULE:
            return not (self.window or watchtower_schedule.is_frequent(self._schedule))
        if name == _TIMEOUT:
            seconds = as_seconds(value)
            return seconds is None or seconds > _ENGINE_TIMEOUT_S
        if name == _API_UPDATE:
            return self._is_on(name) and not polls
        if name == _API_ENDPOINTS:
            return not polls and not {"update", "all"}.isdisjoint(as_list(value.lower()))
        if name == _RUN_ONCE:
            return self._is_on(name)
        if name == _COOLDOWN:
            return self._is_on(name) and as_seconds(value) != 0
        return True

    def guard_warnings(self) -> Iterator[str]:
        """One warning for each variable that makes updates require approval."""
        for name in sorted(self.guards):
            substitute = _lookup_by_pattern(name, _HARMLESS | _RESTRICTING)
            remedy = substitute or "fleetwarden does not know it, and it may restrict updates"
            yield f"{name} is not honoured, so every update requires approval until it is removed: {remedy}"

    def warnings(self) -> Iterator[str]:
        """Yield warnings about the carried-over variables. No warning quotes a value, which may be a secret."""
        yield from self.guard_warnings()
        honoured, guards = {*_HONOURED, *[_SCHEDULE] * bool(self._schedule and self.window)}, self.guards
        by_substitute: dict[str, list[str]] = {}
        for name in sorted(self._values.keys() - honoured):
            substitute = _lookup_by_pattern(name, _HARMLESS | _RESTRICTING)
            if name not in guards and substitute is not None:
                by_substitute.setdefault(substitute, []).append(name)
        for substitute, names in by_substitute.items():
            yield f"{', '.join(names)} {'have' if names[1:] else 'has'} no effect: {substitute}".removesuffix(": ")
        for name in (_LABEL_ENABLE, *_NOTIFY_ONLY):
            if name in self._values and as_boolean(self._values[name]) is None:
                yield f"{name} is neither true nor false, so it counts as true"
        had_watchtower = any(name.startswith("WATCHTOWER_") for name in self._values)
        if had_watchtower and _LABEL_ENABLE not in self._values and UPDATE not in self.unlabelled:
            yield (
                "unlike in Watchtower, only labelled containers are updated: add update to FLEET_UNLABELLED for all, "
                "or name them in FLEET_UPDATE_ONLY"
            )
