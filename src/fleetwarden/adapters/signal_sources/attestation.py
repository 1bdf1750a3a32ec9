"""HMAC-SHA-256 and Ed25519 authenticators for pushed samples.

A source can have several keys, selected by id, for rotation. Key files are re-read when they change, and an unreadable
one verifies nothing. Keys and signatures never appear in messages.
"""

import base64
import binascii
import hashlib
import hmac
from collections.abc import Callable
from pathlib import Path

lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from fleetwarden._secret_files import read_key
from fleetwarden.domain.signals.attestation import SentSample, signed_bytes
from fleetwarden.domain.signals.parser import AttestationKey, SignalsDocument


class OpaqueReferenceAuthenticator:
    """Accepts any non-empty reference. For test fixtures only, never for pushed or remote samples."""

    fixture = True

    def problem(self, sample: SentSample) -> str | None:
        return None if sample.attestation is None or sample.attestation.signature else "an empty reference"


class KeyedAuthenticator:
    """Verifies signatures with the keys in `signals.yml`. `folder` is the base for key files.

    Once any source has keys, all must sign, so that unauthenticated samples cannot mix with authenticated ones.
    """

    fixture = False

    def __init__(self, document: Callable[[], SignalsDocument], folder: Path) -> None:
        self._document = document
        self._folder = folder

    def problem(self, sample: SentSample) -> str | None:
        """Return the reason why the sample fails authentication, or None if it passes."""
        declared = self._document().keys
        if sample.attestation is None:
            return "it is not signed, and signals.yml has keys" if declared else None
        keys = declared.get(sample.source, ())
        key = next((candidate for candidate in keys if candidate.id == sample.attestation.key_id), None)
        if key is None:
            return f"no key {sample.attestation.key_id!r} of {sample.source} is known"
        try:
            good = self._is_valid_signature(key, signed_bytes(sample), sample.attestation.signature)
        except (OSError, ValueError, binascii.Error) as error:
            return f"key {key.id} of {sample.source} cannot be used: {type(error).__name__}"
        return None if good else f"the signature does not match key {key.id} of {sample.source}"

    def _is_valid_signature(self, key: AttestationKey, message: bytes, signature: str) -> bool:
        if key.hmac_file:
            wanted = hmac.new(read_key(self._folder / key.hmac_file), message, hashlib.sha256).hexdigest()
            return hmac.compare_digest(wanted.encode(), signature.lower().encode())
        public = Ed25519PublicKey.from_public_bytes(base64.b64decode(key.ed25519, validate=True))
        try:
            public.verify(base64.b64decode(signature, validate=True), message)
        except InvalidSignature:
            return False
        return True
