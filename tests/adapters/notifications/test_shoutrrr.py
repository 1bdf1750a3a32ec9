"""Watchtower's notification URLs, as Apprise understands their translations."""

import pytest

from fleetwarden.adapters.notifications.shoutrrr import translated

apprise = pytest.importorskip("apprise")
HOOK = ("T0AAAAAAA", "B0BBBBBBB", "abcdefghijklmnopqrstuvwx")
MAIL = "smtp://me%40a.example:p%26%2B%20w@mail.example:{}/?fromAddress=me@a.example&toAddresses=x@b.example,y@b.example"


@pytest.mark.parametrize(
    ("url", "service", "fields"),
    [
        ("discord://To-k_En@12345", "Discord", {"webhook_id": "12345", "webhook_token": "To-k_En"}),
        (
            f"slack://hook:{'-'.join(HOOK)}@webhook",
            "Slack",
            dict(zip(("token_a", "token_b", "token_c"), HOOK, strict=True)),
        ),
        (f"slack://bot@{'/'.join(HOOK)}", "Slack", {"token_c": HOOK[2]}),
        ("slack://xoxb:123-456-AbC@C001", "Slack", {"access_token": "xoxb-123-456-AbC", "channels": ["C001"]}),
        (
            "telegram://123:Ab-c@telegram?chats=-100123,@news&preview=no",
            "Telegram",
            {"bot_token": "123:Ab-c", "targets": [(-100123, None), ("@news", None)]},
        ),
        ("gotify://push.example/sub/Ab.c", "Gotify", {"secure": True, "token": "Ab.c", "fullpath": "/sub/"}),
        ("gotify://push.example/Ab.c/?DisableTLS=Yes", "Gotify", {"secure": False, "token": "Ab.c"}),
        ("gotify://192.168.1.2:81/Ab.c", "Gotify", {"secure": False, "port": 81}),
        ("ntfy://u:p@push.example/ops", "Ntfy", {"secure": True, "topics": ["ops"], "password": "p"}),
        ("ntfy://:tk_abc@push.example/ops?title=x", "Ntfy", {"token": "tk_abc", "auth": "token"}),
        ("ntfy://push.example/ops?scheme=http&priority=4", "Ntfy", {"secure": False, "priority": "high"}),
        ("ntfy://nas:8080/ops", "Ntfy", {"secure": False, "host": "nas", "topics": ["ops"]}),
        ("ntfy://nas/ops?scheme=https", "Ntfy", {"secure": True}),
        ("pushover://shoutrrr:aPi@uSer/?devices=one", "Pushover", {"token": "aPi", "user_key": "uSer"}),
        ("pushbullet://o.Token/phone", "PushBullet", {"accesstoken": "o.Token", "targets": ["phone"]}),
        (
            "matrix://u:p@m.example/?rooms=ops,!id:m.example",
            "Matrix",
            {"secure": True, "rooms": ["!id:m.example", "#ops"]},
        ),
        ("mattermost://bot@m.example/toKen/ops", "Mattermost", {"secure": True, "token": "toKen"}),
        (
            MAIL.format(587),
            "Email",
            {"smtp_host": "mail.example", "port": 587, "secure_mode": "starttls", "user": "me@a.example"}
            | {"password": "p&+ w", "targets": [(False, "x@b.example"), (False, "y@b.example")]},
        ),
        (MAIL.format(465), "Email", {"port": 465, "secure_mode": "ssl"}),
        ("smtp://relay/?from=me@a.example&to=x@b.example", "Email", {"smtp_host": "relay", "secure_mode": "insecure"}),
        (
            "generic+http://h.example/hook?template=json&messageKey=text&@X-Key=k&id=7",
            "JSON",
            {"secure": False, "headers": {"X-Key": "k"}, "params": {"id": "7"}, "payload_extras": {"message": "text"}},
        ),
        ("generic://h.example/hook", "JSON", {"secure": True, "fullpath": "/hook"}),
    ],
)
def test_a_url_keeps_its_destination(url, service, fields):
    plugin = apprise.Apprise.instantiate(translated(url))
    assert type(plugin).__name__ == f"Notify{service}"
    assert {name: getattr(plugin, name) for name in fields} == fields


@pytest.mark.parametrize(
    "url",
    [
        "https://h.example/hook",
        "ntfy://topic",
        "ntfys://h.example/ops",
        "discord://bot@123/token",
        "matrix://u:p@m.example/#ops",
        "tgram://123:abc/1",
    ],
)
def test_a_url_of_apprise_stays(url):
    assert translated(url) == url
