"""What the notifier makes of notices that need no record."""

from types import SimpleNamespace

import pytest

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.messages.agenda import Agenda, Ending, Waiting
from fleetwarden.domain.messages.model import Message, Recipient
from fleetwarden.domain.messages.parser import NotifyDocument, Route, Target
from fleetwarden.domain.messages.plan import plan
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.versions import UNSAVED

RECORDS = SimpleNamespace(service=lambda _: None)
DOCUMENT = NotifyDocument(targets={"to": Target(name="to")}, routes=(Route(to=("to",)),))


def planned(*notices, quiet):
    news = [Message(notice=each, at=0) for each in notices]
    messages, _ = plan(news, Agenda(), Recipient("to", DOCUMENT, quiet), RECORDS, 0)
    return [each.notice for each in messages]


def downgrade(service):
    reason = NoticeCode.DOWNGRADED_OUTSIDE.of(service=service)
    return Notice(kind=NoticeKind.ROLLOUT, reason=reason, actor="compose", subject=service, severity="critical")


def test_one_command_that_downgrades_three_services_is_one_page_for_people_and_three_events_for_programs():
    downgrades = [downgrade(name) for name in ("db", "web", "worker")]
    [page] = planned(*downgrades, quiet=True)
    assert (page.severity, page.reason.args["services"]) == ("critical", ("db", "web", "worker"))
    assert planned(*downgrades, quiet=False) == downgrades


@pytest.mark.parametrize(("evidence", "is_reported"), [({UNSAVED: True}, False), ({}, True)])
def test_the_report_does_not_repeat_a_warning_that_was_sent_at_once(evidence, is_reported):
    action = SimpleNamespace(
        request=SimpleNamespace(target="web"),
        outcome=Outcome(ok=True, detail="", evidence=evidence),
        rollout=SimpleNamespace(notes=[untyped("the old container was killed")]),
    )
    release = SimpleNamespace(
        failure=None, recalled=False, is_open=False, phase=Phase.UNVERIFIED, watch_seq=0, number=1
    )
    records = SimpleNamespace(
        service=lambda _: None,
        updates={},
        action=lambda _: action,
        release_of=lambda _: release,
        members_of=lambda _: (),
        is_covered=lambda _: False,
        change=lambda *_: SimpleNamespace(text="1 → 2", after="2", notes=""),
    )
    agenda = Agenda().waiting_for(Waiting(ending=Ending.VERDICT, service="web", ref=1, at=0))
    _, agenda = plan([], agenda, Recipient("to", DOCUMENT, quiet=True), records, 0)
    [line] = agenda.lines
    assert bool(line.reason.args.get("advice")) == is_reported
