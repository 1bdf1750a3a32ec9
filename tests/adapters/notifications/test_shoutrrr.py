"""Watchtower's notification URLs, as Apprise understands their translations."""

import pytest

from fleetwarden.adapters.notifications.apprise_channel import AppriseService
from fleetwarden.adapters.notifications.shoutrrr import Untranslatable, translate

pytest.importorskip("apprise")
HOOK = ("T0AAAAAAA", "B0BBBBBBB", "abcdefghijklmnopqrstuvwx")
ADDRESSES = "from=me@a.example&to=x@b.example"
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
        ("gotify://192.168.1.2:81/Ab.c", "Gotify", {"secure": True, "port": 81}),
        ("gotify://192.168.1.2:81/Ab.c?disabletls=yes", "Gotify", {"secure": False, "port": 81}),
        ("gotify://127.0.0.1:81/Ab.c", "Gotify", {"secure": False}),
        ("ntfy://u:p@localhost/ops", "Ntfy", {"secure": False, "password": "p"}),
        ("ntfy://u:p@nas.lan/ops", "Ntfy", {"secure": True, "password": "p"}),
        ("ntfy://u:p@nas.lan/ops?scheme=http", "Ntfy", {"secure": False, "password": "p"}),
        ("ntfy://tk_abc@10.0.0.2/ops", "Ntfy", {"secure": True}),
        ("ntfy://nas/ops?token=tk_abc", "Ntfy", {"secure": True}),
        ("signal://u:p@nas/+15551230001/+15551230002", "SignalAPI", {"secure": True, "port": 8080}),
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
        ("generic://h.example/hook?scheme=http", "JSON", {"secure": True, "params": {"scheme": "http"}}),
        ("matrix://u:p@m.example", "Matrix", {"secure": True, "password": "p", "rooms": []}),
        ("matrix://:ToKen@m.example", "Matrix", {"secure": True, "password": "ToKen", "mode": "off"}),
        ("mattermost://m.example/toKen/#ops", "Mattermost", {"targets": [("#", "ops")]}),
        ("matrix://u:p@m.lan/?disableTLS=yes", "Matrix", {"secure": False}),
        ("matrix://u:p@m.example/?rooms=#ops,#dev", "Matrix", {"secure": True, "rooms": ["#dev", "#ops"]}),
        (
            "smtp://mail.example/?from=a+b@a.example&to=me+alerts@b.example",
            "Email",
            {"from_addr": (False, "a+b@a.example"), "targets": [(False, "me+alerts@b.example")]},
        ),
        (f"smtp://mail.lan/?{ADDRESSES}&requirestarttls=yes", "Email", {"secure_mode": "starttls"}),
        (f"smtp://u:p@mail.lan/?{ADDRESSES}", "Email", {"secure_mode": "starttls", "verify_certificate": True}),
        (f"smtp://u:p@mail.lan/?{ADDRESSES}&useStartTLS=no", "Email", {"secure_mode": "insecure"}),
        (f"smtp://mail.lan/?{ADDRESSES}&skiptlsverify=yes", "Email", {"secure": True, "verify_certificate": False}),
        ("gotify://nas/Ab.c?insecureSkipVerify=yes", "Gotify", {"secure": True, "verify_certificate": False}),
        ("ntfy://nas/ops?disabletlsverification=yes", "Ntfy", {"secure": True, "verify_certificate": False}),
        ("ntfy://:tk_abc@nas/ops", "Ntfy", {"secure": True, "token": "tk_abc"}),
        ("ntfy://nas/ops?email=a+b@a.example&delay=1%20h", "Ntfy", {"email": "a+b@a.example", "delay": "1 h"}),
        (
            "signal://u:p@s.example/+15551230001/+15551230002/group.YWJj",
            "SignalAPI",
            {"secure": True, "port": 8080, "source": "+15551230001", "targets": ["+15551230002", "group.YWJj"]},
        ),
        ("signal://s.example:81/+15551230001/+15551230002?disabletls=yes", "SignalAPI", {"secure": False, "port": 81}),
        ("bark://:DeViCe@b.example/?sound=bell", "Bark", {"secure": True, "targets": ["DeViCe"], "password": None}),
        (
            "opsgenie://api.eu.opsgenie.com/KeY?responders=team:ops&priority=P2",
            "Opsgenie",
            {"apikey": "KeY", "region_name": "eu", "targets": [{"type": "team", "name": "ops"}], "priority": 2},
        ),
        ("opsgenie://api.opsgenie.com/KeY", "Opsgenie", {"apikey": "KeY", "region_name": "us", "targets": []}),
        ("discord://ToKen@12345/raw?thread_id=7", "Discord", {"webhook_token": "ToKen", "thread_id": "7"}),
        (f"slack://hook:{'-'.join(HOOK)}@ops", "Slack", {"channels": ["ops"]}),
        ("telegram://123:Ab@telegram?chats=-1:5&notification=no", "Telegram", {"targets": [(-1, 5)], "silent": True}),
        ("pushover://shoutrrr:aPi@uSer/?priority=1", "Pushover", {"priority": 1}),
        ("pushbullet://o.Token/phone/#ops", "PushBullet", {"targets": ["#ops", "phone"]}),
    ],
)
def test_a_url_keeps_its_destination(url, service, fields):
    plugin = AppriseService.of("phone", translate(url).url)._plugin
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
        "matrix://u:p@m.example?mode=slack",
        "matrix://ToKen",
        "signal://localhost:8080/+15551230001/+15551230002",
        "signal://s.example/+15551230001",
        "bark://b.example/DeViCe",
        "bark://u:p@b.example/DeViCe",
        "opsgenie://KeY/#ops",
        "pagerduty://InTeGration@KeY",
        "zulip://bot@team/ToKen",
        "ifttt://KeY/event",
        "join://KeY/phone",
        "notifiarr://KeY/#123",
    ],
)
def test_a_url_of_apprise_stays(url):
    assert translate(url) == (url, ())


@pytest.mark.parametrize(
    "url",
    [
        "signal://s.example/+15551230001/+15551230002?token=SeCret",
        "signal://s.example/+15551230001/group.SeCret+a/b=",
        "bark://:SeCret@b.example/below",
        "opsgenie://proxy.example/SeCret",
        "opsgenie://api.opsgenie.com/SeCret?visibleTo=team:ops",
        "pushover://shoutrrr:SeCret@uSer/?encryptionkey=abc",
        "opsgenie://api.opsgenie.com/SeCret?responders=team:on+call",
        "mattermost://m.example/SeCret/@me",
        "pagerduty://events.pagerduty.com/SeCret",
        "zulip://bot%40z.example:SeCret@z.example/?stream=ops",
        "ifttt://SeCret/?events=down",
        "join://shoutrrr:SeCret@join/?devices=phone",
        "lark://open.larksuite.com/SeCret",
        "notifiarr://SeCret?channel=1",
        "wecom://SeCret00-0000-0000-0000-000000000000",
        "teams://?host=https://t.example/SeCret",
    ],
)
def test_a_url_that_would_lose_its_security_or_its_recipient_is_refused(url):
    with pytest.raises(Untranslatable) as raised:
        translate(url)
    assert "SeCret" not in str(raised.value)


@pytest.mark.parametrize(
    ("url", "note"),
    [
        ("gotify://push.example/Ab.c?useheader=yes&title=x", "the option useheader has no effect"),
        (f"smtp://relay/?{ADDRESSES}", "sent without TLS"),
    ],
)
def test_what_a_translation_leaves_out_is_named(url, note):
    [only] = translate(url).notes
    assert note in only
