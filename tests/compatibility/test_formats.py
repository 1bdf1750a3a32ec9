"""Ledger archives, campaign evidence and Docker state, as 0.2.0 wrote them.  The keys protect nothing else."""

import gzip
import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from fleetwarden import ledger_verifier
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.testing import FakeClock
from tests.acceptance.cli.world import world_in
from tests.compatibility.stored import losses

RECORDED = Path(__file__).with_name("76ec8d0f-formats")
REPORT = json.loads((RECORDED / "report.json").read_text())
STARTED_AT = "2027-01-15T08:00:00Z"


def unpacked(file, folder):
    (folder / file.stem).write_bytes(gzip.decompress(file.read_bytes()))
    return folder / file.stem


def test_an_export_and_its_archives_verify_as_one_chain(tmp_path, capsys):
    export, data = unpacked(RECORDED / "ledger.jsonl.gz", tmp_path), RECORDED / "data"
    options = ["--archive", data / "archive", "--key", data / "ledger.key", "--json"]
    assert ledger_verifier.main(list(map(str, [export, *options]))) == 0
    assert list(losses(REPORT, json.loads(capsys.readouterr().out), "report")) == []


@pytest.mark.slow
def test_a_store_whose_old_rows_were_archived_migrates_and_verifies(tmp_path):
    with world_in(tmp_path) as world:
        shutil.copytree(RECORDED / "data", world.data)
        unpacked(world.data / "fleetwarden.db.gz", world.data)
        assert world.run("db", "migrate").code == 0
        report = world.json("ledger", "verify")
    assert (report["sound"], report["archived"], report["sealed"]) == (True, REPORT["archived"], REPORT["sealed"])


def test_campaign_evidence_verifies(tmp_path):
    file = RECORDED / "campaign.json"
    with world_in(tmp_path) as world:
        ran = world.run("campaign", "verify", str(file), "--public-key", json.loads(file.read_text())["public_key"])
    assert ran.code == 0
    assert "100 services, 14 actions" in ran.out


def test_docker_state_keeps_exit_causes_and_images(tmp_path):
    def exited(letter):
        state = {"Status": "exited", "ExitCode": 1, "OOMKilled": False}
        state |= {"StartedAt": STARTED_AT, "FinishedAt": STARTED_AT.replace("00Z", "02Z")}
        body = {"Id": letter * 64, "Name": "/web", "Image": "", "RestartCount": 0, "State": state}
        body |= {"NetworkSettings": {"Networks": {}}, "Mounts": []}
        return Container.from_inspection(
            body | {"Config": {"Image": "localhost/web:1"}, "HostConfig": {"NetworkMode": "none", "AutoRemove": False}}
        )

    spec, clock = DockerSpec(container="web"), FakeClock()
    folder = shutil.copytree(RECORDED / "data" / "docker", tmp_path / "docker")
    no_engine = {"DOCKER_HOST": f"unix://{tmp_path}/none.sock"}
    with closing(DockerFleetObserver(no_engine, state_dir=folder, clock=clock)) as observer:
        state = observer.endpoint(spec).state
    assert [state.exit_cause(exited(letter), clock.now()) for letter in "abcde"] == [
        ExitCause.EXITED,
        ExitCause.STOPPED,
        ExitCause.STOPPED_BY_US,
        ExitCause.SCALED_TO_ZERO,
        ExitCause.INTERRUPTED,
    ]
    assert state.history("c" * 64).own_key == "key-c"
    assert state.image(spec.selector, "1.0") == "sha256:" + "1" * 64
