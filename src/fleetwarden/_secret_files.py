"""The one reader of files that hold a secret. Its errors name the file, and never quote it."""

from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path

SECRET_BYTES_MAX = 16_384  # a CI job's OIDC token can have several kilobytes


def read_secret(file: Path) -> str:
    """Read a secret from a file that contains one line of text.

    Raises ValueError if the file is unreadable, empty, too long, not UTF-8, or more than one printable line.
    """
    try:
        secret = read_key(file).decode().strip()
    except UnicodeDecodeError:
        raise _not_utf_8(file) from None
    if len(secret.splitlines()) > 1:
        raise ValueError(f"{file} has more than one line")
    if not secret.isprintable():
        raise ValueError(f"{file} contains a control character: save it as one line of UTF-8 text")
    return secret


def read_token(file: Path) -> str:
    """Read a secret that is sent unchanged in an HTTP header, and must therefore be ASCII.

    The transport would refuse any other secret, and show it in its error.
    """
    if not (token := read_secret(file)).isascii():
        raise ValueError(f"{file} is not one line of printable ASCII")
    return token


def read_key(file: Path) -> bytes:
    """Read a signing key, which may be binary, and strip its byte order mark and surrounding space.

    Raises ValueError.
    """
    try:
        with file.open("rb") as opened:
            content = opened.read(SECRET_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"{file} cannot be read: {error.strerror}") from error
    if len(content) > SECRET_BYTES_MAX:
        raise ValueError(f"{file} is longer than {SECRET_BYTES_MAX} bytes, which is too long for a secret")
    if content.startswith((BOM_UTF16_LE, BOM_UTF16_BE)) and b"\0" in content:
        raise _not_utf_8(file)
    if not (key := content.removeprefix(BOM_UTF8).strip()):
        raise ValueError(f"{file} is empty")
    return key


def _not_utf_8(file: Path) -> ValueError:
    return ValueError(f"{file} is not UTF-8 text: save it as UTF-8")
