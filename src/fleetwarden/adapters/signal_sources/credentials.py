"""A source's secrets and certificates, from files that may be replaced at any time."""

import ssl
from pathlib import Path

import httpx2

from fleetwarden._secret_files import read_secret, read_token
from fleetwarden.adapters.tls import accept_older_ca, for_threads
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.signals.attestation import Rejection
from fleetwarden.domain.signals.sources import SourceSpec


def failure(source: str, error: BaseException) -> Retryable:
    """The error for a source that could not be queried."""
    detail = " ".join((str(error) or repr(error)).split())
    message = f"{source} cannot be queried: {type(error).__name__}: {detail}"[:300]
    if "CERTIFICATE_VERIFY_FAILED" in detail:  # clients wrap the ssl error
        return Retryable(message, code=Rejection.ATTESTATION.value)
    return Retryable(message)


class Credentials:
    """File names are relative to `folder`. An unusable secret raises Retryable, and a certificate OSError."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._folder = folder

    def path(self, name: str) -> str | None:
        return str(self._folder / name) if name else None

    def secret(self, name: str) -> str | None:
        """Read the secret in the named file, or return None if no file is named. Raises Retryable."""
        if not name:
            return None
        read = read_token if name == self._spec.bearer_file else read_secret
        try:
            return read(self._folder / name)
        except ValueError as error:
            raise Retryable(f"{self._spec.name} cannot be queried: {error}") from error

    def certificates_state(self) -> tuple[int, ...]:
        """Return the modification times of the certificate files, so that a caller can detect a change."""
        names = (self._spec.ca_file, self._spec.cert_file, self._spec.key_file)
        return tuple((self._folder / name).stat().st_mtime_ns for name in names if name)

    def tls(self) -> ssl.SSLContext:
        ca, cert = self.path(self._spec.ca_file), self.path(self._spec.cert_file)
        context = httpx2.create_ssl_context() if ca is None else accept_older_ca(ssl.create_default_context(cafile=ca))
        if cert is not None:
            context.load_cert_chain(cert, self.path(self._spec.key_file))
        return for_threads(context)
