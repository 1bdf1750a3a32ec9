"""The figures of a year that has been played."""

from typing import NamedTuple

from tests.histories.guarantees.year.play import ANSWER_S, PLAYED_S, SAMPLE_S, failures
from tests.histories.guarantees.year.releases import BAD, GOOD
from tests.histories.guarantees.year.stack import RATE

ROWS = {
    **{kind: [kind] for kind in GOOD},
    "**good releases**": GOOD,
    **{kind: [kind] for kind in BAD},
    "**bad releases**": BAD,
    "prunes, backups and reboots": ["prune", "backup", "reboot"],
}
AIMS = (
    ("good", GOOD, "downtime_s", 1),
    ("good", GOOD, "failed_jobs", 1),
    ("bad", BAD, "downtime_s", 0.1),
)


class Figures(NamedTuple):
    downtime_s: float  # with each person's whole wait
    failed_requests: int  # as played
    failed_jobs: int
    set_aside: int  # acknowledged orders that only a copy has
    people: int


def figures(year, stack, kinds):
    periods = [period for period in year.periods if period.kind in kinds]
    orders = [order for period in periods for order in stack.client.between(period.start, period.end)]
    answers = [period.answered[stack.name] for period in periods if stack.name in period.answered]
    skipped = sum(failures(stack, at - SAMPLE_S, at) / SAMPLE_S * (ANSWER_S - PLAYED_S) for at in answers)
    failed = sum(not order.release for order in orders)
    acknowledged = {order.key for order in orders if order.release}
    set_aside = acknowledged & year.missing(stack) - year.lost(stack)
    unshipped = sum(not year.shipped[stack.name].get(key) for key in acknowledged - set_aside)
    return Figures((failed + skipped) / RATE, failed, unshipped, len(set_aside), len(answers))


def report(year):
    lines = [
        "| Managed / twin | Number | Downtime, s | Failed requests | Failed jobs | Orders set aside | A person acted |",
        "|---|---:|---:|---:|---:|---:|---:|",
    ]
    for title, kinds in ROWS.items():
        if periods := [period for period in year.periods if period.kind in kinds]:
            pairs = zip(*(figures(year, stack, kinds) for stack in year.stacks), strict=True)
            cells = [title.replace("_", " "), len(periods), *(f"{ours:,.0f} / {its:,.0f}" for ours, its in pairs)]
            lines.append(f"| {' | '.join(map(str, cells))} |")
    lines.append("")
    for title, kinds, measure, share in AIMS:
        ours, its = (getattr(figures(year, stack, kinds), measure) for stack in year.stacks)
        verdict = "met" if ours <= share * its else "MISSED"
        lines.append(f"Aim {verdict}: {measure} of {title} releases, {ours:,.1f}, at most {share} of {its:,.1f}")
    return "\n".join([*lines, *year.findings])
