"""How an application's release ends: whether a failed member is kept, and whether the members are left apart."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.lifecycles import Course, Phase
from fleetwarden.domain.releases.application_release import may_be_kept
from fleetwarden.domain.releases.history import FailureCause, History, Origin
from fleetwarden.domain.releases.mixed_versions import member_apart
from tests.domain.applications.shop import GONE_BACK, OLD, deployed, failure, release, shop, then

FAILED = deployed(Phase.FAILED, failure=failure())
HALTED = deployed(Phase.FAILED, failure=failure(FailureCause.TOGETHER))


@pytest.mark.parametrize(
    ("web", "worker", "kept"),
    [
        (deployed(Phase.PASSED), FAILED, True),
        (GONE_BACK, FAILED, False),
        (GONE_BACK, deployed(Phase.FAILED, failure=failure(), rejected=True), True),
        (FAILED, HALTED, False),
        (deployed(Phase.KEPT, failure=failure()), HALTED, True),
    ],
)
def test_a_failed_member_is_kept_only_with_its_application(web, worker, kept):
    assert may_be_kept(worker.part, shop(web, worker)) is kept


def test_an_application_that_has_turned_back_stays_so_after_a_further_deploy():
    web = then(GONE_BACK, "3", Phase.PASSED)
    assert not may_be_kept(FAILED.part, shop(web, FAILED, course=shop(GONE_BACK, FAILED).record.course))


def after(*releases):
    """A member whose part has failed, with these releases before it and after it."""
    part = release(3, "3", Phase.ROLLED_BACK, application="shop", failure=failure())
    ordered = sorted((replace(OLD, runs=False), part, *releases), key=lambda each: -each.number)
    return replace(
        FAILED, history=History(service="", releases=tuple(ordered)), deploy=replace(FAILED.deploy, release=part)
    )


def test_members_that_went_back_to_different_releases_are_apart_until_a_person_accepts_that():
    earlier = release(2, "2", Phase.PASSED, application="earlier")
    first = release(4, "1", Phase.PASSED, Origin.ROLLBACK, runs=True)
    web, worker = after(earlier, first), after(replace(earlier, runs=True))
    accepted = after(earlier, replace(first, split_accepted=True))
    apart = [
        member_apart(shop(*each, course=Course.BACK), "web", ())
        for each in ((web, worker), (web, web), (accepted, worker))
    ]
    assert apart == ["worker", "", ""]


def test_a_fix_of_a_failed_migration_leaves_the_member_that_lacks_it_apart():
    fixed = then(deployed(Phase.SUPERSEDED, failure=failure(), migrated=True), "3", Phase.PASSED)
    assert [member_apart(shop(fixed, each), "web", ()) for each in (deployed(Phase.PASSED), fixed)] == ["worker", ""]


def test_a_member_that_has_failed_to_catch_up_is_apart():
    ahead = History(service="cron", releases=(release(2, "2", Phase.PASSED, runs=True),))
    assert member_apart(shop(GONE_BACK, GONE_BACK), "web", [ahead]) == "cron"
