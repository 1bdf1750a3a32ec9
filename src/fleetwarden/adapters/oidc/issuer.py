"""One issuer's discovery document and signing keys, and the verification of its tokens.

Keys are cached, so verification normally sends no request. An unknown key causes one rate-limited reload. Only
asymmetric algorithms are accepted, and only keys from the issuer's `jwks_uri`: a token's own `jwk` or `jku` is ignored.
"""

import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import jwt
import msgspec

from fleetwarden.adapters.oidc.transport import Transport
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.oidc import Claims, InvalidToken, ProviderUnavailable, url_problem
from fleetwarden.ports.system import Clock

RELOAD_S = 300  # a key that the issuer withdraws is trusted for this long
RELOAD_GAP_S = 10
STALE_MAX_S = 86_400  # while the issuer is unreachable
FIRST_LOAD_WAIT_S = 2.0
LEEWAY_S = 30
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
_REASONS: dict[type[Exception], str] = {
    jwt.ExpiredSignatureError: "it has expired",
    jwt.ImmatureSignatureError: "it is not valid yet; check the clocks",
    jwt.InvalidIssuerError: "wrong issuer",
    jwt.InvalidKeyError: "its signing key is too weak",
}


def claimed_issuer(token: str) -> str:
    """The unverified `iss` claim, only for selecting the keys. "" if the token is malformed."""
    with suppress(jwt.PyJWTError, ValueError, RecursionError):
        return str(jwt.decode(token, options={"verify_signature": False}).get("iss", ""))
    return ""


