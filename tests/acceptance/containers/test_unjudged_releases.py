"""A release that fails for a cause outside its image is tried once more, and only then quarantined."""

import json

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import check, manage, registry  # noqa: F401 (a fixture)
from tests.docker_rig import IMAGE
from tests.live.recovery.waiting import wait_for

# ruff: noqa: F811 - the fixture above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.deep]
# It exits without its dependency. Its first stop lasts until the test has stopped that dependency.
NEEDS_API = """timeout 2 wget -qO- http://api:8080/ || { echo no api; exit 3; }
trap 'touch /tmp/stopping; until test -e /tmp/go || test $VERSION = 2; do sleep 0.2; done; exit 0' TERM
echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!"""


@pytest.mark.parametrize("declared", [True, False])  # if not, only the old version's failure shows the outage
def test_an_outage_of_a_dependency_quarantines_no_good_image(world, rig, registry, tmp_path, declared):
    registry.push("shop", "latest", "1", NEEDS_API)
    web = {"image": registry.shop, "restart": "unless-stopped", "volumes": ["/data"], "stop_grace_period": "60s"}
    web |= {"labels": {"fleetwarden.follow": "digest"}, "depends_on": ["api"] * declared}
    api = {"image": IMAGE, "restart": "unless-stopped", "labels": {"fleetwarden.follow": "off"}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"api": api, "web": web}}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    eventually(lambda: rig.answers("shop-web-1"))
    manage(world)
    registry.push("shop", "latest", "2", NEEDS_API)
    check(world)
    eventually(lambda: "stopping" in rig.docker("exec", "shop-web-1", "ls", "/tmp"))
    rig.docker("stop", "shop-api-1")
    rig.docker("exec", "--detach", "shop-web-1", "touch", "/tmp/go")
    wait_for(lambda: "tried again once" in str(world.ask("/updates")), lambda: world.run("updates").out)
    assert ("shop-api is down" in str(world.ask("/actions"))) is declared
    rig.docker("start", "shop-api-1")
    wait_for(lambda: "succeeded" in finished(world, "deploy_service"), lambda: world.run("updates").out)
    assert (rig.version("shop-web-1"), sorted(finished(world, "deploy_service"))) == ("2", ["failed", "succeeded"])
