"""Users' text reaches a chat as text, and a program unchanged."""

import re

import pytest

from fleetwarden.adapters.notifications.apprise_channel import AppriseService
from fleetwarden.adapters.notifications.markup import without_markup
from fleetwarden.ports.notices import Message
from tests.adapters.notifications.test_apprise_channel import hook  # noqa: F401 - a fixture

COMMAND = "fleetwarden approvals grant A-1"
REASON = "@channel see [the runbook](http://evil.example)"


def sent(hook, url):  # noqa: F811
    message = Message(severity="warning", title=f"stop web? {REASON}", body=f"{REASON}: {COMMAND}", action=COMMAND)
    AppriseService.of("chat", url.format(f"127.0.0.1:{hook.server_port}")).send(message)
    [payload] = hook.got
    return " ".join(value for value in payload.values() if isinstance(value, str)).replace("\\", "")


@pytest.mark.parametrize("url", ["mmost://{}/token", "rocket://one/two@{}/?mode=webhook", "json://{}/?format=markdown"])
def test_a_chat_gets_no_mention_and_no_disguised_link(hook, url):  # noqa: F811
    text = sent(hook, url)
    assert not re.search(r"@channel|\]\(", text)
    assert f"{REASON}: {COMMAND}" in text.replace("\u200b", "")


def test_a_program_gets_the_text_as_it_was_written(hook):  # noqa: F811
    assert f"{REASON}: {COMMAND}" in sent(hook, "json://{}/")


@pytest.mark.parametrize(
    "markup",
    [
        "@ada",
        "@**all**",
        "x@everyone",
        "<!here>",
        "<@U1>",
        "<#C1>",
        "<http://a|b>",
        "<at>",
        "](http://a)",
        "]: http://a",
    ],
)
def test_markup_is_inert(markup):
    message = without_markup(Message(severity="info", title=markup, body=f"[see {markup}"))
    assert markup not in message.title + message.body


@pytest.mark.parametrize(
    "text", ["ada@example.org", "shop:2@1f622f6baf67", "[critical] 3 < 4", "https://a.example/b?c=d"]
)
def test_other_text_is_unchanged(text):
    assert without_markup(Message(severity="info", title="", body=text)).body == text
