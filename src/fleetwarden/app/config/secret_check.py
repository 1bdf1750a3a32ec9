"""Check the secret files that signals.yml and events.yml name, and find secrets that fleet.yml spells out."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple, Protocol, runtime_checkable

from fleetwarden._secret_files import read_key, read_secret, read_token
from fleetwarden.domain.events.parser import EventsDocument
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.signals.parser import SignalsDocument


class SecretFile(NamedTuple):
    """A secret file of a source, with the function that reads it.

    `name` is relative to the configuration folder, or "" if the source has no such file.
    """

    source: str
    name: str
    read: Callable[[Path], object]

    def problem(self, folder: Path) -> str:
        """Return why the file is unreadable or invalid, or ""."""
        try:
            self.read(folder / self.name)
        except ValueError as error:
            return f"source {self.source}: {error}"
        except OSError as error:
            return f"source {self.source}: {folder / self.name} cannot be read: {error.strerror}"
        return ""


def files_of_signals(document: SignalsDocument) -> Iterator[SecretFile]:
    for name, spec in document.sources.items():
        yield SecretFile(name, spec.bearer_file, read_token)
        yield SecretFile(name, spec.password_file, read_secret)
        yield from (SecretFile(name, file, Path.read_bytes) for file in (spec.ca_file, spec.cert_file, spec.key_file))
    for name, keys in document.keys.items():
        yield from (SecretFile(name, key.hmac_file, read_key) for key in keys)


def files_of_events(document: EventsDocument) -> Iterator[SecretFile]:
    for name, source in document.sources.items():
        yield from (SecretFile(name, file, read_key) for file in source.hmac_files)
        if (poll := source.poll) is not None:
            yield SecretFile(name, poll.bearer_file, read_token)
            yield SecretFile(name, poll.password_file, read_secret)
            yield from (SecretFile(name, file, Path.read_bytes) for file in poll.tls.values())


@runtime_checkable
class _MayHoldSecrets(Protocol):
    def keys_with_secrets(self) -> list[str]:
        """The keys of this substrate block that have a password in their values."""


def secrets_in_clear(fleet: Fleet) -> Iterator[str]:
    """Yield one warning for each service whose entry spells out a password."""
    for service in fleet.services.values():
        spec: object = service.spec
        if isinstance(spec, _MayHoldSecrets) and (where := " and ".join(spec.keys_with_secrets())):
            yield f"{service.source}: {service.name} has a secret in {where}, so the store and its backups contain it"
