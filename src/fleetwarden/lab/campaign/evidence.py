"""The evidence file of a campaign: its results and their circumstances, signed with Ed25519."""

import hashlib
import json
import os
import platform
from pathlib import Path
from typing import Any

import msgspec
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

import fleetwarden
from fleetwarden.app.storage.data_dir import system_clock
from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.domain.identifiers import canonical_json, rfc3339
from fleetwarden.lab.campaign.runner import Campaign

FORMAT = 1
SCOPE = (
    "The substrate, the signals and the clock are simulated, and the registry is generated in memory. "
    "The controllers, the policy gate, the SQLite store and the ledger are real. This is no evidence of production use."
)


class Evidence(msgspec.Struct, frozen=True, kw_only=True):
    """The signed statement. `level` is FAILED or LAB-PROVEN, since a simulation of any size certifies nothing."""

    format: int
    substrate: str
    scope: str
    level: str
    finished_at: str
    version: str
    source_digest: str
    python: str
    machine: str
    campaign: Campaign


def describe(campaign: Campaign) -> Evidence:
    """Add the circumstances to the results of a campaign that has just run."""
    package, source = Path(fleetwarden.__file__).parent, hashlib.sha256()
    for file in sorted(package.rglob("*.py")):
        source.update(f"{file.relative_to(package)}\0".encode() + hashlib.sha256(file.read_bytes()).digest())
    return Evidence(
        format=FORMAT,
        substrate="simulated",
        scope=SCOPE,
        level="LAB-PROVEN" if campaign.audit.passed else "FAILED",
        finished_at=rfc3339(system_clock().now()),
        version=fleetwarden.__version__,
        source_digest=f"sha256:{source.hexdigest()}",
        python=platform.python_version(),
        machine=f"{platform.machine()}, {os.cpu_count()} cores",
        campaign=campaign,
    )


def sign(evidence: Evidence, key: Ed25519PrivateKey) -> dict[str, Any]:
    """Build the file's content. The signature covers the canonical JSON of `evidence`."""
    statement = msgspec.to_builtins(evidence)
    signature = key.sign(canonical_json(statement))
    return {
        "evidence": statement,
        "public_key": key.public_key().public_bytes_raw().hex(),
        "signature": signature.hex(),
    }


def verify(file: Path, expected: Ed25519PublicKey | None) -> tuple[Evidence, str]:
    """Return a file's evidence and its signer's key. Raises Misconfigured if unreadable, Refused if forged."""
    try:
        content = json.loads(_read(file), object_pairs_hook=_unique)
        signer = Ed25519PublicKey.from_public_bytes(bytes.fromhex(content["public_key"]))
        signer.verify(bytes.fromhex(content["signature"]), canonical_json(content["evidence"]))
        if unsigned := content.keys() - {"evidence", "public_key", "signature"}:
            raise Refused(f"{file} was changed after it was signed: {min(unsigned)[:80]!r} was added")
        if (number := content["evidence"]["format"]) != FORMAT:
            raise ValueError(f"its format is {number}, and this version reads {FORMAT}")
        evidence = msgspec.convert(content["evidence"], Evidence)
    except InvalidSignature:
        raise Refused(f"{file} was changed after it was signed") from None
    except (KeyError, TypeError, ValueError, msgspec.ValidationError) as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        raise Misconfigured(f"{file} is not an evidence file: {reason}", hint="`campaign` writes one") from error
    if expected is not None and signer != expected:
        raise Refused(f"{file} was signed with another key: {content['public_key']}")
    return evidence, content["public_key"]


def private_key(file: Path | None) -> Ed25519PrivateKey:
    """Load a PEM key, or generate one for a single use. Raises Misconfigured."""
    try:
        key = Ed25519PrivateKey.generate() if file is None else serialization.load_pem_private_key(_read(file), None)
    except TypeError, ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, Ed25519PrivateKey):
        hint = "create one with: openssl genpkey -algorithm ed25519 -out FILE"
        raise Misconfigured(f"{file} is not an unencrypted Ed25519 private key in PEM format", hint=hint)
    return key


def public_key(given: str) -> Ed25519PublicKey:
    """Read a key given as 64 hex digits or as the name of a PEM file. Raises Misconfigured."""
    try:
        if os.path.isfile(given):  # noqa: PTH113 - unlike Path, it does not raise for a name that is too long
            key = serialization.load_pem_public_key(_read(Path(given)))
        else:
            key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(given))
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, Ed25519PublicKey):
        raise Misconfigured(f"invalid public key: {given[:80]!r}; expected 64 hex digits or an Ed25519 PEM file")
    return key


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Reject a repeated key: the signature covers only its last value, and a reader may see the first."""
    if len(found := dict(pairs)) < len(pairs):
        raise InvalidSignature
    return found


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise Misconfigured(f"{file} cannot be read: {error.strerror}") from error
