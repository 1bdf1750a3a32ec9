from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.sharding import CADENCE, covered_by, joint_fence, lease_name, lease_names, place, shard_of


def test_the_shard_of_a_name_is_fixed_and_names_spread_evenly():
    assert [shard_of(name, 12) for name in ("web", "db", "s1")] == [5, 0, 4]
    sizes = Counter(shard_of(f"s{number}", 12) for number in range(12_000)).values()
    assert 900 < min(sizes) <= max(sizes) < 1_100


def test_a_joint_fence_covers_exactly_its_shards():
    leases = [LeaseFence(cadence=CADENCE, shard=lease_name(number, 12), holder="a", token=3) for number in (10, 2)]
    fence = joint_fence(leases)
    assert (fence.shard, fence.token, lease_names(fence)) == ("02,10/12", 6, ["02/12", "10/12"])
    assert {shard_of(name, 12) for name in map(str, range(500)) if covered_by(fence)(name)} == {2, 10}
    assert covered_by(LeaseFence(cadence="fleet_reconciler", shard="0", holder="a", token=1))("web")


@given(
    st.dictionaries(st.integers(0, 15), st.sampled_from("abcde")),
    st.sets(st.sampled_from("abcde"), min_size=1),
    st.integers(1, 4),
)
def test_placement_covers_every_shard_at_once_and_balances_in_bounded_moves(owners, planes, limit):
    for _ in range(17):
        moves = place(owners, 16, planes, moves_max=limit)
        assert sum(owners.get(shard) in planes for shard in moves) <= limit
        owners = owners | moves
        assert len(owners) == 16
        assert set(owners.values()) <= planes
    load = Counter(owners.values())
    assert moves == {}
    assert max(load.values()) - min(load[plane] for plane in planes) <= 1
