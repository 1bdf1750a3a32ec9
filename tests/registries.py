"""Image registries on loopback: a scriptable one, and Debian's with a password."""

import base64
import gzip
import hashlib
import io
import json
import socket
import subprocess
import tarfile
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import httpx2

from tests.acceptance.cli.world import eventually
from tests.kubernetes_rig.relay import pump
from tests.live.recovery.network import enter

OCI = "application/vnd.oci.image"
USER, PASSWORD = "robot", "registry-password"
HTPASSWD = f"{USER}:$2y$04$abcdefghijklmnopqrstuuvMfIFKvu0UMo4ROgipiW53f9qa5YK3q\n"
BASIC = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
SOURCE = "https://example.org/shop"
SERVES = 'trap "exit 0" TERM; echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!'


def sha256(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def described(kind, content):
    """A descriptor and its bytes."""
    data = content if isinstance(content, bytes) else json.dumps({**content, "mediaType": f"{OCI}.{kind}"}).encode()
    return {"mediaType": f"{OCI}.{kind}", "digest": sha256(data), "size": len(data)}, data


def image_objects(version, architecture="amd64", layer=b"", command=SERVES, built="2026-01-01"):
    """The layer, configuration and manifest of one image. `layer` is a tar archive."""
    platform = {"os": "linux", "architecture": architecture}
    labels = {"org.opencontainers.image.version": version, "org.opencontainers.image.source": SOURCE}
    settings = {"Env": ["PATH=/bin", f"VERSION={version}"], "Cmd": ["sh", "-c", command], "Labels": labels}
    packed = described("layer.v1.tar+gzip", gzip.compress(layer, 1, mtime=0))
    rootfs = {"type": "layers", "diff_ids": [sha256(layer)]}
    config = described(
        "config.v1+json", {**platform, "created": f"{built}T00:00:00Z", "config": settings, "rootfs": rootfs}
    )
    manifest = described("manifest.v1+json", {"schemaVersion": 2, "config": config[0], "layers": [packed[0]]})
    return packed, config, (manifest[0] | {"platform": platform}, manifest[1])


def index_of(manifests):
    return described("index.v1+json", {"schemaVersion": 2, "manifests": [descriptor for descriptor, _ in manifests]})


def login_file(folder, host):
    folder.mkdir(exist_ok=True)
    file = folder / "config.json"
    known = json.loads(file.read_text()) if file.exists() else {}
    file.write_text(json.dumps(known | {"auths": {host: {"auth": BASIC}}}))
    return file


class FakeRegistry(ThreadingHTTPServer):
    """`auth` is "", basic or bearer. `fault` may answer a request with a status, headers and a body."""

    daemon_threads = True

    def __init__(self, auth=""):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.auth, self.host = auth, f"127.0.0.1:{self.server_port}"
        self.objects, self.tags, self.requests = {}, defaultdict(dict), []
        self.pulls_left = None  # of a quota of 100
        self.fault, self.page_max, self.generation = lambda path: None, 1000, 0

    def push(self, name, tag, version=None, built="2026-01-01", **versions):
        """An index with an amd64 image, or with one image for each `architecture=version`. Returns its digest."""
        built = [image_objects(each, cpu, built=built) for cpu, each in (versions or {"amd64": version or tag}).items()]
        index = index_of([objects[-1] for objects in built])
        for descriptor, data in (*(each for objects in built for each in objects), index):
            self.objects[descriptor["digest"]] = descriptor["mediaType"], data
        self.tags[name][tag] = index[0]["digest"]
        return index[0]["digest"]

    def handle_error(self, *_):
        """Clients hang up."""

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def handle(self):
        if self.connection.recv(1, socket.MSG_PEEK).isalpha():  # clients try TLS first
            super().handle()

    def do_GET(self):
        self.server.requests.append(f"{self.command} {self.path}")
        status, headers, body = self.server.fault(self.path) or self.answer(urlsplit(self.path))
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_HEAD = do_POST = do_GET  # noqa: N815 - named by the base class

    def answer(self, url):
        registry, query, sent = self.server, parse_qs(url.query), self.headers.get("Authorization")
        if url.path == "/token":
            query |= parse_qs(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
            known = sent == f"Basic {BASIC}" or query.get("refresh_token") == [PASSWORD]
            token = {"token": f"{query['scope'][0]}/{registry.generation}", "expires_in": 300}
            return (200, {}, json.dumps(token).encode()) if known else (401, {}, b"")
        name, kind, item = url.path.removeprefix("/v2/").rsplit("/", 2)
        wanted = {"basic": f"Basic {BASIC}", "bearer": f"Bearer repository:{name}:pull/{registry.generation}"}
        if registry.auth and sent != wanted[registry.auth]:
            challenge = f'{registry.auth.title()} realm="http://{registry.host}/token",service="a, b"'
            return 401, {"WWW-Authenticate": challenge}, b""
        if name not in registry.tags:
            return 404, {}, b""
        if kind == "tags":
            rest = [tag for tag in sorted(registry.tags[name]) if tag > query.get("last", [""])[0]]
            page = rest[: min(int(query["n"][0]), registry.page_max)]
            link = {"Link": f'<{url.path}?n={len(page)}&last={page[-1]}>; rel="next"'} if rest != page else {}
            return 200, link, json.dumps({"name": name, "tags": page}).encode()
        digest = registry.tags[name].get(item, item)
        if digest not in registry.objects:
            return 404, {}, b""
        media_type, data = registry.objects[digest]
        headers = {"Content-Type": media_type, "Docker-Content-Digest": digest}
        if kind == "manifests" and registry.pulls_left is not None:
            registry.pulls_left -= self.command == "GET"
            headers |= {"ratelimit-limit": "100;w=21600", "ratelimit-remaining": f"{registry.pulls_left};w=21600"}
        return 200, headers, data

    def log_message(self, *_):
        pass


def busybox_layer():
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as files:
        for name in ("bin", "tmp"):
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode = tarfile.DIRTYPE, 0o1777
            files.addfile(folder)
        files.add("/bin/busybox", "bin/busybox")
        for name in set(subprocess.check_output(["/bin/busybox", "--list"], text=True).split()) - {"busybox"}:
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            files.addfile(link)
    return archive.getvalue()


class RealRegistry:
    def __init__(self, host, http):
        self.host, self.http, self.layer = host, http, busybox_layer()

    def push(self, name, tag, version, command=SERVES):
        """A multi-platform image that answers `version` on port 8080. Returns its digest."""
        built = [image_objects(version, cpu, self.layer, command) for cpu in ("amd64", "arm64")]
        for descriptor, data in (each for objects in built for each in objects[:2]):
            upload = httpx2.URL(self.http.post(f"/v2/{name}/blobs/uploads/").headers["location"])
            self.http.put(upload.copy_merge_params({"digest": descriptor["digest"]}), content=data).raise_for_status()
        index = index_of([objects[-1] for objects in built])
        for item, (descriptor, data) in (*((each[-1][0]["digest"], each[-1]) for each in built), (tag, index)):
            headers = {"Content-Type": descriptor["mediaType"]}
            self.http.put(f"/v2/{name}/manifests/{item}", content=data, headers=headers).raise_for_status()
        return index[0]["digest"]


@contextmanager
def registry_process(folder, host, **settings):
    """Debian's registry, in the network of the calling thread."""
    settings |= {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(folder)}}, "http": {"addr": host}}
    (folder / "config.yml").write_text(json.dumps(settings))
    command = ["docker-registry", "serve", folder / "config.yml"]
    with (folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            eventually(lambda: "listening on" in (folder / "log").read_text())
            yield
        finally:
            process.kill()


@contextmanager
def real_registry(folder, rig_folder):
    """It has one address, on the loopback of both this machine and the rig."""
    address = _new_address()
    host = f"127.0.0.1:{address[1]}"
    folder.mkdir()
    (folder / "htpasswd").write_text(HTPASSWD)
    auth = {"htpasswd": {"realm": "test", "path": str(folder / "htpasswd")}}
    with registry_process(folder, host, auth=auth), ExitStack() as stack:
        with ThreadPoolExecutor(1, initializer=enter, initargs=[rig_folder]) as inside:
            listener = stack.enter_context(inside.submit(socket.create_server, address).result())
        stack.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=_forward, args=(listener, address), daemon=True).start()
        client = httpx2.Client(base_url=f"http://{host}", auth=(USER, PASSWORD), trust_env=False, timeout=60)
        yield RealRegistry(host, stack.enter_context(client))


_USED = set()


def _new_address():
    """The engine still has the images of an earlier test's registry."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        if (address := free.getsockname()) in _USED:
            return _new_address()
    _USED.add(address)
    return address


def _forward(listener, address):
    def both_ways(inner):
        with suppress(OSError), inner, socket.create_connection(address) as outer:
            back = threading.Thread(target=pump, args=(outer, inner), daemon=True)
            back.start()
            pump(inner, outer)
            back.join()

    with suppress(OSError):
        while True:
            threading.Thread(target=both_ways, args=listener.accept()[:1], daemon=True).start()
