"""Pack the plane's own Python as the root file system of an image, so that helpers need no registry.

It has only the modules that the helpers import and the libraries that those load, each at its path on this machine.
"""

from __future__ import annotations

import io
import os
import re
import subprocess
import sys
import tarfile
from collections.abc import Collection
from pathlib import Path

__all__ = ["BINARY", "packed"]

BINARY = "/usr/local/bin/python3"
_LIST_MODULES = """
import sys
for name in sys.argv[1:]:
    __import__(name)
for module in list(sys.modules.values()):
    print(getattr(module, "__file__", ""), getattr(module.__spec__, "cached", None) or "", sep="\\n")
"""
_LIBRARY = re.compile(r"(/\S+) \(0x")


def packed(modules: Collection[str]) -> tuple[bytes, str]:
    """Return the tar archive, and the search path of its libraries. Raises OSError or CalledProcessError."""
    python = os.path.realpath(sys.executable)
    listed = _output(python, "-I", "-S", "-c", _LIST_MODULES, "encodings.utf_8", "encodings.ascii", *modules)
    own = {python, os.__file__, *filter(os.path.isfile, listed.splitlines())}
    binaries = [python, *(each for each in own if each.endswith(".so"))]
    libraries = {os.path.normpath(each) for each in _LIBRARY.findall(_output("ldd", *binaries))}
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        for path in sorted({*map(os.path.normpath, own), *libraries}):
            tar.add(path, filter=_readable)
        tar.addfile(_member(str(Path(os.__file__).with_name("lib-dynload")), tarfile.DIRTYPE))  # Python looks for it
        if python != BINARY:
            tar.addfile(_member(BINARY, tarfile.SYMTYPE, python))
    return archive.getvalue(), ":".join(sorted({str(Path(each).parent) for each in libraries}))


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout  # noqa: S603


def _readable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname, member.mode = 0, 0, "", "", 0o755
    return member


def _member(path: str, kind: bytes, target: str = "") -> tarfile.TarInfo:
    member = tarfile.TarInfo(path.lstrip("/"))
    member.type, member.linkname = kind, target
    return _readable(member)
