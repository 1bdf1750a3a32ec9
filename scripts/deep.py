"""The deep tier in named parts. Without a name it runs them all; `--summary` only shows their last results."""

import argparse
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
RESULTS = ROOT / ".deep-results"  # one file for each part, so that a run of many hours can be continued
HISTORIES, GENERAL = "tests/histories/guarantees/test_histories.py", "test_the_guarantees_hold["
_BY_PATH = {  # a test without an engine belongs to the first that names it
    "crash": ("tests/acceptance/crash",),
    "histories": (f"{HISTORIES}::{GENERAL}",),
    "releases": (HISTORIES,),
    "kills": ("tests/histories/guarantees/test_kills.py",),
    "rejections": ("tests/histories/guarantees/test_rejections.py",),
    "guarantees": ("tests/histories/guarantees", "tests/histories/policy"),
    "simulation": ("tests/histories/protocol",),
    "acceptance": ("tests/acceptance",),
    "units": ("tests",),
}
DOCKER = ("containerd", "overlay2", "compose2", "podman")  # the configurations of tests/docker_rig.py
GROUPS = (*(f"docker-{name}" for name in DOCKER), "kubernetes", *_BY_PATH)
SHARDS = {f"docker-{name}": 3 for name in DOCKER} | {"releases": 3}
SHARDS |= dict.fromkeys(("crash", "histories", "rejections", "guarantees", "simulation", "acceptance"), 2)


def parts_of(group: str) -> list[str]:
    return [f"{group}.{number + 1}" for number in range(SHARDS[group])] if group in SHARDS else [group]


PARTS = tuple(part for group in GROUPS for part in parts_of(group))


def selection(part: str) -> list[str]:
    """Its arguments for pytest."""
    group, _, number = part.partition(".")
    shard = [f"--shard={number}/{SHARDS[group]}"] if number else []
    if group not in _BY_PATH:
        return [f"--engine={group.partition('-')[0]}", *shard]
    earlier = [path for name in list(_BY_PATH)[: list(_BY_PATH).index(group)] for path in _BY_PATH[name]]
    return [
        "--engine=none",
        *shard,
        *(f"--deselect={path}" for path in earlier),
        *(path.rstrip("[") for path in _BY_PATH[group]),
    ]


def git(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=False)


def commit() -> str:
    """Return the current commit, with `+` if tracked files differ from it."""
    name = git("rev-parse", "--short", "HEAD").stdout.strip()
    changed = git("diff", "--quiet", "HEAD").returncode != 0
    return name + "+" * changed if name else "unknown"


def has_this_source(recorded: str) -> bool:
    """False also for a commit with uncommitted changes, which git cannot resolve."""
    return git("diff", "--quiet", recorded, "--", "src", "requirements.lock").returncode == 0


def passed_on_this_source(part: str) -> bool:
    last = last_result(part)
    return last is not None and last["result"] == "passed" and has_this_source(last["commit"])


def last_result(part: str) -> dict[str, Any] | None:
    file = RESULTS / f"{part}.json"
    return dict(json.loads(file.read_text())) if file.exists() else None


def run(part: str, more: list[str]) -> bool:
    """A run with further arguments may be partial, and is not recorded."""
    began, at = time.monotonic(), commit()
    docker = part.removeprefix("docker-").partition(".")[0] if part.startswith("docker-") else ""
    environment = os.environ | {"FLEETWARDEN_TEST_DEPTH": "full", "FLEETWARDEN_TEST_DOCKER": docker}
    workers = ["--numprocesses", os.environ.get("PYTEST_WORKERS", "3"), "--dist", "worksteal"]
    command = [sys.executable, "-m", "pytest", *workers, *selection(part), *more]
    code = subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode
    if not more and code in (0, 1):
        minutes = round((time.monotonic() - began) / 60, 1)
        result = {"result": "failed" if code else "passed", "commit": at, "minutes": minutes}
        RESULTS.mkdir(parents=True, exist_ok=True)
        (RESULTS / f"{part}.json").write_text(json.dumps(result) + "\n")
    return code == 0 or (bool(more) and code == 5)  # 5: no test was selected


def summary() -> str:
    lines = [f"The deep tier; this checkout is at {commit()}."]
    for part in PARTS:
        text = "not run"
        if last := last_result(part):
            text = "{result} at {commit}, in {minutes:.0f} min".format_map(last)
            text += "" if has_this_source(last["commit"]) else " (another source)"
        lines.append(f"  {part:<21}{text}")
    return "\n".join(lines)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Arguments after -- go to pytest.")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(GROUPS)}, or a shard such as crash.1")
    parser.add_argument("--summary", action="store_true")
    parser.add_argument("--remaining", action="store_true", help="skip the parts that have passed on this source")
    words = [*sys.argv[1:], "--"]
    options, more = parser.parse_args(words[: words.index("--")]), words[words.index("--") + 1 : -1]
    if unknown := set(options.parts) - {*GROUPS, *PARTS}:
        parser.error(f"unknown part {min(unknown)}; expected one of {', '.join(PARTS)}")
    chosen = [part for name in options.parts or GROUPS for part in parts_of(name)]
    chosen = [part for part in chosen if not (options.remaining and passed_on_this_source(part))]
    passed = [] if options.summary else [run(part, more) for part in chosen]
    print(summary())
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
