import pytest

from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSubstrate

NAMES = [f"s{number}" for number in range(20)]
POLICY = """\
version: 1
rules:
  - {kind: "*_service", target: "*", tier: auto, blast_radius: {max_targets: 99, window_s: 60}}
"""


def test_the_pool_grows_with_the_queue_shrinks_after_it_and_records_each_revision(tmp_path):
    (tmp_path / "fleet.yml").write_text("version: 1\nservices:\n" + "".join(f"  - name: {name}\n" for name in NAMES))
    (tmp_path / "policy.yml").write_text(POLICY)
    settings = {
        "FLEET_DATA_DIR": str(tmp_path),
        "FLEET_RECONCILER": "1",
        "FLEET_RECONCILER_MAX_ACTIONS": "99",
        "FLEET_EXECUTOR_THREADS_MIN": "2",
    }
    fake = FakeSubstrate(clock := FakeClock())
    plane = Plane(load_settings(tmp_path, settings), actuators={"": fake}, observers=[fake], clock=clock)
    try:
        plane.tick("fleet_reconciler")
        assert plane.tick("action_executor") == 2
        assert plane.tick("agent_topology") == 8
        assert plane.tick("action_executor") == 8
        while plane.tick("action_executor"):
            pass
        sizes = []
        for _ in range(12):
            clock.advance(20)
            sizes.append(plane.tick("agent_topology"))
        assert sizes == [8, 8, 8, 4, 4, 4, 4, 2, 2, 2, 2, 2]
        assert all(fake.instances(name) == {0: True} for name in NAMES)
        entries = plane.store.read(lambda tx: tx.journal.list(Page(kind="agent_topology")))
        assert [entry.summary for entry in reversed(entries)] == [
            "revision 1: 2 → 8 workers for a queue depth of 18 or more",
            "revision 1: converged",
            "revision 2: 8 → 4 workers for a queue depth of 0",
            "revision 2: converged",
            "revision 3: 4 → 2 workers for a queue depth of 0",
            "revision 3: converged",
        ]
    finally:
        plane.stop()


def test_a_minimum_above_the_maximum_is_refused(tmp_path):
    with pytest.raises(Misconfigured) as caught:
        load_settings(tmp_path, {"FLEET_EXECUTOR_THREADS_MIN": "9"})
    assert "above FLEET_EXECUTOR_THREADS (8)" in str(caught.value.problems)
