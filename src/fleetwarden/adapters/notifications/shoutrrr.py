"""Translate the notification URLs of Watchtower, which are Shoutrrr's, into Apprise's. Others stay as they are.

A translation keeps its TLS and its recipients, or is refused. Some URLs of ntfy, Gotify and Signal are valid in both
libraries, and mean HTTPS to Shoutrrr and HTTP to Apprise. Those keep their scheme, and `tls_choice` decides for them.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from fleetwarden.adapters.notifications.tls_choice import DISABLE_TLS, is_private, needs_tls
from fleetwarden.domain.parsing.spellings import as_boolean

_SKIP_VERIFY = ("disabletlsverification", "insecureskipverify", "skiptlsverify")
_STYLES = re.compile(  # dropped without a warning
    r"title|subject|template|contenttype|color.*|icon.*|avatar.*|username|botname|splitlines|parsemode|markdown|usehtml"
)
_OPSGENIE_REGIONS = {"api.opsgenie.com": "us", "api.eu.opsgenie.com": "eu"}
_OPSGENIE_RESPONDERS = {"user": "@", "team": "#"}


class Translation(NamedTuple):
    url: str
    notes: tuple[str, ...] = ()  # what differs from Shoutrrr, although TLS and recipients do not


class Untranslatable(Exception):
    """A URL of Shoutrrr that Apprise cannot send securely to the same recipients. The reason quotes no secret."""


class _Url:
    """A URL whose options are removed as they are translated, so that the remaining ones can be reported."""

    def __init__(self, text: str) -> None:
        self.parts = urlsplit(text)
        self.host, self.path = self.parts.hostname or "", self.parts.path.strip("/")
        self.notes: list[str] = []
        self.options: dict[str, str] = {}
        self.tls_option: dict[str, str] = {}  # what the translation needs to stay without TLS
        # People leave the + of an address and the # of a room unescaped.
        query = urlsplit(text, allow_fragments=False).query.replace("+", "%2B")
        for key, value in parse_qsl(query):
            self.options.setdefault(key.lower(), value)

    def has(self, *keys: str) -> bool:
        return any(key in self.options for key in keys)

    def take(self, *keys: str) -> str:
        """Remove an option under all its names, and return its value or ""."""
        values = [self.options.pop(key) for key in keys if key in self.options]
        return values[0] if values else ""

    def take_rest(self, *, but: Collection[str]) -> dict[str, str]:
        return {key: self.take(key) for key in list(self.options) if key not in but}

    def take_verify(self) -> dict[str, str]:
        """Remove the options that skip certificate verification, and return Apprise's equivalent."""
        return {"verify": "no"} if as_boolean(self.take(*_SKIP_VERIFY)) else {}

    def take_tls(self, *, by_default: bool = True) -> str:
        """Remove the TLS options, and return the suffix for Apprise's scheme: "s" for TLS, otherwise ""."""
        if not self.has("scheme", DISABLE_TLS):
            return "s" if by_default else ""
        scheme, disabled = self.take("scheme"), self.take(DISABLE_TLS)
        if scheme.lower() != "http" and not as_boolean(disabled):
            return "s"
        self.tls_option = {DISABLE_TLS: "yes"}
        return ""

    def refuse(self, *keys: str) -> None:
        """Raise Untranslatable for an option that Apprise lacks, and that secures or addresses the message."""
        for key in keys:
            if self.has(key):
                raise Untranslatable(f"its option {key} cannot be translated")

    @property
    def has_login(self) -> bool:
        return "@" in self.parts.netloc or self.has("token", "user", "pass", "password")


def translate(text: str) -> Translation:
    """Translate a Shoutrrr URL into an Apprise URL, and leave any other URL unchanged.

    Raises Untranslatable, or ValueError for a malformed URL.
    """
    url = _Url(text)
    service = url.parts.scheme.partition("+")[0]
    if service in _UNTRANSLATED and _UNTRANSLATED[service](url):
        raise Untranslatable(f"Watchtower's URLs for {service} are not translated")
    translated = _SERVICES[service](url) if service in _SERVICES else None
    if translated is None:
        return Translation(text)
    if url.tls_option:
        translated += ("&" if "?" in translated else "?") + urlencode(url.tls_option)
    dropped = [key for key in url.options if not _STYLES.fullmatch(key)]
    names = (key if re.fullmatch(r"[a-z_]{1,24}", key) else "with an invalid name" for key in dropped)
    return Translation(translated, (*url.notes, *(f"the option {name} has no effect" for name in names)))


def _path(items: Iterable[str]) -> str:
    return "/".join(quote(each.strip(), safe="@") for each in items if each.strip())


def _query(options: Mapping[str, str]) -> str:
    given = {key: value for key, value in options.items() if value}
    return f"?{urlencode(given, quote_via=quote)}" if given else ""


# Each function returns Apprise's URL, or None if the URL is Apprise's already.


