"""The engine and the cluster, as the arms of many cases share them."""

from contextlib import closing, contextmanager
from threading import Barrier

import httpx2

from tests.kubernetes_rig.metrics import served_items
from tests.live.recovery.network import Network
from tests.live.recovery.waiting import PATIENCE_S


class DockerSite:
    def __init__(self, rig, api, network):
        self.rig, self.folder, self.api, self.network = rig, rig.folder, api, network
        self.stop = Barrier(2, lambda: rig.script("stop-engine"), PATIENCE_S)
        self.start = Barrier(2, lambda: rig.script("start-engine"), PATIENCE_S)

    def restart_engine(self, while_down):
        """Both arms of a case call this, and the engine restarts once."""
        self.stop.wait()
        while_down()
        self.start.wait()


class KubernetesSite:
    def __init__(self, cluster, network):
        self.cluster, self.folder, self.network = cluster, cluster.folder, network
        self.metrics = {}  # PodMetrics by namespace


class HostSite:
    """For processes, which need no rig."""

    folder = None

    def __init__(self, network):
        self.network = network


@contextmanager
def host_site(_engine=None):
    with closing(Network()) as network:
        yield HostSite(network)


@contextmanager
def docker_site(rig):
    for version in ("3", "bad"):
        rig.build(f"localhost/busybox:{version}", f"ENV VERSION={version}")
    transport = httpx2.HTTPTransport(uds=rig.address.removeprefix("unix://"))
    api = httpx2.Client(transport=transport, base_url="http://localhost", timeout=60, trust_env=False)
    with api, closing(Network(rig.folder)) as network:
        yield DockerSite(rig, api, network)


@contextmanager
def kubernetes_site(cluster):
    with closing(Network(cluster.folder)) as network, cluster.namespace(cluster.folder) as namespace:
        site = KubernetesSite(cluster, network)
        with served_items(namespace, lambda: [item for items in list(site.metrics.values()) for item in items]):
            yield site
