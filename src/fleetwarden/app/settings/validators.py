"""Validators for setting values. They raise ValueError with the expected form, and never echo a secret."""

import ipaddress
from typing import Protocol
lazy from importlib.metadata import PackageNotFoundError, version

from fleetwarden.domain.identifiers import host_problem, name_problem
from fleetwarden.domain.parsing.spellings import as_hours, as_list, as_time_of_day
from fleetwarden.domain.registry.labels import HEAL, SCALE, UPDATE
lazy from fleetwarden.app.plugins import discovery

ACTUATORS = ("dryrun", "process", "docker", "kubernetes")  # listed here so that settings import no provider
SPELLINGS = {"k8s": "kubernetes", "dry_run": "dryrun", "dry-run": "dryrun"}
WEAK_TOKEN_CHARACTERS = 16


class Hidden(Protocol):
    """A secret value that prints as asterisks."""

    def get_secret_value(self) -> str: ...


def actuators(value: object) -> object:
    """Parse the actuator setting: `process`, `dryrun`, or a comma list of substrates that may act."""
    if not isinstance(value, str):
        return value
    words = _names(value.lower()) or [value]
    words = [SPELLINGS[word] if word in SPELLINGS and word not in _plugged() else word for word in words]
    for word in words:
        if word not in ACTUATORS and word not in (plugged := _plugged()):
            raise ValueError(f"{word!r} is not a known actuator; known: {', '.join((*ACTUATORS, *plugged))}")
    if "dryrun" in words and len(set(words)) > 1:
        raise ValueError("dryrun cannot be combined with other actuators: remove it to let them act")
    return tuple(dict.fromkeys(words))


def _plugged() -> tuple[str, ...]:
    """Return the names of installed actuator and substrate plugins."""
    return (*discovery.installed(discovery.ACTUATORS), *discovery.installed(discovery.SUBSTRATES))


def _names(text: str) -> list[str]:
    """Split a list of names, which may be in brackets as in YAML."""
    return as_list(text[1:-1] if text.startswith("[") and text.endswith("]") else text)


def words(value: object) -> object:
    """Parse a list of names, which may be empty."""
    return tuple(dict.fromkeys(_names(value))) if isinstance(value, str) else value


def hours(value: str) -> str:
    """Normalise a range of hours. An invalid range is kept, and the policy generated from it reports it."""
    return as_hours(value) or value


def time_of_day(value: str) -> str:
    """Normalise a time of day to HH:MM."""
    written = as_time_of_day(value) if value else ""
    if written is None:
        raise ValueError("expected a time of day such as 08:00")
    return written


def duties(value: object) -> object:
    listed = words(lower(value))
    if isinstance(listed, tuple) and not set(listed) <= {HEAL, UPDATE}:
        raise ValueError(f"expected {HEAL}, {UPDATE} or both, with a comma")
    return listed


def automatic_duties(value: object) -> object:
    listed = words(lower(value))
    if isinstance(listed, tuple) and not set(listed) <= {HEAL, UPDATE, SCALE}:
        raise ValueError(f"expected {HEAL}, {UPDATE} or {SCALE}, or several with commas")
    return listed


def lower(value: object) -> object:
    return value.lower() if isinstance(value, str) else value


def store_url[Secret: Hidden](value: Secret) -> Secret:
    scheme, found, rest = value.get_secret_value().partition("://")
    if not found or scheme not in ("sqlite", "postgresql") or not rest.strip("/"):
        raise ValueError("neither sqlite:///PATH nor postgresql://USER@HOST/DATABASE, nor the path of a file")
    if scheme == "sqlite" and not rest.startswith("/"):
        raise ValueError("a file needs three slashes: sqlite:///PATH")
    if scheme == "sqlite" and rest.endswith(":memory:"):
        raise ValueError("an in-memory store would lose the ledger: name a file")
    return value


def web_url(value: str) -> str:
    if not value.startswith(("http://", "https://")) or any(character.isspace() for character in value):
        raise ValueError("expected a URL that begins with http:// or https://")
    return value


def otel_installed(value: str) -> str:
    try:
        version("opentelemetry-exporter-otlp-proto-http")
    except PackageNotFoundError:
        raise ValueError("traces need an extra: pip install 'fleetwarden[otel]'") from None
    return value


def fleet_name(value: str) -> str:
    if problem := name_problem(value):
        raise ValueError(problem)
    return value


def host(value: str) -> str:
    if problem := host_problem(value):
        raise ValueError(problem)
    return value


def networks(value: object) -> object:
    """Parse a comma list of addresses and networks, such as `10.0.0.2, 172.28.0.0/24`."""
    if not isinstance(value, str):
        return value
    words = _names(value)
    for word in words:
        try:
            network = ipaddress.ip_network(word, strict=False)
        except ValueError:
            raise ValueError(f"{word!r} is not an address or a network, such as 10.0.0.2 or 172.28.0.0/24") from None
        if network.prefixlen == 0:
            raise ValueError(f"{word} matches every address: name the proxy")
    return tuple(dict.fromkeys(words))


def long_enough(token: str) -> str:
    """Reject a token short enough to be guessed."""
    if len(token) < WEAK_TOKEN_CHARACTERS:
        raise ValueError(f"has fewer than {WEAK_TOKEN_CHARACTERS} characters: it can be guessed")
    return token
