"""Create the virtual environment for `make`, or reuse it if nothing has changed.

This runs before anything is installed, so it uses only the standard library. The environment contains exactly the
hashed lock, plus this checkout in editable form. A stamp holds a digest of all inputs; while it matches, a call takes a
few milliseconds. uv is optional, and is used if on PATH because it is several times faster.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOCKS = {"runtime": ROOT / "requirements.lock", "dev": ROOT / "requirements-dev.lock"}
STAMP = "fleetwarden-stamp.json"


def main() -> int:
    """Bring the environment up to date, or say in one line why that failed."""
    parser = argparse.ArgumentParser(description="Make or update the virtual environment.")
    parser.add_argument("content", choices=sorted(LOCKS), help="runtime: to run it; dev: also to test it")
    parser.add_argument("--venv", type=Path, default=ROOT / ".venv")
    parser.add_argument("--this-python", action="store_true", help="replace an environment of another interpreter")
    asked = parser.parse_args()
    venv: Path = asked.venv.absolute()
    with only_one(venv):
        if is_older(venv) or (asked.this_python and not runs_this_python(venv)):
            remove_interpreter(venv)
        if is_current(venv, asked.content):
            return 0
        started = time.monotonic()
        print(f"Preparing {venv.name} ({asked.content}) ...", flush=True)
        try:
            install(venv, asked.content)
        except subprocess.CalledProcessError as failure:
            print(f"fleetwarden: could not prepare {venv.name}: {failure}", file=sys.stderr)
            return 1
        stamp = {"content": asked.content, "digest": digest(asked.content)}
        (venv / STAMP).write_text(json.dumps(stamp) + "\n")
        print(f"Ready after {time.monotonic() - started:.0f} s.", flush=True)
    return 0


@contextlib.contextmanager
def only_one(venv: Path) -> Iterator[None]:
    """Serialise concurrent make runs in one checkout. The kernel releases the lock when its holder exits."""
    with venv.with_name(venv.name + ".lock").open("w") as handle:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield


def digest(content: str) -> str:
    """Return a digest of the environment's inputs, without the tool sections of pyproject.toml."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    decisive = {key: project.get(key) for key in ("build-system", "project", "dependency-groups")}
    decisive["hatch"] = project["tool"]["hatch"]
    seen = hashlib.sha256(LOCKS[content].read_bytes())
    seen.update(json.dumps(decisive, sort_keys=True).encode())
    seen.update(str(ROOT).encode())  # scripts and the editable install hold this path
    return seen.hexdigest()


def is_current(venv: Path, content: str) -> bool:
    """Whether the stamp matches. A dev environment also satisfies the runtime one."""
    try:
        stamp = json.loads((venv / STAMP).read_text())
    except OSError, ValueError:
        return False
    if not (venv / "bin" / "python").exists():
        return False
    return any(stamp == {"content": enough, "digest": digest(enough)} for enough in dict.fromkeys((content, "dev")))


def is_older(venv: Path) -> bool:
    """Whether the environment was made from an earlier Python release than the one that runs this script."""
    minors = (re.match(r"python3\.(\d+)", folder.name) for folder in venv.glob("lib/python3.*"))
    return any(int(minor[1]) < sys.version_info.minor for minor in minors if minor)


def runs_this_python(venv: Path) -> bool:
    """Whether the environment was made from the interpreter that runs this script."""
    command = [str(venv / "bin" / "python"), "-I", "-c", "import sys; print(sys.base_prefix, sys.hexversion)"]
    try:
        found = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    except OSError:
        return False
    prefix, _, version = found.strip().rpartition(" ")
    return version == str(sys.hexversion) and Path(prefix).resolve() == Path(sys.base_prefix).resolve()


def remove_interpreter(venv: Path) -> None:
    """Remove the interpreter and its packages. The components that the tests have downloaded stay."""
    (venv / STAMP).unlink(missing_ok=True)
    for folder in ("bin", "include", "lib"):
        shutil.rmtree(venv / folder, ignore_errors=True)


def install(venv: Path, content: str) -> None:
    """Create the environment if needed, install the lock and this checkout, and compile what was installed."""
    python = venv / "bin" / "python"
    lock = LOCKS[content]
    # The lock is complete, so nothing needs to be resolved. Compiling is left to the end, where it uses every core.
    options = ["--quiet", "--no-deps", "--require-hashes", "--requirement", str(lock)]
    editable = ["--quiet", "--no-deps", "--no-build-isolation", "--editable", str(ROOT)]
    (venv / STAMP).unlink(missing_ok=True)
    uv = shutil.which("uv")
    if not (uv and installed_by_uv(uv, venv, options, editable)):
        if not (venv / "bin" / "pip").exists():
            run(sys.executable, "-m", "venv", str(venv))
        pip = [str(python), "-m", "pip", "--disable-pip-version-check"]
        with tempfile.NamedTemporaryFile("w", suffix=".lock") as only_pip:
            only_pip.write(pin_of("pip", lock))
            only_pip.flush()
            run(*pip, "install", "--quiet", "--no-deps", "--require-hashes", "--requirement", only_pip.name)
        run(*pip, "install", "--no-compile", *options)
        run(*pip, "install", *editable)
    # A file that does not compile, such as a package's template, is not an error.
    subprocess.run([str(python), "-m", "compileall", "-qq", "-j", "0", str(venv / "lib")], check=False)


def installed_by_uv(uv: str, venv: Path, options: list[str], editable: list[str]) -> bool:
    """Try to install with uv. Its index may be configured differently from pip's, so a failure is not final."""
    os.environ.setdefault("UV_PYTHON_DOWNLOADS", "never")
    os.environ.setdefault("UV_NO_PROGRESS", "1")
    python = venv / "bin" / "python"
    try:
        if not python.exists():
            run(uv, "venv", "--quiet", "--seed", "--python", sys.executable, str(venv))
        run(uv, "pip", "install", "--python", str(python), *options)
        run(uv, "pip", "install", "--python", str(python), *editable)
    except subprocess.CalledProcessError:
        print("uv could not do it; using pip.", file=sys.stderr)
        return False
    return True


def pin_of(name: str, lock: Path) -> str:
    """One entry of a lock, with its hashes."""
    entry = re.search(rf"^{name}==(?:.*\\\n)*.*\n", lock.read_text(), re.MULTILINE)
    assert entry, f"{lock.name} does not pin {name}"
    return entry.group()


def run(*command: str) -> None:
    """Run a command, and raise if it fails."""
    subprocess.run(command, check=True, cwd=ROOT, stdin=subprocess.DEVNULL)


if __name__ == "__main__":
    sys.exit(main())
