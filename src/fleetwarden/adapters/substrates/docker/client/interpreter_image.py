"""Pack the plane's own Python as the root file system of an image, so that helpers need no registry.

It has the standard library and the shared libraries which that loads, each at its path on this machine. A selection of
modules would not do, since the standard library imports many of its own only when they are used.
"""

import io
import os
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from importlib.util import cache_from_source
from pathlib import Path

BINARY = "/usr/local/bin/python3"
_MODULES = Path(os.__file__).parent.resolve()  # a version manager's link would not be in the image
_UNUSED = re.compile(r"(site|dist)-packages|config-.*|_?test.*|_?tkinter.*|idlelib|ensurepip|pydoc_data|__pycache__")
_LIBRARY = re.compile(r"(/\S+) \(0x")


def packed() -> tuple[bytes, str]:
    """Return the tar archive, and the search path of its libraries. Raises OSError or CalledProcessError."""
    python = os.path.realpath(sys.executable)
    own = {python, *_standard_library()}
    binaries = [python, *(each for each in own if each.endswith(".so"))]
    libraries = {os.path.normpath(each) for each in _LIBRARY.findall(_output("ldd", *binaries))}
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        for path in sorted({*map(os.path.normpath, own), *libraries}):
            tar.add(path, filter=_readable)
        tar.addfile(_member(str(_MODULES / "lib-dynload"), tarfile.DIRTYPE))  # Python looks for it
        if python != BINARY:
            tar.addfile(_member(BINARY, tarfile.SYMTYPE, python))
    return archive.getvalue(), ":".join(sorted({str(Path(each).parent) for each in libraries}))


def _standard_library() -> Iterator[str]:
    """Yield the files of its modules, with their compiled forms."""
    for folder, folders, names in os.walk(_MODULES):
        folders[:] = [each for each in folders if not _UNUSED.fullmatch(each)]
        for path in (f"{folder}/{name}" for name in names if not _UNUSED.fullmatch(name)):
            if path.endswith(".so"):
                yield path
            elif path.endswith(".py"):
                yield from filter(os.path.isfile, (path, cache_from_source(path)))


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout  # noqa: S603


def _readable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname, member.mode = 0, 0, "", "", 0o755
    return member


def _member(path: str, kind: bytes, target: str = "") -> tarfile.TarInfo:
    member = tarfile.TarInfo(path.lstrip("/"))
    member.type, member.linkname = kind, target
    return _readable(member)
