"""The deployment recipes, run as their pages print them.  A Debian root file system stands in for the public images."""

import os
import re
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from fleetwarden import __version__
from tests.acceptance.cli.world import AUTO, Ran, eventually
from tests.acceptance.containers.base_images import load_base_images
from tests.acceptance.manual.transcripts import transcript
from tests.architecture.test_deploy import base_images, compose, unit
from tests.docker_rig import NEXT_IMAGE, ROOT, TOOLS, code_blocks
from tests.manual_parts import Part

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("debootstrap"), pytest.mark.deep]
BUILD, HEAL, FULL = code_blocks(Part("docs/how-to/install.md#run-in-containers"))
PYTHON = base_images()["PYTHON"]
STAND_INS = {
    "proxy": "ENV XDG_CONFIG_HOME=/config XDG_DATA_HOME=/data\nCMD exec caddy run --config /etc/caddy/Caddyfile",
    "store": """RUN install -d -o postgres /var/lib/postgresql/data
        USER postgres
        ENV PGDATA=/var/lib/postgresql/data
        CMD cd /usr/lib/postgresql/*/bin && ./initdb -E UTF8 -U $POSTGRES_USER --pwfile $POSTGRES_PASSWORD_FILE \
        && echo host all all all scram-sha-256 >>$PGDATA/pg_hba.conf \
        && echo create database $POSTGRES_DB | ./postgres --single postgres && exec ./postgres -h '*'""",
}


@pytest.fixture(scope="module", autouse=True)
def images(docker_engine):
    load_base_images(docker_engine)
    docker_engine.shell(BUILD, ROOT, DOCKER_BUILDKIT="1")
    for service, steps in STAND_INS.items():
        docker_engine.docker(
            "build", "-t", compose()["services"][service]["image"], "-", stdin=f"FROM {PYTHON}\n{steps}"
        )


@pytest.fixture
def fleet(tmp_path):
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy", ignore=lambda *_: ["fleet", "secrets"])
    return tmp_path / "deploy" / "fleet"


def assert_closed_to_other_users(folder):
    for path in (folder, *folder.iterdir()):
        assert (path.stat().st_gid, path.stat().st_mode & 0o047) == (10001, 0o040), path


def test_the_plane_heals_a_container_from_inside_its_image_through_the_socket_proxy(rig, tmp_path, fleet):
    _, [name] = rig.compose("shop", replicas=1)
    assert "shop-web" in rig.shell(HEAL, tmp_path, DOCKER_SOCKET=rig.address.removeprefix("unix://"))
    assert_closed_to_other_users(fleet)
    plane, registry = "fleetwarden-heal-plane-1", (fleet / "fleet.yml").read_text()
    registry = yaml.safe_load(registry.replace("dry_run", "live"))
    registry["services"][0]["docker"]["trust_clone"] = True  # or a deploy of a piped-in Compose file waits for approval
    registry["services"].append({"name": "me", "docker": {"container": plane}})
    (fleet / "policy.yml").write_text(AUTO + "options: {allow_self_approval: true}\n")
    (fleet / "fleet.yml").write_text(yaml.safe_dump(registry))

    def run(command):
        return " ".join(rig.docker("exec", plane, "sh", "-c", f"{command} 2>&1 || true").split())

    eventually(lambda: plane in run("fleetwarden status me"))
    rig.make_unhealthy(name)
    before = rig.started(name)
    eventually(lambda: rig.started(name) != before and rig.answers(name))
    assert "is this plane" in run("fleetwarden action propose restart me --reason test --wait")
    run(f"fleetwarden deploy shop-web {NEXT_IMAGE} --reason t; fleetwarden approvals grant A-1")  # images are hidden
    eventually(lambda: "not allowed by" in run("fleetwarden actions --json"))
    assert run("id -u") == "10001"
    assert run("cat admin.token") not in rig.shell([f"docker logs {plane} 2>&1"], tmp_path)
    rig.docker("stop", plane)
    assert rig.inspect(".State.ExitCode", plane) == ["0"]


