"""Builds suggested commands that work when pasted: same program, folder and plane. Tokens are never included."""

import os
import re
import shlex
import shutil
import sys
from pathlib import Path

NAME = "fleetwarden"
_MENTIONED = re.compile(
    rf"\b{NAME} (?=(?:init|up|down|status|explain|approvals|freeze|policy|decisions|executions|actions|work|reports"
    r"|journal|recover|token|db|docs|doctor)\b)"
)


def program() -> str:
    """Return how to invoke this program: `fleetwarden` if it is on the PATH, else a path or `python -m`.

    A relative invocation (as in `make up`, which sets its own PATH) is kept, since other terminals lack that PATH.
    """
    called = Path(sys.argv[0])
    if called.name == "__main__.py":
        return f"{_command_for_file(Path(sys.executable))} -m {NAME}"
    if not called.is_file():
        return NAME
    return _command_for_file(called) if called.is_absolute() else shlex.quote(from_here(called))


def _command_for_file(file: Path) -> str:
    """Return how to invoke a program: its bare name if the PATH leads to this file, else a usable path."""
    found = shutil.which(file.name)
    if found is not None and Path(found).samefile(file):
        return file.name
    return shlex.quote(from_here(file))


def from_here(path: Path) -> str:
    """Return a path as a user would type it: relative below the working directory, else absolute.

    The result contains no `..`.
    """
    real = Path(os.path.normpath(path.absolute()))
    try:
        return str(real.relative_to(Path.cwd()))
    except ValueError:
        return str(real)


def prefix(*, config: Path | None, url: str | None) -> str:
    """Return the program and the options that select the same plane. Pass None for defaults."""
    parts = [program()]
    if config is not None:
        parts += ["--config", shlex.quote(str(config))]
    if url is not None:
        parts += ["--url", shlex.quote(url)]
    return " ".join(parts)


def pasteable(text: str, words: str) -> str:
    """Replace the program name in each command that `text` mentions with the prefix `words`."""
    return _MENTIONED.sub(lambda _: f"{words} ", text)
