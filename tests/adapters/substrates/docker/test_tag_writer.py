"""With `write_tag`, the user's files follow deploys and rollbacks, as real Compose resolves them."""

import os
import threading

import pytest

from fleetwarden.adapters.substrates.docker.compose import tag_writer
from fleetwarden.adapters.substrates.docker.compose.compose_files import ComposeFiles
from fleetwarden.domain.actions import Kind
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.test_containers import succeeds
from tests.docker_rig import IMAGE, NEXT_IMAGE

pytestmark = pytest.mark.needs("docker")
BASE = "network_mode: none, stop_grace_period: 1s"
PLAIN = f"# Café\r\nservices:\r\n  web: {{image: '{IMAGE}', {BASE}, scale: 2}}  # stays"
BY_VARIABLE = f"services:\n  web: {{image: 'localhost/busybox:${{TAG}}', {BASE}}}\n"


class Project:
    def __init__(self, bench, rig, folder):
        self.bench, self.rig, self.folder = bench, rig, folder
        self.file, self.env = folder / "compose.yml", folder / ".env"
        self.service = bench.service(docker={"compose": {"project": "web", "service": "web"}, "write_tag": True})

    def create(self, text):
        self.folder.mkdir()
        self.file.write_bytes(text.encode())
        self.env.write_bytes(b"TAG=1 # stays\r\n")
        self.up()

    def up(self, name="web"):
        """Run `compose up`, and return the ids of all containers afterwards."""
        self.rig.docker("compose", "-p", name, "-f", str(self.file), "up", "-d")
        return self.ids()

    def ids(self):
        return set(self.rig.docker("ps", "--quiet").split())

    def contents(self):
        return {each.name: each.read_bytes() for each in self.folder.iterdir()}

    def act(self, kind, version):
        outcome = self.bench.act(kind, self.service, version=version)
        succeeds(outcome)
        return outcome.detail


@pytest.fixture
def project(bench, rig, tmp_path):
    return Project(bench, rig, tmp_path / "project")


@pytest.mark.parametrize(
    ("text", "name", "old", "new"),
    [
        (PLAIN, "compose.yml", IMAGE, NEXT_IMAGE),
        (BY_VARIABLE.replace(BASE, f"{BASE}, env_file: .env"), ".env", "TAG=1", "TAG=2"),
        pytest.param(
            f"x-i: &i {{image: '{IMAGE}'}}\nservices: {{web: {{<<: *i, {BASE}}}}}",
            "compose.yml",
            IMAGE,
            NEXT_IMAGE,
            marks=pytest.mark.deep,
        ),
    ],
    ids=["image", "variable", "anchor"],
)
def test_compose_up_changes_nothing_after_a_deploy_and_its_rollback(project, text, name, old, new):
    project.create(text)
    file, original = project.folder / name, project.contents()
    os.chown(file, 1234, 4321)
    file.chmod(0o640)
    assert f"wrote {NEXT_IMAGE} into {file}" in project.act(Kind.DEPLOY, NEXT_IMAGE)
    assert project.contents() == original | {name: original[name].replace(old.encode(), new.encode())}
    assert (file.stat().st_uid, file.stat().st_gid, file.stat().st_mode & 0o777) == (1234, 4321, 0o640)
    assert project.ids() == project.up()
    project.act(Kind.ROLLBACK, IMAGE)
    assert project.contents() == original
    assert project.ids() == project.up()


@pytest.mark.deep
def test_a_write_that_runs_out_of_time_is_made_later_unless_a_rollback_has_followed(project, monkeypatch):
    project.create(BY_VARIABLE)
    monkeypatch.setattr(tag_writer, "WRITE_S", 0)
    with tag_writer._LOCK:
        assert "one more attempt follows" in project.act(Kind.DEPLOY, NEXT_IMAGE)
        project.act(Kind.ROLLBACK, IMAGE)
    eventually(lambda: all(each.name != "write-tag" for each in threading.enumerate()))
    assert project.env.read_bytes() == b"TAG=1 # stays\r\n"
    project.act(Kind.DEPLOY, NEXT_IMAGE)
    eventually(lambda: all(each.name != "write-tag" for each in threading.enumerate()))
    assert (project.env.read_bytes(), project.ids()) == (b"TAG=2 # stays\r\n", project.up())


def link(project):
    project.file.rename(project.folder / "real.yml")
    project.file.symlink_to("real.yml")


OBSTACLES = {
    "uses the same value": (BY_VARIABLE + f"  other: {{image: 'localhost/busybox:${{TAG}}', {BASE}}}\n", None),
    "is a link": (PLAIN, link),
    "is read-only": (PLAIN, lambda project: project.file.chmod(0o444)),
    "the project staging": (PLAIN, lambda project: project.up("staging")),
    "names 7, which": (BY_VARIABLE, lambda project: project.env.write_text("TAG=7\n")),
}


@pytest.mark.parametrize("reason", OBSTACLES)
def test_any_other_file_is_left_as_it_is_with_a_warning(project, reason):
    text, prepare = OBSTACLES[reason]
    project.create(text.replace("scale: 2", "scale: 1"))
    if prepare:
        prepare(project)
    original = project.contents()
    detail = project.act(Kind.DEPLOY, NEXT_IMAGE)
    edit = f"set TAG=2 in {project.env}" if "TAG" in text else f"put {NEXT_IMAGE} into {project.file}"
    assert (reason in detail, edit in detail) == (True, True), detail
    assert project.contents() == original


def test_an_edit_by_a_person_during_the_write_is_kept(project, monkeypatch):
    def resolve_and_edit(*arguments):
        resolved = resolve(*arguments)
        edits.append(f"TAG=1\nMINE={len(edits)}\n".encode())
        project.env.write_bytes(edits[-1])
        return resolved

    project.create(BY_VARIABLE)
    resolve, edits = ComposeFiles.project, []
    monkeypatch.setattr(ComposeFiles, "project", resolve_and_edit)
    assert "was edited meanwhile" in project.act(Kind.DEPLOY, NEXT_IMAGE)
    assert project.contents() == {"compose.yml": BY_VARIABLE.encode(), ".env": edits[-1]}
