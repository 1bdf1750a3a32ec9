from contextlib import closing

import pytest

from tests.adapters.substrates.docker.benches import DockerBench
from tests.docker_proxy import proxy_to


@pytest.fixture
def proxy(rig):
    with proxy_to(rig) as running:
        yield running


@pytest.fixture
def bench(tmp_path, rig, proxy):
    with closing(DockerBench(tmp_path, rig, proxy.address)) as made:
        yield made
