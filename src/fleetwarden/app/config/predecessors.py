"""Name the variables of Watchtower and docker-autoheal that are still set, with what takes their place."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

__all__ = ["leftover_variables"]

_NOTIFY = "put its URL into FLEET_NOTIFY"
_SUBSTITUTES = {  # by the start of a name, the longest first
    "WATCHTOWER_NOTIFICATION": _NOTIFY,
    "WATCHTOWER_POLL_INTERVAL": "use FLEET_UPDATE_INTERVAL",
    "WATCHTOWER_SCHEDULE": "use FLEET_UPDATE_HOURS, such as 04:00-06:00",
    "WATCHTOWER_MONITOR_ONLY": "leave update out of FLEET_AUTO, and each one asks",
    "WATCHTOWER_LABEL_ENABLE": "a label is required unless FLEET_UNLABELLED has update",
    "WATCHTOWER_DISABLE_CONTAINERS": "label those containers fleetwarden.follow=off",
    "WATCHTOWER_SCOPE": "all scopes are managed; to select one, write files",
    "WATCHTOWER_CLEANUP": "old images are always removed, except the rollback target",
    "WATCHTOWER_ROLLING_RESTART": "replicas are always replaced one by one",
    "WATCHTOWER_LIFECYCLE_HOOKS": "a pre-update label always runs",
    "WATCHTOWER_INCLUDE_": "a stopped container is never updated",
    "WATCHTOWER_REVIVE_STOPPED": "a stopped container is never updated",
    "WATCHTOWER_TIMEOUT": "use the container's stop_grace_period",
    "WATCHTOWER_HTTP_API": "use POST /api/fleet/updates/check",
    "WATCHTOWER_": "",
    "AUTOHEAL_CONTAINER_LABEL": "autoheal=true is required unless FLEET_UNLABELLED has heal",
    "AUTOHEAL_INTERVAL": "the engine's events start a repair",
    "AUTOHEAL_START_PERIOD": "use the health check's start_period",
    "AUTOHEAL_DEFAULT_STOP_TIMEOUT": "use the container's stop_grace_period",
    "AUTOHEAL_": "",
    "WEBHOOK_URL": _NOTIFY,
    "APPRISE_URL": _NOTIFY,
    "DOCKER_SOCK": "use DOCKER_HOST",
    "REPO_USER": "mount the config.json of docker login",
}


def leftover_variables(environment: Mapping[str, str]) -> Iterator[str]:
    by_substitute: dict[str, list[str]] = {}
    for name in sorted(environment):
        matching = (text for start, text in _SUBSTITUTES.items() if name.startswith(start) and name != "DOCKER_SOCKET")
        if (substitute := next(matching, None)) is not None:
            by_substitute.setdefault(substitute, []).append(name)
    for substitute, names in by_substitute.items():
        yield f"{', '.join(names)} {'have' if names[1:] else 'has'} no effect: {substitute}".removesuffix(": ")
