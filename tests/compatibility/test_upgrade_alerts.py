"""0.5.0 leaves a pager's alerts open. Today's code resolves them under their keys, and opens none again."""

import json
import os
import subprocess
import sys

import pytest

from fleetwarden.domain.identifiers import SECOND
from tests.compatibility.releases import checkout
from tests.controllers.incidents.test_incidents import OnCall

pytestmark = pytest.mark.slow
# It runs in the release's source tree, and prints the time at which its plane stops and the keys that it has sent.
STORY = """
import json, pathlib, sys
from tests.app.test_incidents import OnCall

fleet = OnCall(pathlib.Path(sys.argv[1]))
fleet.policy(restart="approval_required")
sent = fleet.routes("[{severity: [critical, error], to: [oncall]}]")
fleet.write("playbooks.yml", "playbooks: 7")
fleet.start(web={})
fleet.substrate.crash("web", 0)
fleet.run(2, passes=("configuration_monitor",))
fleet.deliver(sent, 70)
fleet.stop()
print(json.dumps([fleet.clock.now(), [message.key for _, message in sent]]))
"""


@pytest.mark.deep
def test_the_alerts_of_an_incident_and_of_an_invalid_file_resolve_after_the_upgrade(tmp_path, tmp_path_factory):
    fleet, source = OnCall(tmp_path), checkout("661da4a9", tmp_path_factory, "tests")
    environment = {**os.environ, "PYTHONPATH": f"{source / 'src'}{os.pathsep}{source}"}
    output = subprocess.check_output([sys.executable, "-c", STORY, tmp_path], cwd=source, env=environment, text=True)
    stopped_at, keys = json.loads(output.splitlines()[-1])
    assert "configuration:playbooks.yml" in keys
    fleet.clock.advance((stopped_at - fleet.clock.now()) / SECOND)
    fleet.substrate.boot("web", 1)
    fleet.write("playbooks.yml", "version: 1\nplaybooks: []")
    fleet.restart()
    sent = []
    fleet.run(2, passes=("configuration_monitor",))
    fleet.deliver(sent, 70)
    fleet.stop()
    assert sorted((message.key, message.resolved) for _, message in sent) == sorted((key, True) for key in set(keys))
    assert len(sent) == 2
