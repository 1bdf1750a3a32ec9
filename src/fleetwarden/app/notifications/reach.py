"""Whether a page would reach anybody."""

from contextlib import suppress
from pathlib import Path

from fleetwarden.adapters.files.reloading import NOTIFY, NotifyFile
from fleetwarden.adapters.notifications.channel import destination
from fleetwarden.app.config.route_check import paged_targets
from fleetwarden.domain.errors import Misconfigured, StoreUnavailable
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.messages.parser import Target
from fleetwarden.ports.stores import Store


def why_nobody_is_paged(file: NotifyFile, store: Store, fleet: Fleet) -> str:
    """Return why no target can get a page, or "". A plane without any target is not meant to page."""
    if file.unreadable:
        return f"{NOTIFY} is invalid, and has no earlier valid content"
    document = file.current()
    if not document.targets:
        return ""
    paging = paged_targets(document, fleet)
    if not paging:
        return f"no route of {NOTIFY} matches a critical incident"
    if any(_works(document.targets[name], file, store) for name in sorted(paging)):
        return ""
    return f"every target for pages fails: {', '.join(sorted(paging))}"


def why_unusable(folder: Path, target: Target) -> str:
    """Return why nothing can be sent to a target's address, or ""."""
    try:
        if not target.plugin:
            destination(folder, target)
    except Misconfigured as error:
        return error.message
    return ""


def _works(target: Target, file: NotifyFile, store: Store) -> bool:
    """Whether its address can be used, and its oldest undelivered message has not failed."""
    if why_unusable(file.folder, target):
        return False
    with suppress(StoreUnavailable):  # which has an alert of its own
        return not any(each.error for each in store.read(lambda tx: tx.deliveries.open(target.name, limit=1)))
    return True
