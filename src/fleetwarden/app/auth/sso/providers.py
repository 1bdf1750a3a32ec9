"""The issuers that `sso.yml` names, and the encryption of what a sign-in leaves in cookies and in the store.

Encryption keys are derived from the client secret. Every plane therefore has them, and no backup does.
"""

import hmac
from base64 import urlsafe_b64encode
from contextlib import suppress

lazy from cryptography.fernet import Fernet, InvalidToken

from fleetwarden._secret_files import read_secret
from fleetwarden.app.auth.sso.config import SsoFile
from fleetwarden.app.settings import Settings
from fleetwarden.domain.oidc import JobSpec, ProviderSpec, SignInRefused
from fleetwarden.ports.system import Clock
lazy from fleetwarden.adapters.oidc.client import Client
lazy from fleetwarden.adapters.oidc.issuer import Issuer


class Providers:
    """Libraries are imported on first use, so that a plane without single sign-on does not load them."""

    def __init__(self, clock: Clock, settings: Settings, file: SsoFile) -> None:
        self.file = file
        self._clock = clock
        self._secret_file = settings.fleet_oidc_client_secret_file
        secret = settings.fleet_oidc_client_secret
        self._secret = "" if secret is None else secret.get_secret_value()
        self._issuers: dict[tuple[str, str, str], Issuer] = {}

    def refresh(self) -> None:
        """Reload the file and the client secret. An unreadable secret file keeps the last secret."""
        self.file.refresh()
        if self._secret_file is not None:
            with suppress(ValueError):
                self._secret = read_secret(self._secret_file)

    def issuer_of(self, spec: ProviderSpec | JobSpec) -> Issuer:
        key = (spec.issuer, spec.ca_file, spec.jwks_file if isinstance(spec, JobSpec) else "")
        return self._issuers.get(key) or self._issuers.setdefault(key, Issuer(self._clock, *key))

    def issuers(self) -> list[Issuer]:
        """Every configured issuer."""
        config = self.file.current()
        return list(dict.fromkeys(self.issuer_of(each) for each in (config.provider, *config.jobs) if each is not None))

    def spec(self) -> ProviderSpec:
        """Return the configured sign-in provider. Raises SignInRefused if no provider is configured."""
        if (spec := self.file.current().provider) is None:
            raise SignInRefused("single sign-on is not configured")
        return spec

    def client(self, spec: ProviderSpec) -> Client:
        return Client(self.issuer_of(spec), spec, self._secret)

    def encrypt(self, spec: ProviderSpec, purpose: str, plain: bytes) -> str:
        return self._cipher(spec, purpose).encrypt(plain).decode().rstrip("=")

    def decrypt(self, spec: ProviderSpec, purpose: str, encrypted: str) -> bytes | None:
        """Decrypt a value; None unless it was encrypted for this purpose, issuer, client and secret."""
        try:
            return self._cipher(spec, purpose).decrypt(encrypted + "=" * (-len(encrypted) % 4))
        except InvalidToken, ValueError:
            return None

    def _cipher(self, spec: ProviderSpec, purpose: str) -> Fernet:
        context = f"fleetwarden\n{purpose}\n{spec.issuer}\n{spec.client_id}"
        return Fernet(urlsafe_b64encode(hmac.digest(self._secret.encode(), context.encode(), "sha256")))
