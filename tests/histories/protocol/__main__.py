"""Replay one seed and print its history: `python -m tests.histories.protocol --seed N [--fault Name] [--until M]`.

With `--until M` all seeds from N to M - 1 are run, and only those that fail are printed.
"""

import argparse
import sys
import time

from tests.histories.protocol.history import Verdict, run
from tests.histories.protocol.planted import FAULTS, Planted
from tests.histories.protocol.planted_alerts import ALERTS
from tests.histories.protocol.planted_approvals import VOTES
from tests.histories.protocol.planted_external import OUTSIDE
from tests.histories.protocol.planted_hosts import OWNERSHIP
from tests.histories.protocol.planted_intents import INTENTS
from tests.histories.protocol.planted_overrides import OVERRIDES
from tests.histories.protocol.planted_seals import SEALS
from tests.histories.protocol.planted_versions import VERSIONS
from tests.histories.protocol.planted_watches import WATCHES
from tests.histories.protocol.reporting import quiet, told

ALL = (*FAULTS, *OVERRIDES, *INTENTS, *WATCHES, *ALERTS, *OUTSIDE, *VOTES, *VERSIONS, *SEALS, *OWNERSHIP)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.histories.protocol", description=__doc__)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--until", type=int, help="run all seeds up to this one, it excluded")
    parser.add_argument("--fault", choices=sorted(fault.__name__ for fault in ALL), help="plant this fault")
    args = parser.parse_args()
    faults = {fault.__name__: fault for fault in ALL}
    quiet()

    def one(seed: int, *, whole: bool) -> Verdict:
        planted: Planted | None = faults[args.fault]() if args.fault else None
        return run(seed, planted, whole=whole)

    if args.until is None:
        verdict = one(args.seed, whole=True)
        print("\n".join(verdict.lines))
        print(f"\n{verdict.figures}\n" + ("\n".join(verdict.findings) or "every promise held"))
        return 1 if verdict.findings else 0
    began, failed = time.perf_counter(), 0
    for seed in range(args.seed, args.until):
        verdict = one(seed, whole=False)
        if verdict.findings:
            failed += 1
            print(told(verdict))
    count = args.until - args.seed
    print(f"{count} histories, {failed} failed, {(time.perf_counter() - began) / count * 1000:.1f} ms each")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
