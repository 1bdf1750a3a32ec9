"""Images made of installed programs and the libraries that they link, pushed to a registry on the rig's loopback."""

import gzip
import io
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
from datetime import UTC, datetime
from pathlib import Path

import httpx2

from scripts.components import postgresql_binaries
from tests.registries import busybox_layer, described, sha256

APP, PORT = Path(__file__).with_name("app"), 8080
PYTHON, STDLIB = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib")).resolve()
UNUSED = re.compile(r"(^|/)(site-packages|test|idlelib|ensurepip|bitcode|man|config-3[^/]*)/|\.opt-\d|llvmjit|tkinter")
ACCOUNTS = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\npostgres:x:999:0::/tmp:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
}


def _tree(source, target=None):
    """Files by their path in the image."""
    source, target = Path(source), Path(target or source)
    names = (path.relative_to(source) for path in (source, *source.rglob("*")) if path.is_file())
    return {target / name: source / name for name in names if not UNUSED.search(str(name))}


def _archive(files, texts):
    linked = [path for path in files.values() if ".so" in path.suffixes or path.stat().st_mode & 0o100]
    listing = subprocess.run(["ldd", *linked], capture_output=True, text=True, check=False).stdout
    libraries = {Path(os.path.normpath(name)) for name in re.findall(r"\s(/\S+) \(0x", listing)}
    # A wheel's own are beside it. From a checkout in /tmp, they would make the image's /tmp read-only.
    libraries = {path for path in libraries if not path.is_relative_to(sysconfig.get_path("platlib"))}
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w", dereference=True, format=tarfile.GNU_FORMAT) as tar:
        for target, source in (files | {path: path for path in libraries}).items():
            tar.add(source, target)
        for name, text in texts.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def folder_layer(folder):
    return _archive(_tree(folder, "/app"), {})


def writable_layer(name):
    """A folder in which any user can write, also in a volume that is mounted there."""
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as tar:
        entry = tarfile.TarInfo(name)
        entry.type, entry.mode = tarfile.DIRTYPE, 0o777
        tar.addfile(entry)
    return packed.getvalue()


def python_layer():
    return _archive(_tree(PYTHON) | _tree(STDLIB) | _tree(APP, "/app"), ACCOUNTS)


def shop_layer():
    """Debian's PostgreSQL, Redis and nginx, and the client libraries of this environment."""
    postgresql = postgresql_binaries().parent
    files = _tree(postgresql) | _tree(f"/usr/share/postgresql/{postgresql.name}") | _tree("/usr/share/zoneinfo/UTC")
    for program in ("redis-server", "nginx"):
        files |= _tree(shutil.which(program), f"/bin/{program}")
    for package in ("psycopg", "psycopg_binary", "psycopg_binary.libs", "redis"):
        files |= _tree(Path(sysconfig.get_path("platlib"), package), f"/app/{package}")
    return _archive(files, {"var/lib/nginx/.keep": ""})


class Images:
    """All images share their layers, and differ in their command and label."""

    def __init__(self, http, *, shop):
        self.http, self.layers, self.rootfs = http, [], {"type": "layers", "diff_ids": []}
        self.path = f"/bin:{postgresql_binaries()}" if shop else "/bin"
        for archive in (busybox_layer(), python_layer(), *([shop_layer()] if shop else [])):
            self.add_layer(archive)
        self.architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
        self.created = {}  # a build that is pushed again keeps its digest

    def add_layer(self, archive):
        self.rootfs["diff_ids"].append(sha256(archive))
        self.layers.append(self._upload("layers", "layer.v1.tar+gzip", gzip.compress(archive, 1)))

    def _upload(self, repository, kind, content):
        descriptor, data = described(kind, content)
        url = httpx2.URL(self.http.post(f"/v2/{repository}/blobs/uploads/").headers["location"])
        self.http.put(url.copy_merge_params({"digest": descriptor["digest"]}), content=data).raise_for_status()
        return descriptor

    def push(self, fleet, service, tag, build):
        settings = {
            "Env": [f"PATH={self.path}", f"SERVICE={service}", "CONTROL=/soak/control.sock", "PGDATA=/data/pg"],
            "Cmd": [str(PYTHON), "-BS", "/app/replica.py", build.tag, str(PORT)],
            "Labels": {"soak": fleet},
        }
        self.publish(f"{fleet}/{service}", tag, settings)

    def publish(self, repository, tag, settings):
        config = {"os": "linux", "architecture": self.architecture, "config": settings, "rootfs": self.rootfs}
        config["created"] = self.created.setdefault((repository, repr(settings)), datetime.now(UTC).isoformat())
        for layer in self.layers:
            self.http.post(f"/v2/{repository}/blobs/uploads/?mount={layer['digest']}&from=layers").raise_for_status()
        parts = {"config": self._upload(repository, "config.v1+json", config), "layers": self.layers}
        descriptor, data = described("manifest.v1+json", {"schemaVersion": 2, **parts})
        headers = {"Content-Type": descriptor["mediaType"]}
        self.http.put(f"/v2/{repository}/manifests/{tag}", content=data, headers=headers).raise_for_status()
        return descriptor["digest"]
