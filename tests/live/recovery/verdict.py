"""Pure functions from the samples of both arms to figures and harms.

Both arms are sampled together, at most once a second.  Tolerances count samples, so they stretch with the
machine's load as everything else does.
"""

import re
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

DIP_SAMPLES = 3  # a shorter dip may have fallen between two samples of the other arm
REQUESTS_SLACK, REQUESTS_FACTOR = 10, 1.25
LAG_SAMPLES = 35  # two periods of either autoscaler: one for their phases, one for a sample that was not ready yet


class Sample(NamedTuple):
    ready: int  # replicas that responded
    served: bool  # the client's request succeeded
    failing: int = 0  # replicas that are listed and did not respond, such as those of a stuck rollout

    def whole(self, size):
        return self.ready >= size and not self.failing


@dataclass(frozen=True)
class Outcome:
    """One arm after a fault."""

    size: int
    samples: list[Sample]
    times_s: list[float]  # of the samples, since the fault
    disruptions: int  # stops of healthy replicas, and job runs

    @property
    def failed_requests(self):
        return sum(not sample.served for sample in self.samples)

    @property
    def fewest_ready(self):
        return min(sample.ready for sample in self.samples)

    @property
    def recovery_s(self):
        """When the last replica stopped failing or missing: 0 if none did, None if one still does."""
        short = [index for index, sample in enumerate(self.samples) if not sample.whole(self.size)]
        if not short:
            return 0
        return self.times_s[short[-1] + 1] if short[-1] + 1 < len(self.samples) else None


def repair_harms(alone, managed, *, hang, collateral=0, hidden=False):
    """`collateral` replicas cannot survive the repair of a hang. A `hidden` one may cost one futile restart."""
    harms = []
    if managed.failed_requests > alone.failed_requests * REQUESTS_FACTOR + REQUESTS_SLACK:
        harms.append("more failed requests")
    floor = min(alone.fewest_ready, alone.size) - (collateral if hang else 0)
    if sum(sample.ready < floor for sample in managed.samples) > DIP_SAMPLES:
        harms.append("fewer ready replicas")
    if managed.disruptions > alone.disruptions + hidden:
        harms.append("needless restarts or job runs")
    if managed.recovery_s is None and alone.recovery_s is not None:
        harms.append("no recovery")
    elif managed.recovery_s is None and hang and not hidden:
        harms.append("hang not repaired")
    return harms


def first_message(notices):
    """The first notice that the manual's route sends. An incident speaks for the errors of its services."""
    incidents = [notice for notice in notices if notice["actor"] == "incident"]
    covered = {name for notice in incidents for name in notice["detail"]["services"]}
    others = (each for each in notices if each["severity"] in ("critical", "error") and each["target"] not in covered)
    return min([*incidents, *others], key=notices.index, default=None)


def message_harms(notices):
    harms = {"a message leads with a record id" for each in notices if re.match(r"(\w+ )?[A-Z]+-\d", each["summary"])}
    first = first_message(notices)
    if first is not None and first["actor"] == "incident":
        detail = first["detail"]
        if not any(name in first["summary"] for name in detail["services"]):
            harms.add("the first message names no service")
        if not (detail["command"] or "runs again" in first["summary"]):
            harms.add("the first message has no next step")
    return sorted(harms)


def release_harms(responses):
    """Of the managed arm.  There is no tolerance."""
    assert any(response.slow for response in responses), "no slow request was sent"
    return [] if all(response.ok for response in responses) else ["failed requests"]


class Count(NamedTuple):
    needed: int
    desired: int  # the workload's `spec.replicas`


def shortfall(counts):
    """In replica-samples."""
    return sum(max(0, count.needed - count.desired) for count in counts)


def excess(counts):
    return sum(max(0, count.desired - count.needed) for count in counts)


def scaling_harms(hpa, plane):
    """The plane may differ from the HPA towards what the load needs, and otherwise only by a delay."""
    harms = set()
    for index, count in enumerate(plane):
        nearby = [peer.desired for peer in hpa[max(0, index - LAG_SAMPLES) : index + LAG_SAMPLES + 1]]
        if count.desired < min(count.needed, *nearby):
            harms.add("fewer replicas than the HPA")
        if count.desired > max(count.needed, *nearby):
            harms.add("more replicas than the HPA")
    if withdrawals(plane) > withdrawals(hpa):
        harms.add("needed replicas withdrawn")
    return sorted(harms)


def withdrawals(counts):
    pairs = pairwise(counts)
    return sum(after.desired < min(before.desired, before.needed, after.needed) for before, after in pairs)


class Result(NamedTuple):
    figures: dict[str, str]  # by column of the table
    harms: list[str]
    message: dict | None = None  # the first one
