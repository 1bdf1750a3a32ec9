"""Sanitises webhook values into bounded, single-line text without secrets.

Documented types are not trusted. Non-text values are dropped or rendered as JSON, and no value causes an exception.
"""

import hashlib
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final, TypeGuard

import msgspec

from fleetwarden.domain.events.classification import CLASS_LABEL
from fleetwarden.domain.events.matching import DEFAULT_LABELS
from fleetwarden.domain.events.workloads import WORKLOAD_LABELS
from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.secrets.redaction import MASK, redact
from fleetwarden.domain.secrets.values import names_secret
from fleetwarden.domain.wall_time import from_wall

FINGERPRINT_MAX: Final = 128
LABELS_MAX: Final = 64
NAME_MAX: Final = 128
VALUE_MAX: Final = 1024
LINE_MAX: Final = 500
DEPTH_MAX: Final = 32
SUBJECTS: Final = (
    "service",
    "service_name",
    "app",
    "application",
    "container_name",
    "container",
    "deployment",
    "statefulset",
    "job",
    "monitor",
    "instance",
    "host",
    "hostname",
    "node",
    "alertname",
)
FIRST_KEPT: Final = frozenset(
    {*SUBJECTS, *DEFAULT_LABELS, *WORKLOAD_LABELS, CLASS_LABEL, "severity", "priority", "level"}
)
SHORT: Final = 128
_KNOWN_MAX = 8192
_NO_SECRET: set[str] = set()  # cache of short texts that need no redaction, since labels repeat
_NAMES: dict[str, bool] = {}
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")  # terminal colour codes in quoted log lines
_ZERO_YEAR = 2
_LATEST: Final[Micros] = 10**17  # the year 5138; later times are treated as invalid


def clean(value: Any, longest: int = VALUE_MAX) -> str:
    """Convert a value to text without secrets or control characters, truncated to `longest` plus a marker."""
    if value is None:
        return ""
    text: str = value if isinstance(value, str) else json_text(without_secrets(value))
    if text in _NO_SECRET:
        return text
    kept = redact(_COLOUR.sub("", text)[: longest + 1].replace("\r", " ").replace("\n", " "))
    if len(kept) > longest:
        kept = kept[:longest] + "…"
    if kept == text and len(text) <= SHORT:
        if len(_NO_SECRET) >= _KNOWN_MAX:
            _NO_SECRET.clear()
        _NO_SECRET.add(text)
    return kept


def json_text(value: Any) -> str:
    """A value as JSON, with a blank after separators, as people write it."""
    return msgspec.json.format(msgspec.json.encode(value), indent=0).decode()


def one_line(value: Any) -> str:
    """Return the first non-blank line."""
    if not isinstance(value, str):
        return ""
    for line in value.splitlines():
        if line.strip():
            return clean(line.strip(), LINE_MAX)
    return ""


def first_text(*values: Any) -> str:
    """Return the first non-blank string, sanitised."""
    for value in values:
        if isinstance(value, str) and value.strip():
            return clean(value.strip())
        if isinstance(value, int | float) and not isinstance(value, bool):
            return clean(value)
    return ""


def labels_of(given: Any) -> dict[str, str]:
    """Sanitise a mapping into labels, masking the values of secret-like names."""
    if not is_mapping(given):
        return {}
    found: dict[str, str] = {}
    pairs = list(given.items())
    if len(pairs) > LABELS_MAX:  # prefer labels that give the service and severity
        pairs.sort(key=lambda pair: pair[0] not in FIRST_KEPT)
    for name, value in pairs:
        if len(found) >= LABELS_MAX:
            break
        key = name if name in _NO_SECRET else clean(name, NAME_MAX)
        if not key or value is None:
            continue
        named = _NAMES.get(key)
        if (_is_secret_name(key) if named is None else named) and value not in ("", False):
            found[key] = MASK
        else:
            found[key] = value if type(value) is str and value in _NO_SECRET else clean(value)
    return found


def names_alert(given: Any, labels: Mapping[str, str]) -> Any:
    """Return the labels to fingerprint: the full redacted originals if `labels` was truncated."""
    if not is_mapping(given):
        return labels
    cut = len(given) > LABELS_MAX or any(isinstance(item, str) and len(item) > VALUE_MAX for item in given.values())
    return (without_secrets(given), labels) if cut else labels


def is_mapping(value: Any) -> TypeGuard[Mapping[str, Any]]:
    """Whether the value is a mapping. Checks for dict first, since the ABC check is slow."""
    return type(value) is dict or isinstance(value, Mapping)


def _is_secret_name(name: str) -> bool:
    known = _NAMES.get(name)
    if known is None:
        if len(_NAMES) >= _KNOWN_MAX:
            _NAMES.clear()
        known = _NAMES[name] = names_secret(name)
    return known


def without_secrets(value: Any, depth: int = 0) -> Any:
    """A whole JSON value with every field that is named like a secret masked."""
    if depth > DEPTH_MAX:
        return "…"
    if isinstance(value, Mapping):
        return {
            str(key): MASK if _is_secret_name(str(key)) and item not in (None, "") else without_secrets(item, depth + 1)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [without_secrets(item, depth + 1) for item in value]
    return value


def fingerprint(given: Any, *parts: Any) -> str:
    """Return the sender's fingerprint or, if that is missing or unusable, a hash of the parts."""
    if isinstance(given, str) and 0 < len(given) <= FINGERPRINT_MAX and given.isascii() and given.isprintable():
        return given
    inputs = parts if not isinstance(given, str) or not given else (*parts, given)
    return hashlib.sha256(msgspec.json.encode(inputs, order="sorted")).hexdigest()[:32]


def reported_time(value: Any) -> Micros | None:
    """Parse RFC 3339 (UTC if it has no zone), or seconds or milliseconds since the epoch.

    Returns None for invalid and out-of-range times, and for year 1, which is Go's zero time.
    """
    if isinstance(value, bool) or value is None:
        return None
    if isinstance(value, int | float):
        if not 0 < value < _LATEST / 1000:
            return None
        return from_wall(int(value * 1000) if value >= 1e11 else int(value * 1_000_000))
    if not isinstance(value, str) or len(value) > 64:
        return None
    try:
        when = datetime.fromisoformat(value.strip())
        when = when if when.tzinfo is not None else when.replace(tzinfo=UTC)
        at = instant(when)
    except ValueError, OverflowError:
        return None
    return from_wall(at) if when.year > _ZERO_YEAR and 0 < at < _LATEST else None
