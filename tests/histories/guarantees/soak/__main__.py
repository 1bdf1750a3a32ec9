"""`make soak`: play generated histories on a real substrate. It exits 1 if one fails, or if none finishes."""

import argparse
import os
import random
import signal
import sys
import tempfile
from pathlib import Path

from scripts.components import COMPONENTS
from tests.histories.guarantees.soak.runner import soak
from tests.histories.guarantees.soak.sites import NEEDS, site_for
from tests.live.recovery.waiting import INTERRUPTED

STORIES_MAX = 8  # each takes at least two of the engine's 30 networks


def arguments():
    parser = argparse.ArgumentParser(prog="make soak", description=__doc__)
    parser.add_argument("platform", choices=NEEDS)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="the first seed (default: random)")
    parser.add_argument("--minutes", type=int, default=40, help="the time limit (default: 40)")
    parser.add_argument("--stories", type=int, default=3, help="concurrent stories (default: 3)")
    options = parser.parse_args()
    if options.minutes < 1 or not 1 <= options.stories <= STORIES_MAX:
        parser.error(f"--minutes must be at least 1, and --stories 1 to {STORIES_MAX}")
    return options


def main():
    options = arguments()
    os.environ.pop("FLEETWARDEN_TEST_KUBECONFIG", None)  # it needs the private cluster's network and node
    for name in NEEDS[options.platform]:
        if COMPONENTS[name].find() is None:
            return f"{name} is missing. Get it: {COMPONENTS[name].how_to_get}"
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: INTERRUPTED.set())
    folder = Path(tempfile.mkdtemp(prefix=f"fw-soak-{options.platform}-", dir="/tmp"))
    os.environ["RIG_SHARE"] = str(folder)
    print(f"Traces and the planes' files are in {folder}.", flush=True)
    with site_for(options.platform) as site:
        outcomes = soak(site, folder, options)
    print(", ".join(f"{number} {outcome}" for outcome, number in outcomes.most_common()))
    if not any(folder.iterdir()):
        folder.rmdir()
    return bool(outcomes["failed"] or outcomes["error"] or not outcomes["passed"])


if __name__ == "__main__":
    sys.exit(main())
