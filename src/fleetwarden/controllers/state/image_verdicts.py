"""The verdicts on an image across services: where its digest has passed a watch, and where it has failed one."""

from collections.abc import Iterable

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import abbreviated, digest_in
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.policy.rules import VerifiedOn
from fleetwarden.domain.watches.watch import Quarantine
from fleetwarden.ports.stores import Tx


def quarantined_digests(tx: Tx) -> dict[str, Quarantine]:
    """The oldest active quarantine of each digest."""
    return {digest: row for row in reversed(tx.quarantines.active()) if (digest := digest_in(row.version))}


def shared_quarantine(tx: Tx, version: str) -> str:
    """Why a service that follows a registry may not take this image, or ""."""
    row = quarantined_digests(tx).get(digest) if (digest := digest_in(version)) else None
    if row is None:
        return ""
    clear = command_of(Verb.CLEAR_QUARANTINE, row.service)
    return f"{abbreviated(version)} failed on {row.service} ({row.id}): to deploy it, clear that with `{clear}`"


def unverified(tx: Tx, required: VerifiedOn, service: Service, version: str, fleet: Iterable[Service]) -> str:
    """Return why a deploy of this version does not meet the `verified_on` requirement, or "".

    A tag may move, so it proves nothing.
    """
    name = digest_in(version) or ("" if service.capabilities.adopts else version)
    if not name:
        return f"{version} names no digest, so it cannot be shown to have passed on {required}: deploy IMAGE:TAG@DIGEST"
    others = [each.name for each in fleet if each.name != service.name and required.matches(each.name, each.group)]
    by_tag = {each.service for each in tx.updates.all().values() if name in each.verified}
    if by_tag.intersection(others) or any(each.has_passed({name}) for each in tx.releases.these(others).values()):
        return ""
    absent = "" if others else ", which matches no other service"
    return f"{abbreviated(version)} has not passed its watch on {required}{absent}"
