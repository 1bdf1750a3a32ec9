"""The settings that an image gives its containers, as digests, since its variables may be secrets.  No I/O.

The engine merges them into a container's configuration, and may drop the image's record while that container runs.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from fleetwarden.domain.identifiers import digest

SCALARS = ("User", "WorkingDir", "StopSignal", "Shell")
NO_ENTRYPOINT = [""]  # an inspection shows this as null, which in a request selects the image's entrypoint
_MAPPINGS = ("Labels", "Volumes", "ExposedPorts", "Healthcheck")


class Defaults(msgspec.Struct, frozen=True):
    settings: frozenset[str] = frozenset()
    env: tuple[str, ...] = ()  # in the image's order

    def has(self, key: str, value: object) -> bool:
        return _digest(key, None if value == NO_ENTRYPOINT else value or None) in self.settings

    def has_item(self, key: str, name: str, value: object) -> bool:
        return _digest(key, name, value) in self.settings

    def variables_among(self, env: list[str]) -> list[str]:
        """Return the entries of `env` that equal one of the image's variables, in the image's order."""
        entries = {_digest(entry): entry for entry in env}
        return [entries[each] for each in self.env if each in entries]


def config_of(image: Mapping[str, Any] | None) -> Mapping[str, Any] | None:
    """Return the configuration in an image's inspection, or None if the inspection does not show it.

    If the containerd image store has skipped a layer's blob, it returns empty fields for the configuration and the OS.
    """
    return (image.get("Config") or {}) if image and image.get("Os") else None


def defaults_of(config: Mapping[str, Any]) -> Defaults:
    values = {key: config.get(key) for key in (*SCALARS, "Entrypoint", "Cmd")}
    settings = [_digest(key, None if value == NO_ENTRYPOINT else value or None) for key, value in values.items()]
    settings += [_digest(key, *item) for key in _MAPPINGS for item in (config.get(key) or {}).items()]
    return Defaults(frozenset(settings), tuple(map(_digest, config.get("Env") or ())))


def _digest(*parts: object) -> str:
    return digest(parts)[-12:]
