"""Today's code takes over from a release its skips, pauses, waiting reports and unfinished updates on Docker."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.acceptance.containers.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_applications import shop  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import (
    await_states,
    check,
    compose,
    manage,
    registry,  # noqa: F401 (a fixture)
    update,
)
from tests.compatibility.handover import upgrade_from
from tests.live.recovery.waiting import wait_for
from tests.webhook import webhook  # noqa: F401 (a fixture)

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]


@pytest.fixture(params=[pytest.param("661da4a9", marks=pytest.mark.deep), "b954428b"])
def upgrade(request, world, tmp_path_factory):
    return upgrade_from(request.param, world, tmp_path_factory)


@pytest.mark.deep
def test_a_skip_and_a_pause_still_hold_their_updates(world, rig, registry, tmp_path, upgrade):
    def versions():
        return [rig.version(f"{project}-web-1") for project in ("skips", "pauses")]

    def await_versions(*wanted):
        wait_for(lambda: check(world) and versions() == list(wanted), lambda: world.run("updates").out)

    def holds():
        check(world)
        return {each["service"]: (each["state"], each["available"]) for each in world.ask("/updates")["items"]}

    registry.push("shop", "latest", "1")
    for project in ("skips", "pauses"):
        compose(rig, tmp_path, registry.shop, project=project)
    manage(world)
    for name in ("skips-web", "pauses-web"):
        assert world.run("updates", "pause", name).code == 0
    registry.push("shop", "latest", "2")
    check(world)
    for command in ("skip", "resume"):
        assert (ran := world.run("updates", command, "skips-web")).code == 0, ran
    before = holds()
    upgrade()

    wait_for(lambda: holds() == before, lambda: world.run("updates").out)
    registry.push("shop", "latest", "3")
    await_versions("3", "1")
    assert world.run("updates", "resume", "pauses-web").code == 0
    await_versions("3", "3")
    assert len(world.ask("/actions?kind=deploy_service")["items"]) == 2


@pytest.mark.deep
def test_a_waiting_report_is_sent_once(world, rig, registry, tmp_path, webhook, upgrade):
    def notify(**style):
        targets = {"phone": {"url": webhook.url, "quiet": True, **style}}
        world.write("notify.yml", json.dumps({"version": 1, "targets": targets, "routes": [{"to": ["phone"]}]}))

    def reports():
        return [str(body) for _, body in webhook.accepted if "shop-web" in str(body)]

    world.env["TZ"] = "UTC"
    notify(report_at=f"{datetime.now(UTC) + timedelta(hours=12):%H:%M}")
    registry.push("shop", "latest", "1.0")
    compose(rig, tmp_path, registry.shop)
    manage(world)
    update(world, registry, "2.0")
    wait_for(lambda: world.ask("/services/shop-web/rollout")["done"], lambda: world.run("status").out)
    await_states(world, "current")
    upgrade()

    assert reports() == []
    notify()
    [report] = wait_for(reports, lambda: world.planes[-1].text)
    assert "1.0 → 2.0" in report


@pytest.mark.deep
def test_an_application_whose_job_is_running_is_updated_whole(world, rig, shop, upgrade):
    shop.up()
    manage(world, hooks=True)
    shop.in_db("touch /data/hold")
    shop.push("2")
    wait_for(lambda: shop.log() == ["migrate 2"], lambda: world.run("updates").out)
    upgrade(killed=True)

    shop.in_db("rm /data/hold")
    assert shop.ended(2) == ["succeeded"] * 2
    assert shop.log() == ["migrate 2", "web 2", "worker 2"]
    assert rig.names() == [f"shop-{name}-1" for name in ("db", "migrate", "web", "worker")]
    assert (finished(world, "rollback_service"), world.ask("/approvals")["items"]) == ([], [])
