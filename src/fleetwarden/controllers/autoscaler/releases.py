"""The releases that hold the autoscaler back."""

from collections.abc import Mapping

from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.ports.stores import Tx


def releases_in_progress(tx: Tx) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """Describe the releases that limit scaling, in two mappings by service.

    The first has the actions that allow no scaling, and the second the releases that allow only growth.
    """
    exclusive: dict[str, str] = {}
    growing: dict[str, str] = {}
    for name, history in tx.releases.open().items():
        if release := history.watched or next((each for each in history.releases if each.undecided), None):
            version = f"version {release.revision.version}" if release.revision.version else "its release"
            watched = show_id("X", release.action_seq) if release.action_seq else version
            growing[name] = f"the watch of {watched} is still running"
    for record in tx.outbox.in_state(*OPEN_RECORDS):
        stepped = record.rollout is not None and record.state is OutboxState.RUNNING
        if record.request.kind in ROLLOUTS or (record.rollout is not None and record.rollout.release):
            found = growing if stepped else exclusive
            found[record.request.target] = f"{record.id} ({record.request.kind}) is in progress"
    return exclusive, growing
