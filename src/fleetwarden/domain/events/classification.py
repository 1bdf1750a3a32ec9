"""Classifies monitoring systems' free text into severity, phase and event class.

Classification is conservative: an unknown severity gets the sender type's default, an unknown state is a note, and only
an explicit down alert is an outage. Resource pressure takes precedence over down, and never causes a restart.
"""

import re
from collections.abc import Callable, Mapping
from functools import lru_cache, wraps
from itertools import pairwise
from typing import Final

from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity

CLASS_LABEL: Final = "fleetwarden_class"
_SOURCES: Final = {"uptimekuma": "uptime-kuma", "kuma": "uptime-kuma"}

_SEVERITIES: Final = {
    **dict.fromkeys(
        ("critical", "crit", "emergency", "emerg", "fatal", "page", "disaster", "urgent"), Severity.CRITICAL
    ),
    **dict.fromkeys(("error", "err", "major", "high"), Severity.ERROR),
    **dict.fromkeys(("warning", "warn", "minor", "medium", "moderate"), Severity.WARNING),
    **dict.fromkeys(
        ("info", "information", "informational", "notice", "debug", "none", "ok", "okay", "resolved", "low"),
        Severity.INFO,
    ),
}
_RANKS: Final = (Severity.CRITICAL, Severity.CRITICAL, Severity.ERROR, Severity.WARNING, Severity.INFO, Severity.INFO)
_RANK = re.compile(r"(?:p|sev|severity|prio|priority)[ _-]?([0-5])")  # P1, sev-2: 0 and 1 are the worst
_FIRING: Final = frozenset(
    {
        "firing",
        "alerting",
        "alert",
        "down",
        "triggered",
        "trigger",
        "problem",
        "failed",
        "failing",
        "failure",
        "critical",
        "open",
        "opened",
        "active",
        "error",
        "unhealthy",
        "offline",
        "unreachable",
    }
)
_RESOLVED: Final = frozenset(
    {
        "resolved",
        "resolve",
        "ok",
        "okay",
        "up",
        "recovered",
        "recovery",
        "closed",
        "healthy",
        "normal",
        "online",
        "cleared",
    }
)
_SPLIT = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|[^A-Za-z0-9]+")
_TEXT_MAX = 512  # characters examined per text
_KNOWN_MAX = 2048  # cache entries per classifier
_KNOWN_LENGTH = 256  # maximum total length of a cached input
_PRESSURE: Final = frozenset(
    {
        "disk",
        "memory",
        "mem",
        "oom",
        "oomkilled",
        "oomkill",
        "swap",
        "cpu",
        "filesystem",
        "fs",
        "inode",
        "inodes",
        "pressure",
        "load",
        "heap",
        "storage",
        "quota",
        "throttling",
        "throttled",
        "saturation",
        "saturated",
    }
)
_NAMES_TOO: Final = frozenset({"load", "heap", "storage", "quota"})  # also common in service names
_MEASURED: Final = frozenset(
    {
        *("high", "low", "full", "usage", "used", "utilization", "utilisation", "average", "avg", "percent", "free"),
        *("left", "space", "limit", "exceeded", "exhausted", "above", "over", "out", "pressure", "cpu", "filling"),
    }
)
_FLAPPING: Final = frozenset(
    {"flap", "flapping", "flaps", "crashloop", "crashlooping", "crashloopbackoff", "restarting"}
)
_DOWN: Final = frozenset(
    {
        "down",
        "unreachable",
        "unavailable",
        "offline",
        "died",
        "outage",
        "unhealthy",
        "crashed",
        "exited",
        "absent",
        "disappeared",
        "stopped",
    }
)
_WORKLOADS: Final = ("target", "targets", "job", "instance", "service", "worker", "container", "pod", "node", "host")
_PHRASAL: Final = frozenset({"scale", "scaled", "scaling", "slow", "slowed", "slowing", "cool", "count"})  # + "down"
_DOWN_PAIRS: Final = (
    *((noun, state) for noun in _WORKLOADS for state in ("dead", "missing")),
    ("is", "dead"),
    ("probe", "failure"),
    ("probe", "failed"),
    ("healthcheck", "failed"),
    ("health", "failed"),
    ("not", "running"),
    ("not", "responding"),
    ("not", "ready"),
    ("not", "available"),
    ("connection", "refused"),
)
_FLAPPING_PAIRS: Final = (("crash", "loop"), ("crash", "looping"), ("restart", "loop"), ("frequent", "restarts"))
_NO_DATA = re.compile(r"\bno[ _-]?data\b|datasource(?:no[ _-]?data|[ _-]?error)|\bdata ?source error\b", re.IGNORECASE)
_NOTICE = re.compile(
    r"\b(?:certificates?|certs?|ssl|tls|domain)\b.{0,120}\b(?:expir\w*|valid|renew\w*)\b"
    r"|\b(?:expir\w*|renew\w*)\b.{0,120}\b(?:certificates?|certs?|ssl|tls|domain)\b"
    r"|(?:certificate|cert|ssl|tls)s?[ _-]?(?:\w{0,20}[ _-]?)?expir",
    re.IGNORECASE,
)
_TEST = re.compile(r"^\W*test(?:[ _-]?(?:alert|notification|message|event))?\W*$|\bnotification test\b", re.IGNORECASE)
_ALWAYS = frozenset({"watchdog", "deadmansswitch", "deadmanssnitch", "deadmanswitch", "infoinhibitor"})


