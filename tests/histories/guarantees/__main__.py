"""Play simulated histories: `python -m tests.histories.guarantees`.

With SEED, shrink one history and print it. With FIRST END, play a range.
"""

import argparse
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from tests.histories.guarantees import messages, stored
from tests.histories.guarantees.simulated.world import play, play_to_end
from tests.histories.guarantees.story import (
    generate,
    generate_application,
    generate_clock_steps,
    generate_decisions,
    generate_fixes,
    generate_halts,
    generate_host_faults,
    generate_interruptions,
    generate_outages,
    generate_rare_passes,
    generate_rejections,
    generate_releases,
    generate_symptoms,
    generate_withdrawals,
    shrink,
)


def _judged(story):
    return play(story)[0]


def _show(story, rule):
    def broken(story):
        return [each.rule for each in _judged(story) if rule in (None, each.rule)]

    if rules := broken(story):
        story = shrink(story, lambda simpler: rules[0] in broken(simpler))
    sys.stdout.write(f"{play(story)[1]}\n")
    return bool(rules)


def _survey(generate, seeds, processes, *, listed):
    histories, lines = Counter(), []
    with ProcessPoolExecutor(processes) as pool:
        for seed, (found, trace) in zip(seeds, pool.map(play_to_end, map(generate, seeds)), strict=True):
            lines += messages.lines_of(trace) * listed
            histories["failed" if found else "passed"] += 1
            sys.stdout.writelines(f"{seed} {generate(seed).platform}: {each}\n" for each in found)
            sys.stdout.flush()
    sys.stdout.write(messages.listing(lines))
    sys.stdout.writelines(f"{count:6} {outcome}\n" for outcome, count in histories.most_common())
    return bool(histories["failed"])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", type=int)
    parser.add_argument("end", type=int, nargs="?")
    parser.add_argument("--processes", type=int, default=1)
    parser.add_argument("--rule", help="shrink to a failure of this rule")
    parser.add_argument("--messages", action="store_true", help="list each wording in the messages of a range")
    for flag, generator, subject in (
        ("--releases", generate_releases, "several releases of one service"),
        ("--symptoms", generate_symptoms, "releases that run without serving, and their alerts"),
        ("--application", generate_application, "services that share an image"),
        ("--interruptions", generate_interruptions, "a release with a job or a snapshot that is interrupted"),
        ("--fixes", generate_fixes, "failing fixes of a release with a snapshot"),
        ("--decisions", generate_decisions, "a bad release, a fix that may need a person, and what they decide"),
        ("--outages", generate_outages, "a release whose database has outages"),
        ("--hosts", generate_host_faults, "a restart of the engine, a lost network, or data at risk"),
        ("--withdrawals", generate_withdrawals, "a release that ends between its job and its first replica"),
        ("--rejections", generate_rejections, "an update or rollback of which the engine rejects a write"),
        ("--halts", generate_halts, "an update with a snapshot, or its rollback, that ends halfway"),
        ("--clock", generate_clock_steps, "a step of the clock, with or without a window for deploys"),
        ("--rare-passes", generate_rare_passes, "the general histories under the reconciler's built-in interval"),
    ):
        parser.add_argument(flag, dest="generator", action="store_const", const=generator, help=f"play {subject}")
    parser.add_argument("--stored", choices=stored.SETS, help="play stories of this file in stories/, by their numbers")
    parser.add_argument("--yaml", action="store_true", help="print the story as an entry of such a file")
    given = parser.parse_args()
    generator = stored.stories(given.stored).get if given.stored else given.generator or generate
    if given.yaml:
        sys.stdout.write(stored.as_yaml(given.first, generator(given.first)))
        sys.exit()
    if given.end is None:
        sys.exit(_show(generator(given.first), given.rule))
    seeds = [seed for seed in range(given.first, given.end) if generator(seed) is not None]
    sys.exit(_survey(generator, seeds, given.processes, listed=given.messages))
