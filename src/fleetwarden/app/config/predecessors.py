"""Carry over the variables of Watchtower and docker-autoheal.

One that restricts updates is honoured, or else makes every update require approval. Any other is named.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.registry.labels import HEAL, UPDATE, name_patterns

__all__ = ["CarriedOver"]

WINDOW_HOURS = 2  # from the time of a schedule
_SCHEDULE, _LABEL_ENABLE, _SCOPE, _EXCEPT = (
    f"WATCHTOWER_{name}" for name in ("SCHEDULE", "LABEL_ENABLE", "SCOPE", "DISABLE_CONTAINERS")
)
_HEAL_LABEL = "AUTOHEAL_CONTAINER_LABEL"
_NOTIFY_ONLY = ("WATCHTOWER_MONITOR_ONLY", "WATCHTOWER_NO_RESTART", "WATCHTOWER_NO_PULL")
_HONOURED = (_LABEL_ENABLE, _SCOPE, _EXCEPT, _HEAL_LABEL, *_NOTIFY_ONLY, "DOCKER_SOCKET")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_NAMED_SCHEDULES = {"@daily": "0 0 0 * * *", "@midnight": "0 0 0 * * *", "@weekly": "0 0 0 * * 0"}
_AT_A_TIME = re.compile(r"\d+ ([0-5]?\d) ([01]?\d|2[0-3]) [*?] \* ([*?]|[0-6](?:-[0-6])?(?:,[0-6](?:-[0-6])?)*)")
_ALL_DAY = re.compile(r"@hourly|@every .*|\S+ \S+ \*(/[1-6])? [*?] \*( [*?])?|")
_SHORT_TIMEOUT = re.compile(r"((\d|10)s?)?")  # at most the engine's default
_NOTIFY = "put its URL into FLEET_NOTIFY"
_SUBSTITUTES = {  # by the start of a name, the longest first
    "WATCHTOWER_NOTIFICATION": _NOTIFY,
    "WATCHTOWER_POLL_INTERVAL": "use FLEET_UPDATE_INTERVAL",
    "WATCHTOWER_SCHEDULE": "use FLEET_UPDATE_HOURS, such as 04:00-06:00",
    "WATCHTOWER_CLEANUP": "old images are always removed, except the rollback target",
    "WATCHTOWER_ROLLING_RESTART": "replicas are always replaced one by one",
    "WATCHTOWER_LIFECYCLE_HOOKS": "a pre-update label always runs",
    "WATCHTOWER_INCLUDE_": "a stopped container is never updated",
    "WATCHTOWER_REVIVE_STOPPED": "a stopped container is never updated",
    "WATCHTOWER_TIMEOUT": "use the container's stop_grace_period",
    "WATCHTOWER_HTTP_API": "use POST /api/fleet/updates/check",
    "WATCHTOWER_COOLDOWN_DELAY": "use the label fleetwarden.follow.min_age_s",
    "WATCHTOWER_RUN_ONCE": "use fleetwarden updates check",
    "WATCHTOWER_": "",
    "AUTOHEAL_INTERVAL": "the engine's events start a repair",
    "AUTOHEAL_START_PERIOD": "use the health check's start_period",
    "AUTOHEAL_DEFAULT_STOP_TIMEOUT": "use the container's stop_grace_period",
    "AUTOHEAL_": "",
    "POST_RESTART_SCRIPT": "use Compose's post_start",
    "WEBHOOK_URL": _NOTIFY,
    "APPRISE_URL": _NOTIFY,
    "DOCKER_SOCK": "use DOCKER_HOST",
    "REPO_USER": "mount the config.json of docker login",
}


class CarriedOver:
    """The plane's own variables, combined with those of its predecessors."""

    def __init__(self, settings: Settings, environment: Mapping[str, str]) -> None:
        self._settings = settings
        self._values = {name: text for name, value in environment.items() if (text := value.strip().strip("\"'"))}
        schedule = " ".join(self._values.get(_SCHEDULE, "").lower().split())
        self._schedule = "" if settings.fleet_update_hours else _NAMED_SCHEDULES.get(schedule, schedule)

    def _is_on(self, name: str) -> bool:
        """A mistyped value restricts too."""
        return self._values.get(name, "0").lower() not in ("0", "f", "false")

    @property
    def unlabelled(self) -> set[str]:
        """Watchtower's default of all containers is not assumed, since its arguments are unknown."""
        chosen = self._settings.fleet_update_only or self._values.get(_SCOPE, "none") != "none"
        updates = bool(chosen or _LABEL_ENABLE in self._values) and not self._is_on(_LABEL_ENABLE)
        own = set(self._settings.fleet_unlabelled)
        if UPDATE in own and self._is_on(_LABEL_ENABLE):
            raise Misconfigured(f"{_LABEL_ENABLE} contradicts update in FLEET_UNLABELLED", hint="remove one of them")
        return {*own, *[UPDATE] * updates, *[HEAL] * (self._values.get(_HEAL_LABEL) == "all")}

    @property
    def narrowing(self) -> dict[str, str]:
        """Keys of the selector. Raises Misconfigured."""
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
        numeric = re.sub("|".join(_DAYS), lambda day: str(_DAYS.index(day[0])), self._schedule)
        if (found := _AT_A_TIME.fullmatch(numeric)) is None:
            return {}
        minute, hour = int(found[1]), int(found[2])
        hours = f"{hour:02}:{minute:02}-{(hour + WINDOW_HOURS) % 24:02}:{minute:02}"
        if found[3] in "*?":
            return {"hours": hours}
        days = dict.fromkeys(day for part in found[3].split(",") for day in _DAYS[int(part[0]) : int(part[-1]) + 1])
        return {"hours": hours, "days": list(days)} if days else {}

    @property
    def guards(self) -> list[str]:
        """The variables that restrict updates in a way that is not honoured."""
        restricts = {
            _SCHEDULE: not (self.window or _ALL_DAY.fullmatch(self._schedule)),
            "WATCHTOWER_TIMEOUT": not _SHORT_TIMEOUT.fullmatch(self._values.get("WATCHTOWER_TIMEOUT", "")),
            "WATCHTOWER_HTTP_API_UPDATE": not self._is_on("WATCHTOWER_HTTP_API_PERIODIC_POLLS"),
            "WATCHTOWER_RUN_ONCE": True,
            "WATCHTOWER_COOLDOWN_DELAY": True,
        }
        return [name for name, applies in restricts.items() if applies and self._is_on(name)]

    def warnings(self) -> Iterator[str]:
        """They name no value, which may be a secret."""
        honoured, guards = {*_HONOURED, *[_SCHEDULE] * bool(self._schedule and self.window)}, self.guards
        by_substitute: dict[str, list[str]] = {}
        for name in sorted(self._values.keys() - honoured):
            substitute = next((text for start, text in _SUBSTITUTES.items() if name.startswith(start)), None)
            if name in guards:
                yield f"{name} is not honoured, so every update requires approval until it is removed: {substitute}"
            elif substitute is not None:
                by_substitute.setdefault(substitute, []).append(name)
        for substitute, names in by_substitute.items():
            yield f"{', '.join(names)} {'have' if names[1:] else 'has'} no effect: {substitute}".removesuffix(": ")
        had_watchtower = any(name.startswith("WATCHTOWER_") for name in self._values)
        if had_watchtower and _LABEL_ENABLE not in self._values and UPDATE not in self.unlabelled:
            yield (
                "unlike in Watchtower, only labelled containers are updated: add update to FLEET_UNLABELLED for all, "
                "or name them in FLEET_UPDATE_ONLY"
            )
