"""The stable revision, and the reasons for passing over the others."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import ProcessSpec, Service, VersionSpec
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases import edits, progression
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.rollback import Escalate, Restorable, stable
from fleetwarden.store.sql.columns import document

WEB = Service(name="web", spec=ProcessSpec(command=("web",), versions=dict.fromkeys("1239", VersionSpec())))
CRASHED = Failure(cause=FailureCause.UNHEALTHY, at=5, reason=untyped("down"))
FAILED = {"phase": Phase.ROLLED_BACK, "failure": CRASHED}


def release(version, definition="", **fields):
    fields = {"origin": Origin.DEPLOY, "phase": Phase.PASSED, "ready_at": 1, "watch_seq": 2} | fields
    return Release(number=0, revision=Revision(version=version, definition=definition), at=1, **fields)


def target(*oldest_first, leaving="3", service=WEB):
    numbered = [replace(each, number=number) for number, each in enumerate(oldest_first, 1)]
    history = History(service="web", releases=tuple(reversed(numbered)))
    return stable(history, Revision(version=leaving), service, Restorable(irreversible={"9"}))


@pytest.mark.parametrize(
    "second",
    [
        [release("2")],
        [release("2", phase=Phase.WATCHING, stopped_at=1)],
        [release("2", phase=Phase.UNVERIFIED, alert="Errors", migrated=True)],
        [release("2", phase=Phase.UNVERIFIED, origin=Origin.FOUND)],
        [release("2", phase=Phase.KEPT, failure=CRASHED)],
        [release("2", **FAILED), release("1", origin=Origin.ROLLBACK), release("2", origin=Origin.EXTERNAL)],
        [release("2"), release("2", phase=Phase.CANCELLED, ready_at=None)],
        [release("2"), release("2", phase=Phase.FAILED, failure=replace(CRASHED, cause=FailureCause.HALTED))],
        [release("2", origin=Origin.ROLLBACK, ready_at=6, **FAILED)],
    ],
    ids=[
        "passed",
        "watched after a snapshot",
        "alerted after a job",
        "found",
        "kept",
        "released again",
        "cancelled",
        "halted",
        "restored and recovered",
    ],
)
def test_the_newest_revision_that_was_ready_and_has_not_failed_is_stable(second):
    assert target(release("1"), *second, release("3", **FAILED)).params == {"version": "2"}


@pytest.mark.parametrize(
    ("second", "service", "why"),
    [
        ([release("2", **FAILED)], WEB, " (2 has failed)"),
        ([release("2"), release("2", **FAILED)], WEB, " (2 has failed)"),
        ([release("2", origin=Origin.ROLLBACK, **FAILED)], WEB, " (2 has failed)"),
        ([release("2")], replace(WEB, aside={"2": "it failed"}), " (2 is in quarantine)"),
        ([release("2", phase=Phase.UNVERIFIED, ready_at=None)], WEB, ""),
        ([release("4")], WEB, " (4 is no longer in the registry)"),
        ([release("9")], WEB, " (9 is marked irreversible)"),
        ([release("2", "other")], WEB, " (2 has a different definition than when it passed)"),
    ],
)
def test_an_unfit_revision_is_passed_over_with_its_reason(second, service, why):
    assert target(*second, service=service) == Escalate(
        reason=f"no other version of web is known to have worked here{why}"
    )
    assert target(release("1"), *second, service=service).params == {"version": "1"}


@pytest.mark.parametrize(
    "second",
    [
        [release("2", phase=Phase.WATCHING)],
        [release("2", phase=Phase.UNVERIFIED, alert="Errors")],
        [release("2", **FAILED), release("1", origin=Origin.ROLLBACK), release("2", phase=Phase.WATCHING)],
    ],
    ids=["replaced in its watch", "alerted", "applied again after its failure"],
)
def test_a_revision_that_has_passed_is_preferred_to_a_newer_one_that_has_not(second):
    assert target(release("1"), *second, release("3", **FAILED)).params == {"version": "1"}


def test_a_revision_with_an_alert_is_the_last_resort_and_the_reason_says_so():
    found = target(release("2", phase=Phase.UNVERIFIED, alert="Errors"), release("3", **FAILED))
    assert found.reason.endswith("although the alert Errors fired while it ran")


def test_a_person_who_takes_back_a_working_release_gets_the_one_before_it():
    assert target(release("1"), release("2", phase=Phase.WATCHING), release("3")).params == {"version": "2"}


def test_an_irreversible_version_has_no_rollback():
    assert target(release("1"), leaving="9").reason == "version 9, which it would leave, is marked irreversible"


def test_a_tag_that_has_moved_is_restored_by_its_digest():
    assert target(release("2", pinned="2@sha256:a")).params == {"version": "2@sha256:a"}


def test_a_long_history_fits_its_row_and_keeps_the_stable_release():
    history, name = History(service="web", releases=(replace(release("1"), number=1),), at=1), "registry/" * 35
    for number in range(2, 300):
        running = progression.Running(revisions=(Revision(version=f"{name}:{number}", definition="sha256:0"),))
        history = progression.observed(history, running, number, external=True)
        long = Halted.BACKUP_EXITED.of(exit_code=1, error="x" * 5000, output="x" * 5000)
        failed = replace(history.releases[0], failure=replace(CRASHED, reason=long.shortened(progression.TEXT_MAX)))
        history = replace(history, releases=(failed, *history.releases[1:]))
    assert len(history.releases) == edits.KEPT_MAX + 1
    assert stable(history, history.current.revision, WEB, Restorable()).params == {"version": "1"}
    assert document("history", history)


BACK = {"origin": Origin.ROLLBACK, "phase": Phase.WATCHING, "ready_at": None}
NOT_PULLED = replace(CRASHED, cause=FailureCause.NOT_PULLED)


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([release("2", data=DataState.CHANGED, **FAILED)], True),
        ([release("2", **FAILED), release("1", **BACK)], True),
        ([release("2", data=DataState.CHANGED, **FAILED), release("3", data=DataState.RESTORED, **FAILED)], True),
        ([release("2", data=DataState.RESTORED, **FAILED)], False),
        ([release("2", **FAILED), release("1", stopped_at=1, **BACK)], False),
        ([release("2", **FAILED), release("1", stopped_at=1, unrestored="db had no copy", **BACK)], True),
        ([release("2", phase=Phase.ROLLED_BACK, failure=NOT_PULLED)], False),
        ([release("2", **FAILED), release("1", origin=Origin.ROLLBACK)], False),
    ],
    ids=[
        "reverted",
        "rolled back",
        "a failed fix restored only the changed data",
        "reverted with its snapshot",
        "rolled back with its snapshot",
        "the snapshot lacks data",
        "never pulled",
        "ready since",
    ],
)
def test_whether_the_earlier_revision_is_back_on_changed_data(later, expected):
    history = History(service="web", releases=(*reversed(later), release("1")), unrecovered=True)
    assert history.is_back_on_changed_data(Revision(version="1")) is expected
    assert not replace(history, unrecovered=False).is_back_on_changed_data(Revision(version="1"))
    assert not history.is_back_on_changed_data(Revision(version="4"))  # a fix that is migrating keeps its allowance