def test_the_plane_backs_up_and_deploys_through_the_proxy_rules_for_updates(rig, tmp_path, fleet):
    _, [name] = rig.compose("shop", replicas=1, network_mode="bridge", volumes=["/data"])
    rules = "socket-proxy-updates.Caddyfile"
    rig.shell(HEAL, tmp_path, DOCKER_SOCKET=rig.address.removeprefix("unix://"), FLEET_PROXY_RULES=rules)
    docker = {"compose": {"project": "shop", "service": "web"}, "trust_clone": True}
    rollout = {"before": {"command": ["touch", "/data/backup"]}, "snapshot": ["/data"]}
    (fleet / "policy.yml").write_text(AUTO)
    web = {"name": "web", "docker": docker, "version": NEXT_IMAGE, "rollout": rollout}
    (fleet / "fleet.yml").write_text(yaml.safe_dump({"version": 1, "services": [web]}))
    plane = ("exec", "fleetwarden-heal-plane-1", "fleetwarden")
    eventually(lambda: '"ok": true' in rig.docker(*plane, "executions", "--json"))
    assert (rig.version(name), rig.docker("exec", name, "ls", "/data")) == ("2", "backup")
    assert "not allowed by" not in rig.docker(*plane, "actions", "--json")


def test_the_plane_runs_behind_tls_on_postgresql_and_keeps_its_services_when_recreated(rig, tmp_path, fleet):
    rig.shell(FULL, tmp_path)
    assert_closed_to_other_users(fleet)
    (fleet / "policy.yml").write_text(AUTO)
    status = 'curl -sk --noproxy "*" -H "Authorization: Bearer $(cat secrets/admin_token)" https://localhost/api/fleet/status'

    def runs():
        answer = rig.shell([f"{status} || true"], fleet.parent)
        return re.search('"ready": ?1', answer) and "while true" in rig.docker(
            "exec", "fleetwarden-plane-1", "sh", "-c", "cat /proc/[0-9]*/cmdline || :"
        )

    eventually(runs)
    rig.shell(["docker compose up -d --wait --force-recreate --no-deps plane"], fleet.parent)
    eventually(runs)


@pytest.mark.needs("kubernetes")
def test_make_dist_builds_an_image_and_a_chart_of_one_version(rig, tmp_path, kubernetes_cluster):
    path = f"{Path(TOOLS, 'kubernetes/bin')}:{os.environ['PATH']}"
    rig.shell([f"{sys.executable} -P scripts/dist.py --folder {tmp_path}"], ROOT, PATH=path, HOME=tmp_path)
    folder, name = tmp_path / __version__, f"fleetwarden:{__version__}"
    rig.shell(["sha256sum --check SHA256SUMS", f"docker rmi {name}", "docker load <*-image.tar"], folder)
    assert rig.docker("run", "--rm", name, "--version") == f"fleetwarden {__version__}"
    assert rig.docker("run", "--rm", "--entrypoint=docker", name, "compose", "version")
    assert name in rig.shell(["helm template *.tgz --set image.repository=fleetwarden"], folder, PATH=path)


def test_the_systemd_recipe_starts_a_plane_that_commands_can_find(rig):
    """No systemd runs here: the unit's command is started with its user, folders and environment."""
    install = code_blocks(Part("docs/how-to/install.md#run-under-systemd"))[0]
    service = {key: " ".join(values) for key, values in unit().items()}
    start = """install -d -o {User} -m {StateDirectoryMode} /var/lib/{StateDirectory}; cd {WorkingDirectory}
        runuser -u {User} -- env {Environment} {ExecStart} >/journal 2>&1 &
        until grep -q Console /journal; do kill -0 $!; sleep 1; done""".format(**service)
    prepare = "fleetwarden init; rm -r /opt/fleetwarden /etc/fleetwarden; userdel fleetwarden"
    checkout = [
        f"-v{ROOT / name}:/checkout/{name}:ro" for name in ("src", "deploy", "pyproject.toml", "README.md", "LICENSE")
    ]
    host = rig.docker("run", "-du0", "-w/checkout", *checkout, "--entrypoint=sleep", "fleetwarden:dev", "900")

    def shell(script):
        return Ran(0, rig.docker("exec", host, "bash", "-ec", f"unset FLEET_CONFIG FLEET_DATA_DIR\n{script}"), "")

    rig.docker("exec", host, "bash", "-ec", prepare)
    shell("\n".join([*install[:-1], start]))
    with transcript("docs/how-to/install.md#run-under-systemd", shell) as page:
        page.run()
    assert "fw_" not in shell("cat /journal").out
