"""Pages are built around applications, and call each version by one short name."""

import re

import pytest

from tests.registries import SOURCE, FakeRegistry
from tests.web.console.applications import PATH, Applications
from tests.web.console.world import User, outside_details


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Applications(tmp_path, registry).begin(6)
        yield made
        made.stop()


@pytest.fixture
def user(fleet):
    made = User(fleet.plane)
    made.shows(made.http.post("/login", data={"token": fleet.token()}))
    return made


def test_the_fleet_is_grouped_with_what_needs_a_person_first(user):
    shown = user.open("/")
    assert re.findall(r'id="(?:application|service)-([\w-]+)"', user.page)[:5] == [
        *("shop-web", "wiki-2", "wiki-web", "wiki-db", "app0-4")
    ]
    assert ("shop-web 3.5.0 failed" in shown, "Deploy wiki-web 1.1.0?" in shown) == (True, True)
    user.open("/?sort=name")
    assert 'id="application-' not in user.page


def test_no_page_prints_a_reference_unless_it_is_opened(user):
    for path in ("/", "/services/shop-web", "/services/wiki-web", "/incidents/INC-1", "/updates", "/activity"):
        assert user.open(path)
        assert re.findall(rf".{{60}}(?:{PATH}|sha256|\b(?:INC|[ADOQVX])-\d).{{9}}", outside_details(user.page)) == [], (
            path
        )


def test_a_service_shows_its_releases_and_one_main_action(fleet, user):
    shown = user.open("/services/shop-web")
    assert (user.page.count('class="primary">Approve'), shown.count("Approve the rollback to 3.4.0")) == (1, 1)
    user.press("Approve the rollback")
    fleet.run(16)
    releases = user.open("/services/shop-web").partition("Versions")[2]
    assert re.match(
        r" 3\.4\.0 Running Restored by a rollback .* ✓ verified 3\.5\.0 In quarantine .* ✗ failed · rolled back",
        releases,
    )


def test_the_link_of_an_update_shows_both_versions_its_source_and_its_data(fleet, user):
    [approval] = [each for each in fleet.pending() if each.request.target == "wiki-web"]
    shown = user.open(f"/approvals?id={approval.id}")
    facts = "Change 1.0.0 → 1.1.0 Stops wiki-web stops while the data is copied "
    facts += "Data a snapshot is taken, to restore if the release fails"
    assert (facts in shown.partition("Approve")[0], f'href="{SOURCE}"' in user.page) == (True, True)
    assert "Deploy wiki-web 1.1.0: approved" in user.press("Approve")


def test_the_policy_shows_the_limit_that_an_automatic_rule_inherits(fleet):
    fleet.policy({"tier": "auto"})
    fleet.restart()
    user = User(fleet.plane)
    user.shows(user.http.post("/login", data={"token": fleet.token("viewer")}))
    assert "run without approval. At most 99 of a kind for each service in 1 h." in user.open("/policy")


def test_an_update_is_approved_on_its_page(user):
    user.open("/updates")
    assert "Deploy wiki-web 1.1.0: approved" in user.press("Approve: Deploy")


def test_the_request_that_ends_an_outage_is_listed_before_an_older_update(user):
    shown = user.open("/approvals")
    assert shown.index("Roll back shop-web to 3.4.0?") < shown.index("Deploy wiki-web 1.1.0?")


def test_an_outage_is_stated_once_and_its_release_is_not_said_to_run(user):
    user.open("/incidents/INC-1")
    assert user.page.partition("<h1")[2].partition('id="steps"')[0].count("0 of 1 ready") == 1
    assert "3.5.0 Current" in user.open("/services/shop-web")
    assert 'href="/" aria-current="true"' in user.page
