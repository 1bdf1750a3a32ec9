"""The transcripts of the how-tos for a Docker host, and the picture of the console, on a real engine."""

import base64
import json
import shutil
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import expect

from fleetwarden.adapters.substrates.docker.revisions import kept_images
from tests.acceptance.cli.browser import chromium_page, sign_in
from tests.acceptance.cli.world import Ran, eventually
from tests.acceptance.containers.base_images import load_base_images
from tests.acceptance.containers.test_one_container import Host
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_snapshots import HEALTH
from tests.acceptance.containers.test_updates import check
from tests.acceptance.manual.transcripts import UPDATING, transcript
from tests.manual_parts import ROOT
from tests.ntfy import ntfy  # noqa: F401 (a fixture)
from tests.registries import login_file, real_registry

pytestmark = pytest.mark.needs("docker", "registry")
WATCHTOWER = "com.centurylinklabs.watchtower."
FOLLOWS = {"fleetwarden.follow": "digest"}
CRASHES_LATER = (
    "echo 1.1 >/data/schema; echo ok >/tmp/index.html; httpd -p 8080 -h /tmp; sleep 8; "
    "echo 'FATAL: no such column: tags'; exit 1"
)


class Home:
    """A host with the Compose project `home`, whose images are in a registry."""

    def __init__(self, world, rig, images):
        self.world, self.rig, self.images = world, rig, images
        self.folder = world.folder / "projects" / "home"
        self.local = {"registry.example": images.host}

    def run(self, **labels):
        """Start a service with a volume for each keyword, whose value is its labels."""
        services = {}
        for name, own in labels.items():
            self.images.push(name, "latest", "1.0")
            services[name] = {
                "image": f"{self.images.host}/{name}",
                "labels": own,
                "volumes": [f"{name}:/data"],
                "healthcheck": HEALTH,
                "network_mode": "none",
                "restart": "unless-stopped",
            }
        self.folder.mkdir(parents=True)
        project = {"services": services, "volumes": {name: {} for name in labels}}
        (self.folder / "compose.yml").write_text(json.dumps(project))
        self.rig.shell(["docker compose up -d --wait"], self.folder)

    def manage(self, **variables):
        """Run the container's command outside a container."""
        plane = self.world.up("--from", "docker", FLEET_AUTO="heal,update", **variables)
        eventually(lambda: {each["state"] for each in self.world.ask("/updates")["items"]} == {"current"})
        return plane


@pytest.fixture
def home(world, rig, tmp_path):
    shutil.rmtree(world.config)
    world.config = world.folder
    world.env = {name: value for name, value in world.env.items() if not name.startswith("DOCKER_")}
    world.env |= rig.client | {"DOCKER_HOST": rig.address, "FLEET_HTTP_PORT": "0", "FLEET_DATA_DIR": str(world.data)}
    with real_registry(tmp_path / "registry", rig.folder) as images:
        login_file(Path(rig.client["DOCKER_CONFIG"]), images.host)
        yield Home(world, rig, images)


def test_move_from_watchtower(home):
    enabled = {f"{WATCHTOWER}enable": "true"}
    home.run(notes=enabled, db=enabled | {f"{WATCHTOWER}monitor-only": "true"})
    plane = home.manage(WATCHTOWER_CLEANUP="true")
    with transcript("docs/how-to/move-from-watchtower.md", home.world.shell, home.local) as page:
        page.shows("docker logs", lambda: plane.text)


def test_protect_data_in_updates(home):
    with transcript("docs/how-to/protect-data-in-updates.md", home.world.shell, home.local) as page:
        home.run(notes=yaml.safe_load(page.block("labels:"))["labels"])
        home.manage()
        page.run("snapshots list")
        home.images.push("notes", "latest", "1.1")
        page.run()


@pytest.mark.deep
def test_get_one_file_out_of_a_copy_and_uninstall(home):
    for tag in home.rig.docker("images", "--format={{.Repository}}:{{.Tag}}", kept_images.REPOSITORY).split():
        home.rig.docker("rmi", tag)  # earlier tests have left it, and the page counts what is removed
    home.run(notes=FOLLOWS)
    home.rig.docker("exec", "home-notes-1", "sh", "-c", "seq 400000 >/data/notes")
    home.manage()
    home.images.push("notes", "latest", "1.1")
    check(home.world)
    eventually(lambda: finished(home.world, "deploy_service") == ["succeeded"])
    [copy] = home.world.json("snapshots", "list", "home-notes")["items"]
    local = home.local | {"604e276860": copy["id"]}
    with transcript("docs/how-to/restore-a-snapshot.md", home.world.shell, local) as page:
        page.run()
    assert (home.world.folder / "data/notes").read_text().endswith("400000\n")
    with transcript("docs/how-to/uninstall.md", home.world.shell, local) as page:
        page.run()
    assert (home.rig.volumes(), home.rig.version("home-notes-1")) == (["home_notes"], "1.1")


@pytest.mark.deep
@pytest.mark.needs("debootstrap", "ntfy")
def test_run_one_container(home, ntfy):  # noqa: F811
    def shell(command):
        socket = home.rig.address.removeprefix("unix://")
        return Ran(0, home.rig.shell([f"{command} 2>&1"], host.checkout, DOCKER_SOCKET=socket), "")

    load_base_images(home.rig)
    host = Host(home, home.world.folder, ntfy)
    local = home.local | {"https://host.example:8800": host.url}
    with transcript("docs/how-to/run-one-container.md", shell, local) as page:
        labels = yaml.safe_load(page.block("labels:"))["labels"]
        home.run(notes=labels, wiki=labels)
        host.check_out(home.folder.parent, f"{home.rig.client['DOCKER_CONFIG']}:/logins:ro")
        page.run()


@pytest.mark.deep
@pytest.mark.needs("chromium")
def test_the_picture_of_the_console(home):
    """The README's picture: a release that failed after it was ready, on a desktop and on a phone."""
    home.run(notes=FOLLOWS)
    plane = home.manage(FLEET_NOTIFY="")
    home.images.push("notes", "latest", "1.1", CRASHES_LATER)
    home.world.run("updates", "check")
    eventually(lambda: home.world.ask("/approvals?state=pending")["items"])
    with chromium_page(plane.url) as page:
        sign_in(page, (home.world.data / "admin.token").read_text().strip())
        pictures = []
        for path, width in (("/services/home-notes", 1100), ("/incidents/INC-1", 390)):
            page.set_viewport_size({"width": width, "height": 740})
            page.goto(path)
            expect(page.get_by_role("button", name="Approve the rollback to 1.0")).to_be_in_viewport()
            pictures.append(base64.b64encode(page.screenshot()).decode())
        if UPDATING:
            page.goto("about:blank")
            page.set_viewport_size({"width": 1498, "height": 740})
            images = "".join(f'<img src="data:image/png;base64,{picture}">' for picture in pictures)
            page.set_content(f'<body style="margin: 0; display: flex; gap: 8px; background: #ccd3db">{images}</body>')
            page.screenshot(path=ROOT / "docs/console.png")
