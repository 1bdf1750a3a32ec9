"""Shards of the service space: membership, lease names, joint fences and placement.

A service belongs to shard `crc32(name) % count`. Shard 3 of 16 is owned by the holder of the lease
(`service_replica`, `03/16`). A pass covers all shards of its plane under one joint fence, such as `03,07/16`, whose
token is the sum of theirs. Tokens only grow, so the sum is unchanged exactly if each of them is.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import lru_cache
from typing import Final
from zlib import crc32

from fleetwarden.domain.actions import LeaseFence

CADENCE: Final = "service_replica"
SHARDS_MAX: Final = 64


def shard_of(service: str, count: int) -> int:
    """The shard of a service. All planes and releases must agree on it."""
    return crc32(service.encode()) % count


def lease_name(number: int, count: int) -> str:
    """Return the `shard` value of a shard's lease. These names sort by number, which is the lock order."""
    return f"{number:02d}/{count}"


def joint_fence(fences: Sequence[LeaseFence]) -> LeaseFence:
    """Combine one holder's shard leases into a fence that is valid while all of them are."""
    numbers = ",".join(sorted(fence.shard.partition("/")[0] for fence in fences))
    return LeaseFence(
        cadence=CADENCE,
        shard=f"{numbers}/{fences[0].shard.partition('/')[2]}",
        holder=fences[0].holder,
        token=sum(fence.token for fence in fences),
    )


def lease_names(fence: LeaseFence) -> list[str]:
    """The leases that a fence stands for."""
    if fence.cadence != CADENCE:
        return [fence.shard]
    numbers, _, count = fence.shard.partition("/")
    return [f"{number}/{count}" for number in numbers.split(",")]


def covered_by(fence: LeaseFence | None) -> Callable[[str], bool]:
    """A predicate for the services that a pass under this fence may decide on: all, unless it is a joint fence."""
    if fence is None or fence.cadence != CADENCE:
        return _any_service
    return _in_shards(fence.shard)


def _any_service(_: str) -> bool:
    return True


@lru_cache(maxsize=16)
def _in_shards(joint: str) -> Callable[[str], bool]:
    numbers, _, total = joint.partition("/")
    owned, count = frozenset(map(int, numbers.split(","))), int(total)
    return lambda service: shard_of(service, count) in owned


def place(owners: Mapping[int, str], count: int, planes: Collection[str], *, moves_max: int) -> dict[int, str]:
    """Return the new owner of each shard that should move.

    Every shard without an owner among `planes` goes to the plane with the fewest. Then at most `moves_max` shards are
    rebalanced, until no two planes differ by more than one.
    """
    if not planes:
        return {}
    placed = {shard: owner for shard, owner in owners.items() if owner in planes}
    load = Counter(dict.fromkeys(sorted(planes), 0))
    load.update(placed.values())
    for shard in range(count):
        if shard not in placed:
            placed[shard] = min(load, key=load.__getitem__)
            load[placed[shard]] += 1
    for _ in range(moves_max):
        emptiest, fullest = min(load, key=load.__getitem__), max(load, key=load.__getitem__)
        if load[fullest] - load[emptiest] <= 1:
            break
        placed[max(shard for shard, owner in placed.items() if owner == fullest)] = emptiest
        load.update({fullest: -1, emptiest: 1})
    return {shard: owner for shard, owner in sorted(placed.items()) if owners.get(shard) != owner}
