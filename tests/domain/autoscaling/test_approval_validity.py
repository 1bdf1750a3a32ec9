"""When a pending scale approval is withdrawn, and when its grant is valid."""

from collections.abc import Sequence

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity, Says, Want, closed, heard, unfit
from fleetwarden.domain.fleet import DesiredState, Mode
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.testing import a_service

ASKED = 1_800_000_000 * SECOND
PATIENCE = ApprovalValidity()
BLOCK = ScalingBlock(min=1, max=4, signals=(), line=3)
TICKS = st.lists(st.sampled_from(list(Says)), min_size=1, max_size=60)


def after(ticks: Sequence[Says], *, every_s: int = 60) -> tuple[Want, str | None, int]:
    """The demand after these ticks, and the reason and time of any withdrawal."""
    want, at = Want(wanted_at=ASKED), ASKED
    for says in ticks:
        at += every_s * SECOND
        want, ended = heard(want, says, "" if says is Says.WANTED else f"tick {says.value}", at, PATIENCE)
        if ended is not None:
            return want, ended, at
    return want, None, at


@pytest.mark.parametrize(("ticks", "ends"), [(3, False), (4, True)])
def test_a_question_ends_once_ticks_have_said_otherwise_for_its_time_and_not_before(ticks: int, ends: bool) -> None:
    _, ended, _ = after([Says.AGAINST] * ticks)  # the first begins the 180 seconds
    assert (ended is not None) is ends


def test_silence_neither_ends_nor_interrupts_that_time() -> None:
    assert after([Says.AGAINST, Says.SILENT, Says.SILENT, Says.SILENT])[1] is None
    want, ended, _ = after([Says.AGAINST, Says.SILENT, Says.SILENT, Says.AGAINST])
    assert ended == "no longer recommended for 180 s: tick against"
    assert want.against_since == ASKED + 60 * SECOND


def test_what_evidence_said_is_told_through_a_silence() -> None:
    want, _, at = after([Says.AGAINST, Says.SILENT])
    assert "tick against" in str(unfit(want, at, PATIENCE))
    want, _, at = after([Says.TOO_FAR, Says.SILENT])
    assert "removes more" in str(unfit(want, at, PATIENCE))


def test_a_want_that_stays_is_written_once_a_minute_at_most() -> None:
    want = Want(wanted_at=ASKED)
    assert heard(want, Says.WANTED, "", ASKED + 59 * SECOND, PATIENCE)[0] is want
    assert heard(want, Says.WANTED, "", ASKED + 60 * SECOND, PATIENCE)[0].wanted_at == ASKED + 60 * SECOND


@given(TICKS)
def test_a_yes_counts_only_while_the_newest_tick_with_evidence_wants_all_of_it(ticks: list[Says]) -> None:
    want, ended, at = after(ticks)
    if ended is None:
        spoken = [tick for tick in ticks if tick is not Says.SILENT]
        newest = spoken[-1] if spoken else Says.WANTED
        assert (unfit(want, at, PATIENCE) is None) is (newest is Says.WANTED)
    assert unfit(want, at + 601 * SECOND, PATIENCE) is not None  # and never where no tick has looked for long


@given(TICKS)
def test_no_question_lives_on_without_being_wanted(ticks: list[Says]) -> None:
    _, ended, _ = after(ticks)
    if ended is None and len(ticks) >= 10:
        assert {Says.WANTED, Says.TOO_FAR} & set(ticks[-10:])


def test_where_nothing_follows_load_it_says_why_and_where_load_is_followed_it_says_nothing() -> None:
    service = a_service("web", replicas=2, scaling=BLOCK)
    assert closed(service) is None
    assert closed(None) == "it is no longer in the registry"
    told = [
        closed(msgspec.structs.replace(service, **change))
        for change in (
            {"desired": DesiredState.STOPPED},
            {"mode": Mode.OBSERVE},
            {"scaling": None},
            {"scaling": msgspec.structs.replace(BLOCK, paused=True)},
            {"scaling": msgspec.structs.replace(BLOCK, controller_mode="external_keda")},
        )
    ]
    assert told == [
        "its desired state is stopped",
        "its mode is observe",
        "it no longer has a valid scaling block",
        "its scaling is paused",
        "external_keda manages its replica count",
    ]
