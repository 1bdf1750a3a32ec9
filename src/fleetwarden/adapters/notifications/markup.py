"""Keeps users' text from becoming mentions or disguised links in services that render them.

A message quotes reasons, names and programs' output. Escaping differs between services, and a backslash stops a mention
in few of them. So an invisible character is put into each piece of markup, which every service then shows as text.
"""

import re
from typing import Any

from msgspec.structs import replace

from fleetwarden.ports.notices import Message

_ZERO_WIDTH_SPACE = "\u200b"
_MARKUP = re.compile(
    r"""
      (?<![A-Za-z0-9])@(?=\S)                  # @name, but not an e-mail address or an image's digest
    | @(?=(?:everyone|here|channel|all|room)\b)  # some services find these within a word
    | \](?=[(\[:])                             # [text](address), and links by reference
    | <(?=[A-Za-z!@\#/])                       # <!channel>, <@id>, <address|text>, <at>name</at>
    """,
    re.VERBOSE | re.IGNORECASE,
)
_CHATS = frozenset(  # Apprise's services that find mentions or links even in what it sends as plain text or HTML
    f"Notify{name}"
    for name in (
        *("BlueSky", "DingTalk", "Discord", "Feishu", "Flock", "Fluxer", "Guilded", "HumHub", "Lark", "Mastodon"),
        *("Matrix", "Mattermost", "Misskey", "NextcloudTalk", "Notifiarr", "Revolt", "Ryver", "Slack", "Stackfield"),
        *("Synology", "Telegram", "Twitter", "WeComBot", "Zoom", "Zulip"),
    )
)


def renders_markup(plugin: Any) -> bool:
    """Whether the service of this Apprise plugin turns text into mentions or links."""
    # From Apprise 2, a plugin may have several formats, and chooses one for each message.
    sent_as = plugin.resolve_format("text") if hasattr(plugin, "resolve_format") else plugin.notify_format
    return type(plugin).__name__ in _CHATS or sent_as == "markdown"


def without_markup(message: Message) -> Message:
    """Return the message with its markup disabled.

    The message's own link or command is left unchanged, so that it can be followed or copied.
    """
    parts = message.body.split(message.action) if message.action else [message.body]
    return replace(message, title=_inert(message.title), body=message.action.join(map(_inert, parts)))


def _inert(text: str) -> str:
    return _MARKUP.sub(rf"\g<0>{_ZERO_WIDTH_SPACE}", text)
