"""Images whose record the engine has dropped, and images for another platform."""

import gzip
import hashlib
import io
import json
import socket
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from fleetwarden.domain.actions import Kind
from tests.adapters.substrates.docker.benches import DockerBench
from tests.adapters.substrates.docker.test_compose_files import up
from tests.adapters.substrates.docker.test_containers import succeeds
from tests.docker_rig import CONFIGURATION, NEXT_IMAGE
from tests.live.recovery.network import enter

pytestmark = [pytest.mark.needs("docker"), pytest.mark.deep]
REBUILT = "localhost/rebuilt:1"
FOREIGN = "s390x"  # only a label: every image holds the host's busybox
ARCHITECTURES = ("amd64", "arm64", FOREIGN)
OCI = "application/vnd.oci.image"
CHUNKS = 200


class Registry(ThreadingHTTPServer):
    """Serves multi-platform images, whose VERSION names their tag and architecture."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Download)
        self.objects, self.layer_downloads, self.layer_s = {}, 0, 0

    def add(self, kind, content):
        data = content if isinstance(content, bytes) else json.dumps({**content, "mediaType": f"{OCI}.{kind}"}).encode()
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.objects[digest] = descriptor = {"mediaType": f"{OCI}.{kind}", "digest": digest, "size": len(data)}, data
        return descriptor[0]

    def publish(self, tag):
        manifests = []
        for architecture in ARCHITECTURES:
            archive = io.BytesIO()
            with tarfile.open(fileobj=archive, mode="w") as files:
                files.add("/bin/busybox", "bin/sh")
                files.addfile(tarfile.TarInfo(f"built-for-{architecture}"))
                files.addfile(tarfile.TarInfo(f"{self.server_port}-{tag}"))  # so that the engine has no such layer yet
            layer = self.add("layer.v1.tar+gzip", gzip.compress(archive.getvalue(), 1))
            rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(archive.getvalue()).hexdigest()}"]}
            platform = {"os": "linux", "architecture": architecture}
            settings = {"Env": [f"VERSION={tag}-{architecture}"], "Cmd": ["sh", "-c", "exec -a sleep /bin/sh 3600"]}
            config = self.add("config.v1+json", {**platform, "config": settings, "rootfs": rootfs})
            manifest = self.add("manifest.v1+json", {"schemaVersion": 2, "config": config, "layers": [layer]})
            manifests.append(manifest | {"platform": platform})
        self.objects[tag] = self.objects[
            self.add("index.v1+json", {"schemaVersion": 2, "manifests": manifests})["digest"]
        ]
        return f"127.0.0.1:{self.server_port}/shop:{tag}"


class Download(BaseHTTPRequestHandler):
    def handle(self):
        if self.connection.recv(1, socket.MSG_PEEK).isalpha():  # the engine tries TLS first
            super().handle()
        else:
            self.connection.recv(1 << 16)
            self.connection.sendall(b"HTTP/1.0 400 Bad Request\r\n\r\n")

    def do_HEAD(self):
        descriptor, data = self.server.objects.get(self.path.rpartition("/")[2], (None, b""))
        self.send_response(200 if descriptor or self.path == "/v2/" else 404)
        self.send_header("Content-Length", str(len(data)))
        if descriptor:
            self.send_header("Content-Type", descriptor["mediaType"])
            self.send_header("Docker-Content-Digest", descriptor["digest"])
        self.end_headers()
        return data

    def do_GET(self):
        data = self.do_HEAD()
        if not data.startswith(b"\x1f\x8b"):
            self.wfile.write(data)
            return
        self.server.layer_downloads += 1
        size = len(data) // CHUNKS + 1
        for start in range(0, len(data), size):
            time.sleep(self.server.layer_s / CHUNKS)
            self.wfile.write(data[start : start + size])

    def log_message(self, *_):
        pass


@contextmanager
def registry_of(rig):
    """A registry on the loopback of the engine's network."""
    with ThreadPoolExecutor(1, initializer=enter, initargs=[rig.folder]) as inside:
        registry = inside.submit(Registry).result()
    with registry:
        threading.Thread(target=registry.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()


@pytest.fixture
def bench(tmp_path, rig):
    with closing(DockerBench(tmp_path, rig)) as made:
        yield made


@pytest.fixture
def registry(rig):
    with registry_of(rig) as running:
        yield running


def up_and_rebuild(bench, folder, **web):
    """Run a service, and build its tag again after the plane's own tag has gone."""
    rig = bench.rig
    up(rig, folder, {"image": rig.build(REBUILT, "ENV VERSION=old"), **web})
    bench.see(bench.service())
    rig.docker("rmi", *(tag for tag in rig.inspect("range .RepoTags}}{{.}} {{end", REBUILT) if tag != REBUILT))
    rig.build(REBUILT, "ENV VERSION=rebuilt")
    assert_record_dropped(rig)


def assert_record_dropped(rig, name="web-web-1"):
    if CONFIGURATION.store != "containerd":
        pytest.skip("only the containerd image store drops the record of an image that is in use")
    [image] = rig.inspect(".Image", name)
    assert image not in rig.docker("images", "--all", "--quiet", "--no-trunc")


@pytest.mark.parametrize(("image", "version"), [(NEXT_IMAGE, "2"), (REBUILT, "rebuilt")])
def test_a_deploy_needs_no_record_of_the_old_image(bench, rig, tmp_path, image, version):
    up_and_rebuild(bench, tmp_path, environment={"DECLARED": "kept"})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=image))
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    found = [rig.docker("exec", name, "sh", "-c", "echo $VERSION $DECLARED") for name in rig.names()]
    assert found == [f"{version} kept"] * 2


