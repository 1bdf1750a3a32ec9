"""The memory of a poll, as the peak resident size of a process that does nothing else."""

import json
import subprocess
import sys

import pytest

from tests.registries import FakeRegistry, sha256

POLL = """
import re, sys
from pathlib import Path
from fleetwarden.adapters.registries.client import RegistryClient
from fleetwarden.controllers.updates.poller import RepositoryPoller
from fleetwarden.domain.fleet import ObservedService, ServiceStatus
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.updates.candidates import follower_of
from fleetwarden.testing import FakeClock, a_service

seen = ObservedService(name="web", observed_at=0, source="", status=ServiceStatus.UP, version=sys.argv[1])
follower = follower_of(a_service(follow=FollowBlock(track=Track.MINOR)), seen)
poller = RepositoryPoller(FakeClock(), RegistryClient(Path("absent"), {}), print, inline=True)
[polled] = poller.run({"shop": [follower]}, {}, (), now=1, requested_at=1)
assert "v2.1.0 is out without it" in polled.offers[follower.key].note, polled
print(re.search(r"VmHWM:\\s*(\\d+)", Path("/proc/self/status").read_text())[1])
"""


def peak_mb(tags):
    def page(path):
        start = int(path.partition("last=")[2] or 0)
        link = {"Link": f'<?last={start + 1000}>; rel="next"'} if start + 1000 < len(tags) else {}
        return 200, link, json.dumps({"tags": tags[start : start + 1000]}).encode()

    with FakeRegistry() as registry:
        registry.fault, image = page, f"{registry.host}/shop:v2.0.0-cuda@{sha256(b'')}"
        return int(subprocess.check_output([sys.executable, "-c", POLL, image])) / 1000


@pytest.mark.deep
@pytest.mark.parametrize("form", ["v1.{number}.0-cuda", "commit-{digest:.40}-cuda"])
def test_a_poll_of_250_000_tags_takes_under_50_mb_more_than_one_of_250(form, record_property):
    tags = [form.format(number=number, digest=sha256(b"%d" % number)[7:]) for number in range(249_998)]
    tags += ["v2.0.0-cuda", "v2.1.0"]
    record_property("extra_mb", extra_mb := peak_mb(tags) - peak_mb(tags[-250:]))
    assert extra_mb < 50
