"""The transcript of adopting a namespace, on a real cluster."""

import shutil

import pytest

from tests.acceptance.manual.transcripts import transcript

pytestmark = pytest.mark.needs("kubernetes")


def test_manage_kubernetes(world, kube):
    kube.create("db", 1, "StatefulSet", wait=False)
    kube.create("web", 2)
    kube.settle("db", "StatefulSet")
    shutil.rmtree(world.config)
    world.env |= kube.environment
    with transcript("docs/how-to/manage-kubernetes.md", world.shell, {"shop": kube.name}) as page:
        page.run("init")
        plane = world.up(FLEET_HTTP_PORT="0")
        page.shows("fleetwarden up", lambda: plane.text)
        page.run()
