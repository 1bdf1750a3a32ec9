"""Secrets in files, as from secret managers and containers. Every secret setting NAME can be given as NAME_FILE."""

from pathlib import Path

FILE_SUFFIX = "_FILE"
SECRET_BYTES_MAX = 16_384  # a CI job's OIDC token can have several kilobytes


def read_secret(file: Path) -> str:
    """The one line in the file.  Raises ValueError: unreadable, empty, too long, or more than one line."""
    try:
        with file.open("rb") as opened:
            content = opened.read(SECRET_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"{file} cannot be read: {error.strerror}") from error
    if len(content) > SECRET_BYTES_MAX:
        raise ValueError(f"{file} is longer than {SECRET_BYTES_MAX} bytes, which is too long for a secret")
    try:
        secret = content.decode("utf-8").strip()
    except UnicodeDecodeError:
        raise ValueError(f"{file} is not UTF-8 text") from None
    if not secret:
        raise ValueError(f"{file} is empty")
    if len(secret.splitlines()) > 1:
        raise ValueError(f"{file} has more than one line")
    return secret