def test_a_scale_up_without_the_record_is_refused_with_the_remedy(bench, rig, tmp_path):
    up_and_rebuild(bench, tmp_path)
    outcome = bench.act(Kind.SCALE, bench.service(), replicas=2)
    assert (outcome.code, rig.names()) == ("image_missing", ["web-web-1"])
    assert f"deploy {REBUILT} first" in outcome.detail


def test_a_scale_up_without_the_record_is_refused_before_approval(bench, tmp_path):
    up_and_rebuild(bench, tmp_path)
    call = bench.call(Kind.SCALE, bench.service(), replicas=2)
    assert f"deploy {REBUILT} first" in (bench.actuator.refusal(call.request, call.service) or "")


def test_a_start_first_service_can_be_restarted_without_the_record(bench, rig, tmp_path):
    up_and_rebuild(bench, tmp_path, deploy={"update_config": {"order": "start-first"}})
    before = rig.started("web-web-1")
    succeeds(bench.act(Kind.RESTART, bench.service()))
    assert (rig.started("web-web-1") != before, rig.version("web-web-1")) == (True, "old")


def test_the_rollback_image_survives_a_rebuild_of_its_tag(bench, rig, tmp_path):
    up(rig, tmp_path, {"image": rig.build(REBUILT, "ENV VERSION=stable")})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    rig.build(REBUILT, "ENV VERSION=rebuilt")
    succeeds(bench.act(Kind.ROLLBACK, bench.service(), version=REBUILT))
    assert rig.version("web-web-1") == "stable"


def test_a_deploy_pulls_and_creates_for_the_platform_of_the_service(bench, rig, registry, tmp_path):
    up(rig, tmp_path, {"image": registry.publish("1"), "platform": f"linux/{FOREIGN}"})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=registry.publish("2")))
    assert rig.version("web-web-1") == f"2-{FOREIGN}"


def test_a_scale_up_keeps_the_platform_of_the_service(bench, rig, registry, tmp_path):
    up(rig, tmp_path, {"image": (image := registry.publish("1")), "platform": f"linux/{FOREIGN}"})
    rig.docker("pull", image)  # the engine now has it for its own platform too
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    # A clone copies VERSION, so only its files tell.
    assert rig.docker("exec", "web-web-2", "sh", "-c", "echo /built-for-*") == f"/built-for-{FOREIGN}"


def test_a_deploy_keeps_the_platform_if_the_engine_has_the_tag_for_its_own(bench, rig, registry, tmp_path):
    up(rig, tmp_path, {"image": registry.publish("1"), "platform": f"linux/{FOREIGN}"})
    rig.docker("pull", image := registry.publish("2"))
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=image))
    assert rig.version("web-web-1") == f"2-{FOREIGN}"
