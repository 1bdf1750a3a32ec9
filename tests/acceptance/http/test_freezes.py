"""A freeze blocks what it names, and lifting one leaves other people's."""

import re

import pytest

from fleetwarden.app.auth.identity import Role, local_admin
from fleetwarden.domain.actions import Tier
from fleetwarden.testing import a_service
from tests.acceptance.http.world import ApiSite


@pytest.fixture
def free(tmp_path):
    made = ApiSite(tmp_path, a_service("web", replicas=2), tier=Tier.AUTO)
    made.substrate.boot("web", 2)
    made.look()
    yield made
    made.close()


def freeze(world, role=Role.OPERATOR, **body):
    return world.client(role).post("/freeze", json={"on": True, **body})


def owners(world):
    return [each["owner"] for each in world.client().get("/freeze").json()["freezes"]]


def verdict_on_stop(world):
    asked = {"kind": "stop_service", "target": "web", "reason": "by hand"}
    return world.client().post("/actions", json=asked).json()["decision"]


@pytest.mark.parametrize("name", ["stop", "Stop", "STOP_SERVICE"])
def test_the_short_name_of_a_kind_freezes_that_kind(free, name):
    assert [each["value"] for each in freeze(free, kind=name).json()["freezes"]] == ["stop_service"]
    assert verdict_on_stop(free) == "deny"
    assert freeze(free, on=False, kind=name).json()["freezes"] == []


def test_a_stored_freeze_with_a_short_name_blocks_and_can_be_lifted(free):
    free.store.transact(
        "test", lambda tx: tx.freezes.add(owner="operator-person", reason="", scope="kind", value="stop")
    )
    assert verdict_on_stop(free) == "deny"
    assert freeze(free, on=False, kind="stop_service").json()["freezes"] == []


@pytest.mark.parametrize("name", ["halt", "restrat", "lift_freeze"])
def test_a_kind_that_nothing_knows_is_refused(free, name):
    refused = freeze(free, kind=name)
    assert (refused.is_client_error, "Kind." in refused.text, owners(free)) == (True, False, [])


def test_the_form_lists_the_kinds_including_those_of_the_ledger(free):
    asked = free.client().post("/actions", json={"kind": "purge_cache", "target": "web", "reason": "stale"})
    assert asked.status_code < 300, asked.text
    page = free.browser().page("freezes")
    assert {"stop_service", "purge_cache"} <= set(re.findall(r'<option value="kind:(\w+)"', page))
    assert freeze(free, kind="purge_cache").status_code == 200


@pytest.mark.parametrize("scope", [{}, {"service": "web"}])
def test_lifting_ends_only_the_callers_own_freeze_unless_another_is_named(free, scope):
    freeze(free, Role.ADMIN, **scope)
    freeze(free, **scope)
    freeze(free, on=False, **scope)
    assert (owners(free), verdict_on_stop(free)) == (["admin-person"], "deny")
    again = freeze(free, on=False, **scope)
    assert (again.status_code, "freeze off F-1" in again.text, owners(free)) == (409, True, ["admin-person"])
    assert freeze(free, Role.VIEWER, on=False, id="F-1").status_code == 403
    assert freeze(free, on=False, id="F-1").json()["freezes"] == []
    assert freeze(free, on=False, id="F-1").status_code == 404


def test_a_button_lifts_the_freeze_on_its_card(free):
    freeze(free, Role.ADMIN, service="web")
    freeze(free, service="web")
    browser = free.browser(Role.OPERATOR)
    assert re.findall(r'name="id" value="(F-\d)"', browser.page("freezes")) == ["F-1", "F-2"]
    browser.send("/page/freeze", on="no", id="F-2")
    assert owners(free) == ["admin-person"]


def test_the_admin_lifts_a_freeze_that_was_set_before_the_plane_started(free):
    free.plane.administration.freeze(local_admin(), reason="", for_s=None)
    admin = free.client_of(free.token("first", Role.ADMIN, person="admin"))
    assert admin.post("/freeze", json={"on": False}).json()["freezes"] == []
