"""List the open concerns. Needs only a store."""

from fleetwarden.app.responses import concerns as responses
from fleetwarden.domain.concerns import Concern, Topic, opening
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.ports.stores import Tx
from fleetwarden.wording.speaker import entry_of, sentence_of

_SHOWN_FROM_THEIR_RECORDS = frozenset(
    {Topic.CONFIGURATION, Topic.DRIFT, Topic.LOST_DATA, Topic.RESTORE, Topic.STALLED_ROLLOUT, Topic.UNKNOWN_OUTCOME}
)


def open_concerns(tx: Tx, service: str | None = None) -> list[responses.Concern]:
    """Return the warnings that people have been given and that still hold, oldest first.

    An update that is merely available is no warning.
    """
    return [
        _concern_view(each)
        for each in tx.concerns.open()
        if each.announced and each.severity != "info" and service in (None, each.subject)
    ]


def further_concerns(tx: Tx, service: str | None = None) -> list[responses.Concern]:
    """Return the open concerns for which `status` and `explain` have no line of their own."""
    return [each for each in open_concerns(tx, service) if each["topic"] not in _SHOWN_FROM_THEIR_RECORDS]


def _concern_view(concern: Concern) -> responses.Concern:
    return {
        "key": concern.key,
        "topic": concern.topic,
        "kind": concern.rule.kind.value,
        "service": concern.subject or None,
        "since": rfc3339(concern.since),
        "severity": concern.severity,
        "code": concern.reason.code,
        "text": sentence_of(opening(concern)),
        "step": None if concern.verb is None else {"verb": concern.verb, "command": concern.command},
        "link": concern.link or None,
        "help": entry_of(concern.reason).help or None,
    }
