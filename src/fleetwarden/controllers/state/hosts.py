"""Keep the profiles and engines of the hosts that share a store."""

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.hosts import PAGE_AFTER, Engine, HostProfile, origin_for
from fleetwarden.ports.stores import Tx

_PROFILE, _ENGINES = "host_profile:", "host_engines"


def profile_of(tx: Tx, host: str) -> HostProfile | None:
    """Return a host's profile, or None if it has published none."""
    stored = tx.facts.get(_PROFILE + host)
    return msgspec.convert(stored, HostProfile) if stored else None


def profiles_of_present(tx: Tx) -> dict[str, HostProfile]:
    """Return the profile of each host that has lately sent a heartbeat. A host that is restarting still counts."""
    present = (row.host for row in tx.hosts.all() if tx.now() - (row.looked_at or 0) < PAGE_AFTER)
    profiles = {host: profile_of(tx, host) for host in present}
    return {host: profile for host, profile in profiles.items() if profile is not None}


def publish_profile(tx: Tx, host: str, profile: HostProfile) -> None:
    """Store a host's profile if it has changed."""
    known = profile_of(tx, host)
    profile = replace(profile, since=known.since if known and known.settings == profile.settings else tx.now())
    if profile != known:
        tx.facts.put(_PROFILE + host, msgspec.to_builtins(profile))


def claim_origin(tx: Tx, host: str, engine: Engine) -> str:
    """Record a host's engine, and return the origin under which the catalog lists its workloads."""
    tx.lock_admission(exclusive=True)
    known = msgspec.convert(tx.facts.get(_ENGINES) or {}, dict[str, Engine])
    origin = origin_for(host, engine, known)
    tx.facts.put(_ENGINES, msgspec.to_builtins(known | {host: replace(engine, origin=origin)}))
    return origin
