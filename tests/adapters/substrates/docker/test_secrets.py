"""Secrets of real containers and tasks are masked, or else their output is withheld."""

import json
from contextlib import closing

import pytest

from fleetwarden.adapters.substrates.docker.observation import secrets
from fleetwarden.adapters.substrates.docker.workloads.container import WITHHELD
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.domain.secrets.redaction import withheld
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench
from tests.docker_rig import IMAGE, not_on_podman

pytestmark = pytest.mark.needs("docker")


def output(bench, service):
    def lines():
        found = bench.substrate.evidence.capture(service, None, lines_max=5, bytes_max=1000)
        return [line for replica in found for line in replica.lines]

    eventually(lines)
    return lines()


@pytest.mark.parametrize("readable", [True, False])
def test_the_secrets_of_a_compose_service_are_masked_wherever_they_lie(bench, rig, proxy, tmp_path, readable):
    (tmp_path / "a").write_text("orchard")
    (tmp_path / "b").write_text("u7Hq2LmX9p")
    (tmp_path / "link").symlink_to("b")
    web = {
        "image": IMAGE,
        "command": ["sh", "-c", "echo production $(cat /etc/a) $(cat link) $$1; sleep 600", "--token", "window"],
        "secrets": [{"source": "a", "target": "/etc/a"}],
        "volumes": [".:/app"],
        "working_dir": "/app",
        "environment": {"X_FILE": "link"},
    }
    (file := tmp_path / "compose.yml").write_text(
        json.dumps({"services": {"web": web}, "secrets": {"a": {"file": "a"}}})
    )
    rig.docker("compose", "-p", "web", "-f", str(file), "up", "-d")
    proxy.fault = lambda _, path: "deny" if "/archive" in path and not readable else None
    assert output(bench, bench.service()) == ["production *** *** ***" if readable else WITHHELD]


@pytest.mark.parametrize("on_host", [True, False])
def test_the_passwords_of_a_mounted_file_and_a_health_check_are_masked(bench, rig, tmp_path, monkeypatch, on_host):
    """Both are words, so their shape does not give them away."""
    if not on_host:
        monkeypatch.setattr(secrets, "read_here", lambda *_: b"")
    (tmp_path / "config.yml").write_text("stage: production\npassword: orchard\n")
    (tmp_path / "dbadmin").write_text('echo "production: $* failed, $(printf u7Hq2)LmX9p"; exit 1')
    rig.compose(
        "web",
        replicas=1,
        probe=False,
        command=["sh", "-c", "echo cannot parse config.yml near $$(cut -d: -f2 /config.yml); sleep 600"],
        volumes=[f"{tmp_path}/{name}:/{name}:ro" for name in ("config.yml", "dbadmin")],
        healthcheck={"test": "sh /dbadmin ping -uroot -pwindow", "interval": "500ms", "retries": 1},
    )
    service = bench.service()
    assert output(bench, service) == ["cannot parse config.yml near production ***"]
    eventually(lambda: "failed" in bench.see(service).instances[0].detail)
    assert bench.see(service).instances[0].output.endswith("production: ping -uroot -p*** failed, ***")


@pytest.mark.parametrize("on_host", [True, False])
def test_the_settings_in_a_mounted_folder_are_masked_but_not_its_code(bench, rig, tmp_path, monkeypatch, on_host):
    if not on_host:
        monkeypatch.setattr(secrets, "settings_here", lambda _: {})
    (folder := tmp_path / "conf" / "users").mkdir(parents=True)
    (folder / "redis.conf").write_text("port 6379\nrequirepass orchard extra\n")
    (folder / "main.py").write_text("import os\npassword = read_password\n")
    command = [
        "sh",
        "-c",
        "cd /etc/redis/users; echo near $$(cut -d' ' -f2 redis.conf) $$(cut -d' ' -f3 main.py); sleep 600",
    ]
    rig.compose("web", replicas=1, probe=False, command=command, volumes=[f"{folder.parent}:/etc/redis:ro"])
    assert output(bench, bench.service()) == ["near 6379 *** read_password"]


def test_the_output_of_a_swarm_service_with_secrets_needs_a_label(bench, rig):
    rig.docker("secret", "create", "login", "-", stdin="u7Hq2LmX9p")
    try:
        rig.swarm(
            "web",
            "--secret=login",
            "--env=X=Zk3jW8sPq1",
            "--entrypoint=sh -c 'echo up $X $(cat /run/secrets/login); sleep 600'",
            replicas=1,
        )
        service = bench.service(docker={"swarm": "web"})
        assert output(bench, service) == [withheld()]
        captures = CaptureCollector({"docker": bench.substrate.evidence})
        assert captures.last_lines(service)["instances"][0]["lines"] == ["up *** ***"]
        [stored] = captures.of_replica(service, "web.1")
        assert "up ***" not in str(stored)
        rig.docker("service", "update", "--detach", "--label-add=fleetwarden.output=true", "web")
        assert captures.of_replica(service, "web.1")[0]["lines"] == ["up *** ***"]
    finally:
        rig.docker("service", "rm", "web")
        rig.docker("secret", "rm", "login")


@not_on_podman("creates no source for a read")
@pytest.mark.parametrize("acting", [True, False])
@pytest.mark.parametrize("secret", [{"file": "key"}, {"environment": "KEY"}], ids=["mounted", "copied"])
def test_reading_a_secret_does_not_create_a_moved_data_folder(rig, tmp_path, secret, acting):
    (tmp_path / "key").write_text("orchard")
    (tmp_path / ".env").write_text("KEY=orchard")
    command = ["sh", "-c", "echo up $(cat /run/secrets/key); sleep 600"]
    web = {"image": IMAGE, "command": command, "secrets": ["key"], "volumes": ["./rows:/rows"]}
    (file := tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}, "secrets": {"key": secret}}))
    rig.docker("compose", "-p", "web", "-f", str(file), "up", "-d")
    (tmp_path / "rows").rename(tmp_path / "moved")
    with closing(DockerBench(tmp_path, rig)) as bench:
        service = bench.service()
        bench.substrate.observer.endpoint(service.spec).engine.acting = acting
        bench.see(service)
        assert output(bench, service) == ["up ***" if "file" in secret else WITHHELD]
        assert not (tmp_path / "rows").exists()
        (tmp_path / "moved").rename(tmp_path / "rows")
        assert output(bench, service) == ["up ***"]
