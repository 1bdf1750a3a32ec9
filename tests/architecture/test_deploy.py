"""The systemd unit, the Containerfile and the Compose file are valid and consistent."""

import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from fleetwarden.adapters.substrates.docker.client.connection import DEFAULT_ADDRESS, resolve
from fleetwarden.app.settings import ALIASES
from tests.architecture.test_style import ROOT

DEPLOY = ROOT / "deploy"
UNIT = DEPLOY / "fleetwarden.service"
SECRET = re.compile(r"(?i)(password|token|secret)\s*[:=]\s*[^\s/{$\[]")


def unit() -> dict[str, list[str]]:
    """The lines of [Service], by name."""
    found: dict[str, list[str]] = {}
    section = ""
    for line in UNIT.read_text(encoding="utf-8").splitlines():
        if line.startswith("["):
            section = line
        elif section == "[Service]" and "=" in line and not line.startswith("#"):
            name, _, value = line.partition("=")
            found.setdefault(name, []).append(value)
    return found


def compose() -> dict[str, Any]:
    read: dict[str, Any] = yaml.safe_load((DEPLOY / "compose.yml").read_text(encoding="utf-8"))
    return read


def instructions() -> list[tuple[str, str]]:
    """The Containerfile's instructions, continued lines joined."""
    text = re.sub(r"\\\n", " ", (DEPLOY / "Containerfile").read_text(encoding="utf-8"))
    lines = [line.strip() for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]
    return [(word.upper(), rest.strip()) for word, _, rest in (line.partition(" ") for line in lines)]


def base_images():
    return dict(rest.split("=") for word, rest in instructions() if word == "ARG")


def test_the_unit_keeps_services_running_on_stop_and_does_not_restart_on_a_configuration_error() -> None:
    service = unit()
    assert service["KillMode"] == ["process"]
    assert service["OOMPolicy"] == ["continue"]
    assert service["RestartPreventExitStatus"] == ["2"]
    assert int(service["TimeoutStopSec"][0]) > 30  # the plane's grace period for calls in flight
    assert service["User"] != ["root"]
    assert service["StateDirectoryMode"] == ["0700"]
    names = [setting.partition("=")[0] for setting in service["Environment"]]
    assert set(names) <= set(ALIASES)


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
def test_systemd_analyze_accepts_the_unit(tmp_path: Path) -> None:
    program = Path(sys.executable).parent / "fleetwarden"
    text = UNIT.read_text(encoding="utf-8").replace("/opt/fleetwarden/bin/fleetwarden", str(program))
    assert str(program) in text
    (tmp_path / UNIT.name).write_text(text)
    command = ["systemd-analyze", "verify", "--man=no", str(tmp_path / UNIT.name)]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    errors = [line for line in (checked.stdout + checked.stderr).splitlines() if UNIT.name in line]
    assert errors == []
    (tmp_path / UNIT.name).write_text(text.replace("KillMode=process", "KillMode=proces"))
    wrong = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "kill mode" in wrong.stdout + wrong.stderr  # proves that the check can fail


def test_the_image_is_pinned_and_runs_as_a_non_root_user() -> None:
    steps = instructions()
    bases = [rest for word, rest in steps if word == "ARG" and rest.startswith("PYTHON=")]
    assert len(bases) == 1
    assert re.fullmatch(r"PYTHON=python:3\.1[1-9](\.\d+)?-slim-[a-z]+", bases[0])
    assert all(re.search(r":v?\d+\.\d+", image) for image in base_images().values())
    assert {rest.split()[0] for word, rest in steps if word == "FROM"} == {f"${{{name}}}" for name in base_images()}
    final = steps[[index for index, (word, _) in enumerate(steps) if word == "FROM"][-1] :]
    [user] = [rest for word, rest in final if word == "USER"]
    assert re.fullmatch(r"[1-9]\d+:[1-9]\d+", user)
    after_user = [word for word, _ in final[final.index(("USER", user)) :]]
    assert "RUN" not in after_user
    pip = [rest for word, rest in steps if word == "RUN" and "pip install" in rest]
    assert [("--require-hashes" in item, "--no-deps" in item) for item in pip] == [(True, True), (False, True)]
    assert not any(word == "ADD" for word, _ in steps)
    assert {"HEALTHCHECK", "ENTRYPOINT", "STOPSIGNAL", "VOLUME"} <= {word for word, _ in final}


