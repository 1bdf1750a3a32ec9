"""`make trial`: run each case with and without the plane, print the table, and exit 1 unless every case is ok."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext
from fnmatch import fnmatch
from pathlib import Path

from scripts.components import COMPONENTS, in_ci
from tests.docker_rig import ROOT, private_engine
from tests.kubernetes_rig.cluster import running_cluster
from tests.live.recovery import release, table
from tests.live.recovery.runner import CASES, run_cases
from tests.live.recovery.sites import docker_site, host_site, kubernetes_site
from tests.live.recovery.waiting import INTERRUPTED

ENGINES = {
    "docker": (private_engine, docker_site),
    "kubernetes": (running_cluster, kubernetes_site),
    "nginx": (nullcontext, host_site),
}


def arguments():
    parser = argparse.ArgumentParser(prog="make trial", description=__doc__)
    parser.add_argument("patterns", nargs="*", default=[""], help="globs for parts of the names of cases")
    parser.add_argument("--list", action="store_true", help="only print the names")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="run the fleetwarden in this checkout's .venv")
    parser.add_argument("--jobs", type=int, default=5, help="concurrent cases on each engine (default: 5)")
    parser.add_argument("--output", type=Path, default=ROOT / ".benchmarks/trial.md", help="the file for the table")
    options = parser.parse_args()
    options.cases = [case for case in CASES if any(fnmatch(case.name, f"*{glob}*") for glob in options.patterns)]
    options.checkout = options.checkout.resolve()
    if not options.cases:
        parser.error("no case matches; --list prints their names")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if not (options.checkout / ".venv/bin/fleetwarden").exists():
        parser.error(f"{options.checkout} has no .venv; run make venv there")
    return options


def runnable(cases):
    """Exit if an engine is missing.  A missing proxy skips its cases, except in CI."""
    for engine in sorted({case.engine for case in cases} - {"nginx"}):
        if COMPONENTS[engine].find() is None:
            sys.exit(f"{engine} is missing. Get it: {COMPONENTS[engine].how_to_get}")
    for proxy in sorted({case.proxy for case in cases if case in release.CASES}):
        if COMPONENTS[proxy].find() is None:
            reason = f"{proxy} is missing. Get it: {COMPONENTS[proxy].how_to_get}"
            cases = [case for case in cases if case not in release.CASES or case.proxy != proxy]
            if in_ci() or not cases:
                sys.exit(reason)
            print(f"Skipping release/{proxy}: {reason}")
    return cases


def run_engine(engine, cases, checkout, folder, jobs):
    if not (cases := [case for case in cases if case.engine == engine]):
        return {}
    start, site = ENGINES[engine]
    with ExitStack() as stack:
        shared = stack.enter_context(site(stack.enter_context(start())))
        return run_cases(cases, shared, checkout, folder, jobs)


def main():
    options, started = arguments(), time.monotonic()
    if options.list:
        print("\n".join(case.name for case in options.cases))
        return 0
    os.environ.pop("FLEETWARDEN_TEST_KUBECONFIG", None)  # the trial needs the private cluster's network and node
    options.cases = runnable(options.cases)
    releases = [case for case in options.cases if case in release.CASES]
    others = [case for case in options.cases if case not in releases]
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: INTERRUPTED.set())
    folder, found = Path(tempfile.mkdtemp(prefix="fw-trial-", dir="/tmp")), {}  # the rigs see /tmp
    with ThreadPoolExecutor() as pool:
        for results in pool.map(
            lambda engine: run_engine(engine, others, options.checkout, folder, options.jobs), ENGINES
        ):
            found |= results
    for engine in ENGINES:  # their load needs the machine to itself
        found |= run_engine(engine, releases, options.checkout, folder, jobs=1)
    text = table.render({case.name: found[case.name] for case in options.cases})
    options.output.parent.mkdir(parents=True, exist_ok=True)
    options.output.write_text(text)
    print(f"\n{text}\nWritten to {options.output} after {time.monotonic() - started:.0f} s.")
    if all(table.status(name, result) == "ok" for name, result in found.items()):
        shutil.rmtree(folder)
        return 0
    print(f"Each case's samples and the plane's log and history are in {folder}.")
    return 1


if __name__ == "__main__":
    sys.exit(main())
