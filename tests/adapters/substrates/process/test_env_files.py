"""Each start reads `env_file`, and its earlier values stay masked."""

import json

import pytest

from fleetwarden.adapters.files.registry import load_fleet
from fleetwarden.adapters.substrates.process.provider import ProcessProvider
from tests.adapters.substrates.process.yard import eventually


def declared(folder, password):
    (folder / "web.env").write_text(f"PASSWORD={password}\n")
    script = "echo $STAGE -p$PASSWORD $(printf %s $PASSWORD | base64); exec sleep 600"
    process = {"command": ["sh", "-c", script], "env_file": "web.env", "env": {"STAGE": "live"}, "host": "h1"}
    (folder / "fleet.yml").write_text(json.dumps({"version": 1, "services": [{"name": "web", "process": process}]}))
    return load_fleet(folder, {"process": ProcessProvider()}).services["web"]


def lines_after(yard, kind, service):
    before = len(yard.log(service).splitlines())
    yard.act(kind, service)
    eventually(lambda: len(yard.log(service).splitlines()) > before)
    return yard.log(service).splitlines()


@pytest.mark.parametrize("invalid", [None, b"PASSWORD=\xff", b"FLEETWARDEN_X=1"])
def test_a_start_gets_an_edit_that_the_configuration_has_not_seen_unless_it_is_invalid(yard, tmp_path, invalid):
    service, file = declared(tmp_path, "orchard"), tmp_path / "web.env"
    file.write_text("PASSWORD={window}\nSTAGE=overridden\n")
    assert lines_after(yard, "start_service", service)[-1].startswith("live -p{window} ")
    file.unlink()
    if invalid:
        file.write_bytes(invalid)
    assert lines_after(yard, "restart_service", service)[-1].startswith("live -p{window} ")


def test_the_next_plane_masks_an_earlier_password_that_only_the_log_contains(yard, tmp_path):
    lines_after(yard, "start_service", declared(tmp_path, "orchard"))
    service = declared(tmp_path, "window")
    lines_after(yard, "restart_service", service)
    yard.substrate.close()
    [replica] = yard.open().evidence.capture(service, None, lines_max=5, bytes_max=1000)
    assert [line.rstrip("=") for line in replica.lines] == ["live -p*** ***"] * 2
    files = (file for file in tmp_path.rglob("*") if file.is_file())
    assert [file.name for file in files if b"orchard" in file.read_bytes()] == ["web-0.log"]
