"""What a service's next update would leave without a copy, before that update begins. Pure."""

from collections.abc import Mapping

from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.protection.record import Cause, Protection, place, server_name
from fleetwarden.domain.releases.history import History


def expected(seen: ObservedService, history: History, services: Mapping[str, Service]) -> Protection | None:
    """Return the record of the service's next update, or None if its substrate keeps none.

    That is what its configuration shows now, with what its last update has found out.
    """
    if (record := seen.protection) is None:
        return None
    last = next((each for each in history.releases if each.is_deploy and each.protection is not None), None)
    if last is not None and last.protection is not None:
        record = record.after(last.protection, was_cancelled=last.phase is Phase.CANCELLED)
    not_live = (
        each for each in record.companions if each.name in services and services[each.name].mode is not Mode.LIVE
    )
    return record.with_places(place(server_name(each.service), Cause.OFF_LIMITS) for each in not_live if each.is_server)


def undecided_restore(history: History) -> str:
    """Say which snapshot has the data from before the last deploy, if that deploy went wrong and nobody has decided."""
    tried = (each for each in history.releases if each.phase is not Phase.CANCELLED or each.awaits_restore)
    last = next((each for each in tried if each.is_deploy or each.is_rollback), None)
    if last is None or not last.awaits_restore:
        return ""
    restore = f"fleetwarden snapshots restore {history.service} {last.snapshot}"
    return f"its last update may have damaged its data, which has not been restored (to do that first, run {restore})"
