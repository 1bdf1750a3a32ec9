"""`make year`: play a year of releases on a real Compose stack and its twin. It exits 1 if a check fails."""

import argparse
import json
import random
import signal
import sys
import tempfile
from pathlib import Path

from scripts.components import COMPONENTS
from tests.histories.guarantees.soak.sites import NEEDS
from tests.histories.guarantees.story import COMPOSE
from tests.histories.guarantees.year.play import START_FIRST, play
from tests.histories.guarantees.year.releases import KINDS, generate, releases_of
from tests.histories.guarantees.year.report import report
from tests.live.recovery.waiting import INTERRUPTED


def main():
    parser = argparse.ArgumentParser(prog="make year", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="default: random")
    parser.add_argument("--releases", type=int, default=50, help="default: 50")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, help="play these releases instead, without events")
    parser.add_argument("--start-first", action="store_true", help="deploy without downtime, and so without a snapshot")
    parser.add_argument("--rollout", type=json.loads, default={}, help="further settings of web and worker, as JSON")
    options = parser.parse_args()
    if options.releases < 1:
        parser.error("--releases must be at least 1")
    for name in NEEDS[COMPOSE]:
        if COMPONENTS[name].find() is None:
            return f"{name} is missing. Get it: {COMPONENTS[name].how_to_get}"
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: INTERRUPTED.set())
    folder = Path(tempfile.mkdtemp(prefix="fw-year-", dir="/tmp"))
    print(f"Seed {options.seed}. The plane's files and messages are in {folder}.", flush=True)
    chosen = options.kinds and releases_of((kind, "") for kind in options.kinds)
    rollout = START_FIRST | options.rollout if options.start_first else options.rollout
    year = play(chosen or generate(options.seed, options.releases), folder, rollout)
    print(report(year))
    return bool(year.findings)


if __name__ == "__main__":
    sys.exit(main())