def _translate_ntfy(url: _Url) -> str | None:
    if not url.path or url.options.get("mode") == "cloud":
        return None  # only topics, at the public server
    unknown_to_apprise = ("title", "icon", "markdown", "cache", "firebase", "at", "in")
    netloc = url.parts.netloc.removeprefix(":")
    has_token = netloc != url.parts.netloc  # a password without a user
    only_shoutrrr = has_token or url.has(*unknown_to_apprise, *_SKIP_VERIFY)
    tls = url.take_tls(by_default=only_shoutrrr)
    options = url.take_verify() | url.take_rest(but=unknown_to_apprise)
    if has_token:
        options["auth"] = "token"
    return f"ntfy{tls}://{netloc}{url.parts.path}{_query(options | {'mode': 'private'})}"


def _translate_gotify(url: _Url) -> str:
    unknown_to_apprise = ("title", "useheader", "date")
    only_shoutrrr = url.has(*unknown_to_apprise, *_SKIP_VERIFY)
    tls = url.take_tls(by_default=only_shoutrrr)
    options = url.take_verify() | url.take_rest(but=unknown_to_apprise)
    return f"gotify{tls}://{url.parts.netloc}{url.parts.path}{_query(options)}"


def _translate_signal(url: _Url) -> str | None:
    url.refuse("token", "apikey", "recipients", "source", "host", "port")
    numbers = unquote(url.path).split("/")
    if len(numbers) < 2 or url.has("from", "to", "status", "batch"):
        return None
    if not (url.has(DISABLE_TLS) or needs_tls(url.host, url.parts.port, {}, has_credential=url.has_login)):
        return None
    if not all(re.fullmatch(r"\+?\d+|(group\.|@)[\w=-]+", number) for number in numbers):
        raise Untranslatable("Apprise would shorten the id of its group")
    netloc = url.parts.netloc if url.parts.port else f"{url.parts.netloc}:8080"
    return f"signal{url.take_tls()}://{netloc}/{url.path}{_query(url.take_rest(but=()))}"


def _translate_bark(url: _Url) -> str | None:
    if not url.parts.password or (url.parts.username and (url.path or url.has("to"))):
        return None
    if url.path:
        raise Untranslatable("Apprise cannot reach a Bark server below a path")
    options = {key: url.take(key) for key in ("sound", "badge", "icon", "group", "category", "copy")}
    options["click"] = url.take("url")
    host = url.parts.netloc.rpartition("@")[2]
    return f"bark{url.take_tls()}://{host}/{url.parts.password}{_query(options)}"


def _translate_opsgenie(url: _Url) -> str | None:
    host = url.host
    if host and "." not in host:
        return None  # Apprise has the key in the place of the host
    if host not in _OPSGENIE_REGIONS:
        raise Untranslatable("Apprise reaches only Opsgenie's own hosts")
    url.refuse("visibleto")
    responders = []
    for responder in filter(None, url.take("responders").split(",")):
        kind, _, name = responder.partition(":")
        if kind not in _OPSGENIE_RESPONDERS:
            raise Untranslatable("only responders that are users or teams are translated")
        if " " in name or (kind == "team" and "+" in name):
            raise Untranslatable("Apprise would split a responder's name at its space")
        responders.append(_OPSGENIE_RESPONDERS[kind] + name)
    options = {"region": _OPSGENIE_REGIONS[host], **{key: url.take(key) for key in ("priority", "tags", "entity")}}
    return f"opsgenie://{url.path}/{_path(responders)}{_query(options)}"


def _discord(url: _Url) -> str | None:
    if not url.parts.username or url.path not in ("", "raw"):
        return None
    return f"discord://{url.parts.hostname}/{url.parts.username}{_query({'thread': url.take('thread_id')})}"


def _translate_slack(url: _Url) -> str | None:
    user, _, channel = url.parts.netloc.rpartition("@")
    if url.path or not (token := re.fullmatch(r"(hook|xox.)[:-](.+)", unquote(user))):
        return None
    if channel != "webhook" and (thread := url.take("thread_ts")):
        channel += f":{thread}"
    url.refuse("thread_ts")
    if token[1] != "hook":
        return f"slack://{token[1]}-{token[2]}/{channel}"
    hook = token[2].replace("-", "/")
    return f"slack://{hook}" if channel == "webhook" else f"slack://{hook}/{channel}"


def _telegram(url: _Url) -> str:
    chats = _path(url.take("chats", "channels").split(","))
    silent = as_boolean(url.take("notification")) is False
    options = {"preview": url.take("preview"), "silent": "yes" if silent else ""}
    return f"tgram://{url.parts.username}:{url.parts.password}/{chats}{_query(options)}"


def _pushover(url: _Url) -> str:
    url.refuse("encryptionkey", "key")
    user, devices = url.parts.netloc.rpartition("@")[2], _path(url.take("devices").split(","))
    return f"pover://{user}@{url.parts.password}/{devices}{_query({'priority': url.take('priority')})}"


def _pushbullet(url: _Url) -> str:
    targets = f"{url.path}/#{url.parts.fragment}" if url.parts.fragment else url.path
    return f"pbul://{url.parts.netloc}/{_path(unquote(targets).split('/'))}"


