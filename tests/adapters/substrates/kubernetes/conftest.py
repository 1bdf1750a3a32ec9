from contextlib import closing

import pytest

from tests.adapters.substrates.kubernetes.bench import KubernetesBench
from tests.kubernetes_rig.proxy import proxied


@pytest.fixture
def proxy(kube):
    with proxied(kube) as running:
        yield running


@pytest.fixture
def bench(kube, tmp_path):
    with closing(KubernetesBench(tmp_path, kube)) as opened:
        yield opened