def _cached_classifier[A](judge: Callable[..., A]) -> Callable[..., A]:
    """Cache a classifier, since alert names repeat and classification is expensive."""
    known = lru_cache(maxsize=_KNOWN_MAX)(judge)

    @wraps(judge)
    def asked(*texts: str) -> A:
        return known(*texts) if sum(map(len, texts)) <= _KNOWN_LENGTH else judge(*texts)

    return asked


def severity_of(word: object, default: Severity) -> Severity:
    """Map a sender's severity, ignoring case and whitespace. Unknown values give `default`."""
    if not isinstance(word, str):
        return default
    normalised = word.strip().lower()
    if (known := _SEVERITIES.get(normalised)) is not None:
        return known
    ranked = _RANK.fullmatch(normalised)
    return default if ranked is None else _RANKS[int(ranked[1])]


def source_of(name: str) -> str:
    """Normalise a source name: `Uptime_Kuma` becomes `uptime-kuma`."""
    written = name.strip().lower().replace("_", "-")
    return _SOURCES.get(written, written)


def phase_of(status: str) -> Phase:
    """Map a sender's status to firing, resolved or note."""
    word = status.strip().lower()
    if word in _FIRING:
        return Phase.FIRING
    return Phase.RESOLVED if word in _RESOLVED else Phase.NOTE


@_cached_classifier
def is_no_data(*texts: str) -> bool:
    """Whether this is a no-data alert, which is not an outage."""
    return any(_NO_DATA.search(text[:_TEXT_MAX]) for text in texts)


def is_notice(*texts: str) -> bool:
    """Whether this is a certificate or domain expiry warning, which is not an outage."""
    return any(_NOTICE.search(text[:_TEXT_MAX]) for text in texts if _may_mention_expiry(text[:_TEXT_MAX].lower()))


def _may_mention_expiry(low: str) -> bool:
    """Cheap prefilter for the expiry pattern."""
    return "expir" in low or "renew" in low or "valid" in low


@_cached_classifier
def is_test(*texts: str) -> bool:
    """Whether it is the message that a sender's test button sends."""
    return any(_TEST.search(text[:_TEXT_MAX]) for text in texts)


@_cached_classifier
def class_of(name: str, *sentences: str) -> EventClass:
    """Classify an alert by its name, falling back to its descriptions.

    Precedence is pressure, flapping, down. Always-firing alerts and certificate warnings have no class.
    """
    if name.lower() in _ALWAYS or is_notice(name, *sentences):
        return EventClass.NONE
    for text in (name, " ".join(sentences)):
        found = _class_of_words([word.lower() for word in _SPLIT.split(text[:_TEXT_MAX]) if word])
        if found is not EventClass.NONE:
            return found
    return EventClass.NONE


def pressed(name: str, *sentences: str) -> bool:
    """Whether a check named after its target is about resource pressure.

    Words that also occur in names (`load-balancer`, `storage-api`) count only at the end (`web load`) or next to a
    measure (`high load on web`).
    """
    if class_of(name, *sentences) is not EventClass.PRESSURE:
        return False
    for text in (name, " ".join(sentences)):
        words = [word.lower() for word in _SPLIT.split(text[:_TEXT_MAX]) if word]
        if _names_pressure(words):
            return True
    return False


def _class_of_words(words: list[str]) -> EventClass:
    words = [word for before, word in pairwise(["", *words]) if word != "down" or before not in _PHRASAL]
    pairs = set(pairwise(words))
    down = not _DOWN.isdisjoint(words) or not pairs.isdisjoint(_DOWN_PAIRS)
    if _names_pressure(words) if down else not _PRESSURE.isdisjoint(words):
        return EventClass.PRESSURE
    if not _FLAPPING.isdisjoint(words) or not pairs.isdisjoint(_FLAPPING_PAIRS):
        return EventClass.FLAPPING
    return EventClass.DOWN if down else EventClass.NONE


def _names_pressure(words: list[str]) -> bool:
    resources = _PRESSURE.intersection(words)
    return bool(resources - _NAMES_TOO or (resources and (words[-1] in resources or not _MEASURED.isdisjoint(words))))


def stated_class(labels: Mapping[str, str]) -> EventClass | None:
    """Return the event class that the labels state, or None without that label.

    An unknown value gives `EventClass.NONE`, so that a typo causes no restart.
    """
    if (stated := labels.get(CLASS_LABEL)) is None:
        return None
    return next((known for known in EventClass if known == stated.strip().lower()), EventClass.NONE)


def is_advisory(event: FleetEvent) -> bool:
    """Whether the sender marked it as a warning or as information, which is no evidence of an outage."""
    mild, labels = (Severity.WARNING, Severity.INFO), event.labels
    stated = labels.get("severity") or labels.get("priority") or labels.get("level")
    return event.severity in mild and severity_of(stated, Severity.ERROR) in mild
