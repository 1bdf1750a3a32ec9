"""What the notifier makes of notices that need no record."""

from types import SimpleNamespace

from fleetwarden.domain.messages.agenda import Agenda
from fleetwarden.domain.messages.model import Message, Recipient
from fleetwarden.domain.messages.plan import plan
from fleetwarden.domain.notices import Notice, Told
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.notifications.parser import NotifyDocument, Route, Target

RECORDS = SimpleNamespace(service=lambda _: None)
DOCUMENT = NotifyDocument(targets={"to": Target(name="to")}, routes=(Route(to=("to",)),))


def planned(*notices, quiet):
    news = [Message(notice=each, at=0) for each in notices]
    messages, _ = plan(news, Agenda(), Recipient("to", DOCUMENT, quiet), RECORDS, 0)
    return [each.notice for each in messages]


def downgrade(service):
    reason = Told.DOWNGRADED_OUTSIDE.of(service=service)
    return Notice(kind=NoticeKind.ROLLOUT, reason=reason, actor="compose", subject=service, severity="critical")


def test_one_command_that_downgrades_three_services_is_one_page_for_people_and_three_events_for_programs():
    downgrades = [downgrade(name) for name in ("db", "web", "worker")]
    [page] = planned(*downgrades, quiet=True)
    assert (page.severity, page.reason.args["services"]) == ("critical", ("db", "web", "worker"))
    assert planned(*downgrades, quiet=False) == downgrades
