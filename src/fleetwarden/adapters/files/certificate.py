"""A self-signed TLS certificate for the console, which lasts from one start to the next.

    python -m fleetwarden.adapters.files.certificate FILE NOW HOST...

A plane runs this as a program, so that it does not keep the cryptography library in memory.
"""

import ipaddress
import sys
from collections.abc import Collection
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from fleetwarden._fsync import atomic_write
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros

LIFETIME = timedelta(days=825)  # the longest that Apple's systems accept
RENEWED_BEFORE = timedelta(days=90)


def ensure_certificate(file: Path, hosts: Collection[str], now: Micros) -> str:
    """Keep a certificate for these hosts in `file`, with its key, and return its SHA-256 fingerprint."""
    at, names = datetime.fromtimestamp(now / SECOND, UTC), [_name(host) for host in dict.fromkeys(hosts)]
    with suppress(FileNotFoundError, ValueError, x509.ExtensionNotFound):
        kept = x509.load_pem_x509_certificate(file.read_bytes())
        covered = set(kept.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
        if covered.issuperset(names) and at < kept.not_valid_after_utc - RENEWED_BEFORE:
            return _fingerprint(kept)
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "fleetwarden")])
    begins = at - timedelta(days=1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(begins).not_valid_after(begins + LIFETIME)
    builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    builder = builder.add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
    certificate, pem = builder.sign(key, hashes.SHA256()), serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    try:
        with atomic_write(file) as output:
            output.write(certificate.public_bytes(pem) + private)
    except OSError as error:
        raise Misconfigured(f"{file} cannot be written: {error.strerror}") from error
    return _fingerprint(certificate)


def _name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host.encode("idna").decode())


def _fingerprint(certificate: x509.Certificate) -> str:
    return certificate.fingerprint(hashes.SHA256()).hex(":").upper()


if __name__ == "__main__":
    try:
        sys.stdout.write(ensure_certificate(Path(sys.argv[1]), sys.argv[3:], int(sys.argv[2])))
    except Misconfigured as error:
        sys.exit(str(error))
