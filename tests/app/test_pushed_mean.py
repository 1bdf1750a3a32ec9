"""Whether a pushed per-replica value describes one replica or all."""

import pytest

from tests.compatibility.behaviour import Run
from tests.compatibility.configurations import AUTOMATIC

pytestmark = pytest.mark.slow

SCALING = {"min": 1, "max": 8, "signal": "busy", "target": 50, "scale_up_step": 8, "scale_down_step": 8}
SIGNAL = {"source": "pushed", "kind": "queue", "unit": "items", "aggregation": "per_replica"}


@pytest.mark.parametrize(
    ("declared", "earlier", "sender", "share", "count"),
    [
        ({}, "", "collector-1", 2, 8),
        ({}, "", "collector", 0.1, 1),
        ({}, "proxy/1.0", "proxy/1.1", 2, 8),
        ({}, "", "web-2", 2, 4),
        ({}, "", "replica-0/1.0", 0.1, 4),
        ({}, "a", "b", 0.1, 4),
        ({"aggregated": False}, "", "collector", 2, 4),
        ({"aggregated": True}, "a", "web-2", 2, 8),
    ],
)
def test_the_only_sender_reports_the_mean_unless_it_names_a_replica(tmp_path, declared, earlier, sender, share, count):
    files = {
        "fleet": {"services": [{"name": "web", "process": {"command": ["sleep", "1"]}, "scaling": SCALING}]},
        "policy": AUTOMATIC,
        "signals": {"signals": {"busy": SIGNAL | declared}},
    }
    with Run(tmp_path / "fleet", {name: {"version": 1} | each for name, each in files.items()}).serving() as run:
        run.substrate("web").boot("web", 4)
        if earlier:
            run.push(earlier, 1)
            run.clock.advance(3600)
        run.step("load", 5, load={sender: share})
    assert run.facts["load/web/replicas"] == f"{count} of {count}"
    assert (("pushed_mean", "web") in run.corrected) == (not declared)