def test_every_build_input_exists_and_is_in_the_build_context() -> None:
    let_in = {line[1:] for line in (ROOT / ".dockerignore").read_text().splitlines() if line[:1] == "!"}
    copied = [
        name
        for word, rest in instructions()
        if word == "COPY" and not rest.startswith("--from")
        for name in shlex.split(rest)[:-1]
    ]
    assert copied
    for name in copied:
        assert (ROOT / name).exists(), name
        assert name in let_in, name


def test_the_compose_file_pins_its_images_and_keeps_secrets_in_files() -> None:
    read = compose()
    for name, service in read["services"].items():
        image, _, tag = service["image"].partition(":")
        assert tag, name
        assert tag != "latest", name
        assert service.get("restart"), name
        assert "privileged" not in service, name
        assert not any("docker.sock" in str(volume) for volume in service.get("volumes", ())), image
        for secret in service.get("secrets", ()):
            assert secret in read["secrets"]
    assert all(item["file"].startswith("./secrets/") for item in read["secrets"].values())
    for file in DEPLOY.iterdir():
        if file.is_file():
            assert not SECRET.search(file.read_text(encoding="utf-8")), file.name


def test_the_compose_plane_accepts_only_its_proxy_and_uses_only_known_settings() -> None:
    read = compose()
    plane, proxy = read["services"]["plane"], read["services"]["proxy"]
    assert set(plane["environment"]) <= set(ALIASES)
    assert "ports" not in plane
    assert plane["environment"]["FLEET_HTTP_PROXY"] == proxy["networks"]["inside"]["ipv4_address"]
    for name, value in plane["environment"].items():
        if name.endswith("_FILE"):
            assert value.removeprefix("/run/secrets/") in plane["secrets"]
    assert plane["read_only"] is True
    assert plane["cap_drop"] == ["ALL"]
    assert "deploy/secrets/" in (ROOT / ".gitignore").read_text()


@pytest.mark.parametrize(("file", "name"), [("compose.yml", "fleetwarden"), ("deploy/heal.yml", "socket-proxy")])
def test_a_container_with_the_socket_opts_out_of_selinux_and_userns_remap(file, name):
    service = yaml.safe_load((ROOT / file).read_text())["services"][name]
    assert service["userns_mode"] == "host"
    assert set(service["security_opt"]) == {"label=disable", "no-new-privileges:true"}


def test_the_shared_store_can_read_its_password_under_selinux_and_a_pull_brings_minor_releases():
    store = yaml.safe_load((DEPLOY / "postgres.yml").read_text())["services"]["postgres"]
    assert "label=disable" in store["security_opt"]
    for service in (store, compose()["services"]["store"]):
        assert re.fullmatch(r"postgres:\d+-[a-z]+", service["image"])


def test_the_mounted_logins_follow_docker_login_and_do_not_choose_the_engine(tmp_path):
    text = (ROOT / "compose.yml").read_text().replace("# - ~/.docker", "- ~/.docker")
    service = yaml.safe_load(text)["services"]["fleetwarden"]
    assert f"~/.docker:{service['environment']['DOCKER_CONFIG']}:ro" in service["volumes"]  # a login replaces the file
    (tmp_path / "config.json").write_text('{"currentContext": "remote"}')
    connection = resolve(service["environment"] | {"DOCKER_CONFIG": str(tmp_path)}, "local", "")
    assert (connection.address, connection.problem) == (DEFAULT_ADDRESS, "")


def test_every_deployment_file_is_documented() -> None:
    pages = "\n".join(page.read_text(encoding="utf-8") for page in (ROOT / "docs" / "how-to").glob("*.md"))
    for file in DEPLOY.iterdir():
        if file.is_file():
            assert f"deploy/{file.name}" in pages, file.name