def _translate_matrix(url: _Url) -> str | None:
    rooms = url.take("rooms", "room")
    names_targets = url.path or url.parts.fragment or url.has("to", "mode")
    if not rooms and (names_targets or not url.parts.password):
        return None
    named = [room if room[0] in "!#" else f"#{room}" for room in rooms.split(",") if room]
    netloc = url.parts.netloc.removeprefix(":")
    tls, options = url.take_tls(), url.take_rest(but=("title",))
    if not rooms:
        options["mode"] = "off"  # all joined rooms; Apprise would take a lone token for that of a webhook
    return f"matrix{tls}://{netloc}/{_path(named)}{_query(options)}"


def _translate_mattermost(url: _Url) -> str:
    token, _, channel = url.path.partition("/")
    channel = unquote(channel) or url.parts.fragment or url.take("channel")
    if not re.fullmatch(r"#?[A-Za-z0-9_-]*", channel):
        raise Untranslatable("Apprise would send a direct message to the webhook's default channel")
    return f"mmost{url.take_tls()}://{url.parts.netloc}/{token}{_query({'channel': channel})}"


def _translate_smtp(url: _Url) -> str:
    mode = _smtp_security(url)
    url.take("auth")  # Python's client chooses among the methods that the server offers
    options = {
        "smtp": url.host,
        "mode": mode,
        "from": url.take("fromaddress", "from"),
        "name": url.take("fromname").replace("+", " "),
        "to": url.take("toaddresses", "to"),
        "user": unquote(url.parts.username or ""),
        "pass": unquote(url.parts.password or ""),
    }
    scheme = "mailto" if mode == "insecure" else "mailtos"
    return f"{scheme}://_:{url.parts.port or 25}{_query(options | url.take_verify())}"


def _smtp_security(url: _Url) -> str:
    """Choose Apprise's SMTP mode for the URL: `ssl`, `starttls` or `insecure`.

    Shoutrrr uses STARTTLS if the server offers it, whereas Apprise needs the mode in advance.
    """
    encryption, starttls = url.take("encryption").lower() or "auto", url.take("usestarttls", "starttls")
    required = as_boolean(url.take("requirestarttls") or "no") is not False
    if encryption == "implicittls" or (encryption == "auto" and url.parts.port == 465):
        return "ssl"
    if required or encryption == "explicittls":
        return "starttls"
    if starttls:
        return "insecure" if as_boolean(starttls) is False else "starttls"
    if url.parts.password or url.parts.port == 587 or url.has(*_SKIP_VERIFY) or not is_private(url.host):
        return "starttls"
    url.notes.append("mail to a private relay without a login is sent without TLS; add starttls=yes or starttls=no")
    return "insecure"


def _translate_generic(url: _Url) -> str:
    """Translate a generic webhook URL into one that sends a JSON object with `title` and `message`."""
    own = ("disabletls", "template", "contenttype", "title", "titlekey", "messagekey", "method")
    marks = {"@": "+", "$": ":"}  # of a header, and of a further field
    options = {}
    for key, value in parse_qsl(url.parts.query):
        if key[:1] in marks:
            options[marks[key[0]] + key[1:]] = value
        elif key.lower() not in own:
            options[f"-{key.removeprefix('__')}"] = value
    options |= {f":{field}": url.take(f"{field}key") for field in ("title", "message") if url.has(f"{field}key")}
    if url.has("method"):
        options["method"] = url.take("method")
    disabled = as_boolean(url.take("disabletls")) and url.parts.scheme != "generic+https"
    scheme = "json" if disabled or url.parts.scheme == "generic+http" else "jsons"
    url.options.clear()  # all others are passed on to the webhook
    query = urlencode(options, safe="+:", quote_via=quote)
    return f"{scheme}://{url.parts.netloc}{url.parts.path}?{query}".removesuffix("?")


_SERVICES: Mapping[str, Callable[[_Url], str | None]] = {
    "bark": _translate_bark,
    "discord": _discord,
    "generic": _translate_generic,
    "gotify": _translate_gotify,
    "matrix": _translate_matrix,
    "mattermost": _translate_mattermost,
    "ntfy": _translate_ntfy,
    "opsgenie": _translate_opsgenie,
    "pushbullet": _pushbullet,
    "pushover": _pushover,
    "signal": _translate_signal,
    "slack": _translate_slack,
    "smtp": _translate_smtp,
    "telegram": _telegram,
}
# Shoutrrr's other services. Where Apprise has the scheme too, the function recognises Shoutrrr's form.
_UNTRANSLATED: Mapping[str, Callable[[_Url], bool]] = {
    **dict.fromkeys(("googlechat", "hangouts", "logger", "rocketchat", "teams"), lambda _: True),
    "ifttt": lambda url: url.has("events"),
    "join": lambda url: bool(url.parts.password),
    "lark": lambda url: "." in url.parts.netloc,
    "notifiarr": lambda url: not (url.path or url.parts.fragment or url.has("to")),
    "pagerduty": lambda url: not (url.parts.username or url.has("integrationkey")),
    "wecom": lambda url: url.parts.netloc.count("-") == 4 or url.has("key"),  # Apprise would send it to PushPlus
    "zulip": lambda url: bool(url.parts.password),
}
