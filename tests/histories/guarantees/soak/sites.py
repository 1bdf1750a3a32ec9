"""The rig and the registry that the stories of one soak share."""

from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx2

from tests.docker_rig import PODMAN, private_engine
from tests.histories.guarantees.soak.images import Images
from tests.histories.guarantees.story import COMPOSE, KUBERNETES, PROCESS, SWARM
from tests.kubernetes_rig.cluster import Cluster, running_cluster
from tests.live.recovery.network import entered
from tests.live.recovery.sites import KubernetesSite, docker_site, host_site
from tests.registries import registry_process

REGISTRY = ("127.0.0.1", 5057)
NEEDS = {
    PROCESS: (),
    COMPOSE: ("docker", "registry", "postgresql", "redis", "nginx"),
    SWARM: ("docker", "registry"),
    KUBERNETES: ("kubernetes", "registry"),
}


def site_for(platform):
    """A site of the trial. With a rig, it also has `images`, and the block runs in the rig's network."""
    if PODMAN and platform == SWARM:
        raise SystemExit("Podman has no Swarm: choose another FLEETWARDEN_TEST_DOCKER")
    return host_site() if platform == PROCESS else _rig_site(platform)


@contextmanager
def _rig_site(platform):
    with ExitStack() as stack:
        rig = stack.enter_context(running_cluster() if platform == KUBERNETES else private_engine())
        stack.enter_context(entered(rig.folder))
        if platform == KUBERNETES:
            site = KubernetesSite(Cluster(rig.folder / "state/admin.conf", rig.folder, private=True), network=None)
            stack.enter_context(site.cluster.http)
        else:
            site = stack.enter_context(docker_site(rig))
        (folder := Path(rig.folder, "registry")).mkdir()
        stack.enter_context(registry_process(folder, host := "{}:{}".format(*REGISTRY)))
        http = stack.enter_context(httpx2.Client(base_url=f"http://{host}", trust_env=False, timeout=120))
        site.images = Images(http, shop=platform == COMPOSE)
        yield site
