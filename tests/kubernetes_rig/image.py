"""Build an image of the plane from this interpreter and the locked runtime packages: no base image can be pulled."""

import hashlib
import io
import json
import re
import sys
import sysconfig
import tarfile
from contextlib import suppress
from functools import cache
from importlib import metadata
from pathlib import Path

from tests.kubernetes_rig.cluster import ROOT, SCRIPT, run

LAUNCHER = b"#!/python/bin/python\nimport sys\nfrom fleetwarden.cli import main\nsys.exit(main())\n"


def files():
    """Source paths by their path in the image."""
    library = Path(sysconfig.get_path("stdlib"))
    found = {"python/bin/python": Path(sys.executable)}
    for entry in library.iterdir():
        if not entry.name.startswith(("site-packages", "test", "config-", "idlelib", "ensurepip")):
            found |= {
                f"python/lib/{library.name}/{path.relative_to(library)}": path for path in (entry, *entry.rglob("*"))
            }
    native = [path for path in found.values() if path.suffix == ".so"]
    for name in re.findall(r"^([\w.-]+)==", (ROOT / "requirements.lock").read_text(), re.MULTILINE):
        with suppress(metadata.PackageNotFoundError):  # for another platform
            found |= {
                f"app/{file}": file.locate() for file in metadata.files(name) if not {"..", "tests"} & set(file.parts)
            }
    found |= {f"app/{path.relative_to(ROOT / 'src')}": path for path in (ROOT / "src").rglob("*")}
    native += [path for name, path in found.items() if name.startswith("app/") and path.suffix == ".so"]
    for path in map(Path, re.findall(r"(/\S+) \(0x", run("ldd", sys.executable, *native, check=False).stdout)):
        if "site-packages" not in path.parts:
            found[str(path)[1:] if path.name.startswith("ld-") else f"lib/{path.name}"] = path
    return {name: path for name, path in found.items() if path.is_file() and ".opt-" not in name}


def add(archive, name, content, mtime=0):
    info = tarfile.TarInfo(name)
    info.size, info.mode, info.mtime = len(content), 0o755, int(mtime)
    archive.addfile(info, io.BytesIO(content))


@cache
def load_plane_image(cluster):
    """Load localhost/fleetwarden:dev, with the user and entry point of deploy/Containerfile, into the rig."""
    layer, image = cluster.folder / "layer.tar", cluster.folder / "image.tar"
    with tarfile.open(layer, "w") as archive:
        add(archive, "python/bin/fleetwarden", LAUNCHER)
        for name, path in files().items():
            add(archive, name, path.read_bytes(), path.stat().st_mtime)
    with layer.open("rb") as file:
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"]}
    env = ["PATH=/python/bin", "PYTHONHOME=/python", "PYTHONPATH=/app", "LD_LIBRARY_PATH=/lib", "PYTHONUNBUFFERED=1"]
    config = {"Env": env, "User": "10001:10001", "Entrypoint": ["fleetwarden"], "Cmd": ["up"]}
    platform = {"os": "linux", "architecture": run("dpkg", "--print-architecture").strip()}
    manifest = [{"Config": "config.json", "RepoTags": ["localhost/fleetwarden:dev"], "Layers": ["layer.tar"]}]
    with tarfile.open(image, "w") as archive:
        add(archive, "manifest.json", json.dumps(manifest).encode())
        add(archive, "config.json", json.dumps({**platform, "config": config, "rootfs": rootfs}).encode())
        archive.add(layer, "layer.tar")
    with image.open("rb") as file:
        run(SCRIPT, "load", cluster.folder, stdin=file)
    layer.unlink()
    image.unlink()
