"""A crash's own words are quoted, although Docker restarts the container at once and its next run prints more."""

import pytest

from fleetwarden.adapters.substrates.docker.observation.evidence import _end_of_run
from fleetwarden.controllers.incidents.output import OutputReader
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.domain.incidents.evidence import cause_and_output
from fleetwarden.domain.incidents.model import Incident, IncidentKind
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import container

WORDS = "cannot open the journal"
PROGRAM = f"""
for step in $(seq 40); do echo "starting, step $step"; done
[ -e /tmp/crashed ] && exec sleep 900
touch /tmp/crashed; sleep 0.3; echo "{WORDS}"; exit 1
"""


@pytest.mark.parametrize(
    ("written", "end"), [((5, 900, 950), 10), ((5, 12, 14, 900), 14), ((5,), 10), ((5, 12, 2000), 12)]
)
def test_two_runs_are_told_apart_by_the_silence_between_them(written, end):
    assert _end_of_run(written, 10, 1000) == end


@pytest.mark.needs("docker")
@pytest.mark.parametrize("runs", [1, pytest.param(50, marks=pytest.mark.deep)])
def test_the_words_of_a_crash_are_quoted(bench, runs):
    reader, quotes = OutputReader(None, CaptureCollector({"docker": bench.substrate.evidence})), []
    for run in range(runs):
        service = container(bench, "--restart=always", script=PROGRAM, name=f"app{run}")

        def restarted(service=service):
            return [each for each in bench.see(service).instances if each.restarts and each.status == "up"]

        eventually(restarted)
        output = reader._output(service, restarted()[0])
        quotes.append(cause_and_output(Incident(opened_at=1, kind=IncidentKind.DOWN, title="", output=output))[1])
        bench.rig.docker("rm", "--force", f"app{run}")
    assert quotes == [WORDS] * runs