class Issuer:
    """Thread-safe. `problem` is the reason why the last load failed, or ""."""

    def __init__(self, clock: Clock, url: str, ca_file: str, jwks_file: str = "") -> None:
        self.url = url
        self.transport = Transport(ca_file)
        self.problem = ""
        self.auth_method = ""  # the way to send the client secret that it last accepted
        self.rejects_client = False  # at the last token request
        self._clock = clock
        self._jwks_file = jwks_file
        self._loading = threading.Lock()
        self._metadata: dict[str, Any] = {}
        self._keys: list[dict[str, Any]] = []
        self._loaded_at = self._missed_at = float("-inf")

    def maintain(self) -> None:
        """Reload the metadata and keys if that is due or the issuer was unreachable.

        Call this method in the background.
        """
        if self.problem or self.transport.failure or self._clock.monotonic() - self._loaded_at >= RELOAD_S:
            with self._loading:
                self._load_metadata_and_keys()

    def metadata(self) -> dict[str, Any]:
        """The discovery document. Raises Retryable."""
        if self._is_stale() and not self.problem and self._loading.acquire(timeout=FIRST_LOAD_WAIT_S):
            try:
                if self._is_stale() and not self.problem:
                    self._load_metadata_and_keys()
            finally:
                self._loading.release()
        if self._is_stale():
            raise ProviderUnavailable(self.problem or f"the identity provider {self.url} has not responded yet")
        return self._metadata

    def endpoint(self, name: str) -> str:
        """A URL from the discovery document. Raises Retryable."""
        return self._endpoint_in(self.metadata(), name)

    def unlisted_scopes(self, scopes: Iterable[str]) -> list[str]:
        """The scopes that the loaded discovery document omits, if it lists any. It sends no request."""
        listed = self._metadata.get("scopes_supported")
        return [scope for scope in scopes if scope not in listed] if isinstance(listed, list) else []

    def verify(self, token: str, audiences: list[str]) -> Claims:
        """Check signature, issuer, audience and lifetime, and return the claims. Raises InvalidToken or Retryable."""
        try:
            header = jwt.get_unverified_header(token)
        except jwt.PyJWTError, ValueError, RecursionError:
            raise InvalidToken("it is malformed") from None
        if header.get("alg") not in ALGORITHMS:
            raise InvalidToken("wrong algorithm; expected an RSA, ECDSA or EdDSA signature")
        self.metadata()
        claims = self._decode(token, header, audiences)
        if claims is None:
            self._reload_for_unknown_key()
            claims = self._decode(token, header, audiences)
        if claims is None:
            raise InvalidToken("its signature matches no key and algorithm of the issuer")
        return claims

    def _decode(self, token: str, header: dict[str, Any], audiences: list[str]) -> Claims | None:
        """Verify the token and return its claims, or None if no known key has signed it."""
        algorithm = header["alg"]
        for entry in self._keys:
            if entry.get("alg", algorithm) != algorithm or header.get("kid") not in (None, entry.get("kid")):
                continue
            try:
                key = jwt.PyJWK(entry, algorithm)
            except jwt.PyJWTError, ValueError, TypeError:  # a key of another type
                continue
            try:
                return jwt.decode(
                    token,
                    key,
                    algorithms=[algorithm],
                    audience=audiences,
                    issuer=self.url,
                    leeway=LEEWAY_S,
                    options={"require": ["iss", "sub", "aud", "exp", "iat"], "enforce_minimum_key_length": True},
                )
            except jwt.InvalidSignatureError:
                continue
            except jwt.InvalidAudienceError:
                sent = jwt.decode(token, options={"verify_signature": False}).get("aud")
                raise InvalidToken(f"wrong audience {str(sent)[:200]!r}") from None
            except jwt.MissingRequiredClaimError as error:
                raise InvalidToken(f"it lacks the claim {error.claim}") from None
            except (jwt.PyJWTError, ValueError, TypeError, RecursionError) as error:
                raise InvalidToken(_REASONS.get(type(error), "it is malformed")) from None
        return None

    def _reload_for_unknown_key(self) -> None:
        if self.problem or self.transport.failure:
            raise ProviderUnavailable(self.problem or self.transport.failure)
        if not self._loading.acquire(timeout=FIRST_LOAD_WAIT_S):
            raise ProviderUnavailable(f"the keys of {self.url} are being reloaded")
        try:
            if self._clock.monotonic() - self._missed_at >= RELOAD_GAP_S:
                self._missed_at = self._clock.monotonic()
                self._load_metadata_and_keys()
        finally:
            self._loading.release()
        if self.problem:
            raise ProviderUnavailable(self.problem)

    def _is_stale(self) -> bool:
        return self._clock.monotonic() - self._loaded_at > STALE_MAX_S

    def _load_metadata_and_keys(self) -> None:
        try:
            metadata, key_set = ({}, self._read_keys()) if self._jwks_file else self._discover()
            if not isinstance(keys := key_set.get("keys"), list):
                source = self._jwks_file or f"the jwks_uri of {self.url}"
                raise ProviderUnavailable(f"{source} lists no keys; tokens must be signed with an asymmetric key")
        except Retryable as error:
            self.problem = error.message
            return
        self._keys = [key for key in keys if isinstance(key, dict) and key.get("use", "sig") == "sig"]
        self._metadata, self._loaded_at, self.problem = metadata, self._clock.monotonic(), ""

    def _discover(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """The discovery document and the key set."""
        url = f"{self.url.rstrip('/')}/.well-known/openid-configuration"
        if not (metadata := self._get_json(url)):
            raise ProviderUnavailable(f"{url} is not a JSON discovery document: check the issuer")
        if (named := metadata.get("issuer")) != self.url:
            raise ProviderUnavailable(f"wrong issuer: discovery at {self.url} names {str(named)[:200]!r}")
        return metadata, self._get_json(self._endpoint_in(metadata, "jwks_uri"))

    def _read_keys(self) -> dict[str, Any]:
        try:
            return msgspec.json.decode(Path(self._jwks_file).read_text("utf-8-sig"), type=dict[str, Any])
        except (OSError, UnicodeError, msgspec.MsgspecError) as error:
            raise ProviderUnavailable(f"the jwks_file {self._jwks_file} is no JSON key set: {error}") from None

    def _get_json(self, url: str) -> dict[str, Any]:
        status, body = self.transport.request(url, probe=True)
        if status in (401, 403):
            raise ProviderUnavailable(f"{url} responded with status {status}: allow anonymous access, or set jwks_file")
        if status != 200:
            raise ProviderUnavailable(f"{url} responded with status {status}; expected 200")
        return body

    def _endpoint_in(self, metadata: dict[str, Any], name: str) -> str:
        url = metadata.get(name)
        if problem := url_problem(url, plain_loopback=self.url.startswith("http:")):
            raise ProviderUnavailable(f"invalid {name} in the discovery document of {self.url}: {problem}")
        return str(url)
