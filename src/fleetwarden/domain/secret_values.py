"""Which values of a service's environment and secret files are secrets, and the forms in which it may print them.

A name cannot show that a value is harmless, so every value is a secret unless it is short or looks ordinary.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from urllib.parse import quote, quote_plus, unquote

__all__ = [
    "FILES_MAX",
    "FILE_BYTES_MAX",
    "SECRET_WORD",
    "file_variables",
    "files_named_in",
    "names_secret",
    "secret_values",
]

SECRET_WORD = (
    r"(?:password|passwd|passphrase|(?<=_)pass|pwd|secret|token|credentials?"  # noqa: S105 - a pattern for names
    r"|(?:api|access|private|secret|signing|encryption)[_-]?key)"
)
FILES_MAX, FILE_BYTES_MAX = 64, 64 * 1024
_NAMED_MIN, _UNNAMED_MIN = 6, 8  # characters; a shorter value would be found in harmless text
_PHRASE_MIN = 16  # from this length, words may be a passphrase
_SECRET_NAME = re.compile(rf"(?i)(?<![A-Za-z])(?:{SECRET_WORD}|authorization|cookie)(?![A-Za-z])")
_SECRET_ENDING = re.compile(r"(?i)(?:password|pass|secret|token|key|salt|pepper|_pin|_pw|webhook(?:_url)?)$")
_PLAIN_ENDING = re.compile(r"(?i)(?:name|host|user|env|environment|queue|bucket|region|version|_db|database|tz|opts)$")
_FILE_NAME = re.compile(r"(?i)_?FILE$|(?<=KEY)_PATH$|(?<=CREDENTIALS)$|^FILE__")
_LETTERS = r"(?:[A-Z]?[a-z]{1,15}|[A-Z]{1,15})"
_WORD = re.compile(rf"{_LETTERS}\d?|\d{{1,10}}[A-Za-z]{{0,2}}|")
_UNPRONOUNCEABLE = re.compile(r"(?i)[b-df-hj-np-tv-xz]{6}")
_SEPARATOR = re.compile(r"[-_./:,=?& ]")
_ADDRESS = re.compile(r"\.{0,2}/.*|--.*|[a-z][a-z0-9+:]*://.*|[a-z0-9_-]+(?:\.[a-z0-9_-]+)+(?::\d+)?")
_LOGIN = re.compile(r"(?:^|(?<=://))[^\s/:@]*:(?!//)(\S+)@")
_FIELD = re.compile(r"""(?<![\w.-])([\w.-]{1,128})["']? ?[=:] ?(?:"([^"]*)"|'([^']*)'|(?!//\w+[.:/@])([^\s;&,]+))""")
_PART = re.compile(r"[A-Za-z0-9_+-]{12,}")


def names_secret(name: str) -> bool:
    """Whether a field of that name holds a secret: `api_key`, `Token`, `db.password`, `adminPassword`."""
    spaced = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name[:256])
    return _SECRET_NAME.search(spaced) is not None


def secret_values(environment: Mapping[str, str]) -> list[str]:
    """The texts to mask, the longest first. A name may begin with `ORIGIN/`, to hold the variables of several."""
    found = {form for name, value in environment.items() for form in _forms(name.rpartition("/")[2], value)}
    return sorted(found, key=lambda text: (-len(text), text))


def files_named_in(environment: Mapping[str, str]) -> dict[str, str]:
    """The paths that variables such as `DB_PASSWORD_FILE` name, each with the name of its content."""
    named = [(path, _FILE_NAME.sub("", name)) for name, path in environment.items() if path and _FILE_NAME.search(name)]
    return dict(named[:FILES_MAX])


def file_variables(name: str, content: bytes) -> dict[str, str]:
    """A file's content as variables. It may be a log or a configuration, so of several lines only the values count."""
    lines = [] if len(content) > FILE_BYTES_MAX else content.decode("utf-8-sig", "replace").strip().splitlines()
    if len(lines) == 1 and (" " not in lines[0] or _is_secret_name(name)):
        return {name: lines[0]}
    variables: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, lines)):
        fields = dict(_fields(line))
        if " " not in line and (line.endswith("=") or not fields):
            fields[""] = line
        variables |= {f"{name}/{number}/{key}": value for key, value in fields.items()}
    return variables


@lru_cache(maxsize=4_096)
def _forms(name: str, value: str) -> frozenset[str]:
    forms = set()
    for secret in {secret for line in value.splitlines() for secret in _secrets(name, line.strip())}:
        raw, escaped = secret.encode(errors="replace"), json.dumps(secret)[1:-1]
        forms |= {secret, escaped, escaped.replace("/", "\\/"), repr(secret)[1:-1]}
        forms |= {quote(raw), quote(raw, safe=""), quote_plus(raw), base64.b64encode(raw).decode().rstrip("=")}
    return frozenset(form for form in forms if len(form) >= _NAMED_MIN)


def _secrets(name: str, value: str) -> Iterator[str]:
    """The value unless it is ordinary, and the parts that a program may take out of it."""
    passwords = [*_LOGIN.findall(value), *(part for key, part in _fields(value) if _is_secret_name(key))]
    yield from (form for password in passwords for form in (password, unquote(password)) if len(form) >= _NAMED_MIN)
    rest = _LOGIN.sub("", value) if "://" in value else value
    if len(value) >= _NAMED_MIN if _is_secret_name(name) else not _is_ordinary(name, rest):
        yield value
        yield from (part for _, part in _fields(value) if not _is_ordinary("", part))
        yield from (part for part in _PART.findall(value) if not _is_words(part))


def _fields(text: str) -> Iterator[tuple[str, str]]:
    return ((key, "".join(values)) for key, *values in _FIELD.findall(text))


def _is_secret_name(name: str) -> bool:
    return names_secret(name) or _SECRET_ENDING.search(name) is not None


def _is_ordinary(name: str, value: str) -> bool:
    if len(value) < _UNNAMED_MIN:
        return True
    return _is_words(value) and bool(
        len(value) < _PHRASE_MIN or _ADDRESS.fullmatch(value) or _PLAIN_ENDING.search(name)
    )


def _is_words(text: str) -> bool:
    return not _UNPRONOUNCEABLE.search(text) and all(map(_WORD.fullmatch, _SEPARATOR.split(text)))
