"""Read a pod's warning events, which explain failures that leave no output, such as a volume that cannot be mounted."""

from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.kubernetes.api import Api, decode
from fleetwarden.adapters.substrates.kubernetes.objects import Fields, Pod
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.secrets.redaction import MASK, harmless_words, redact_output
from fleetwarden.domain.sentences import clipped

QUOTED_MAX = 5
CHARACTERS_MAX = 300
TIMEOUT_S = 2.0
# The kubelet writes these itself. Other messages may quote a command or its output.
_WITHOUT_OUTPUT = frozenset({"BackOff", "FailedAttachVolume", "FailedMount", "FailedScheduling"})


class Event(Fields):
    reason: str = ""
    message: str = ""
    last_timestamp: str | None = None
    event_time: str | None = None  # the scheduler sets only this one


class _Events(Fields):
    items: list[Event] | None = None


def warnings_of(api: Api, pod: Pod) -> list[Event]:
    """Return the pod's latest warning events, oldest first.

    Returns [] on a failure, because an older role may not list Events.
    """
    path = f"/api/v1/namespaces/{pod.metadata.namespace}/events"
    params = {"fieldSelector": f"type=Warning,involvedObject.uid={pod.metadata.uid}"}
    try:
        events = decode(api.request("GET", path, params=params, timeout=TIMEOUT_S).content, _Events).items or []
    except FleetError:
        return []
    return sorted(events, key=lambda each: each.last_timestamp or each.event_time or "")[-QUOTED_MAX:]


def quoted(events: Sequence[Event], variables: Mapping[str, str] | None) -> tuple[str, ...]:
    """One masked line for each event. `variables` are the pod's, or None if its secrets cannot be read."""
    return tuple(dict.fromkeys(f"{each.reason}: {_masked_message(each, variables)}" for each in events))


def _masked_message(event: Event, variables: Mapping[str, str] | None) -> str:
    message = next(redact_output([" ".join(event.message.split())], variables or {}))
    if event.reason in _WITHOUT_OUTPUT:
        return clipped(message, CHARACTERS_MAX)
    subject, has_detail, _ = message.partition(": ")
    if variables is None and has_detail:
        message = f"{subject}: {MASK}"
    return clipped(harmless_words([message])[0], CHARACTERS_MAX)
