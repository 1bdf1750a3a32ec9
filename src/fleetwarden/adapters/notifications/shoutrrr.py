"""Translate the common notification URLs of Watchtower, which are Shoutrrr's, into Apprise's. Others stay as they are.

Both use `ntfy://` and `gotify://`: Shoutrrr for HTTPS, and Apprise for HTTP. Unless the URL says which, only a host
on a private network is reached without TLS.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Mapping
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlencode, urlsplit

__all__ = ["translated"]

Query = Mapping[str, str]
_LOCAL_NAME = re.compile(r"[^.]+|.+\.(local|lan|internal|localhost|home\.arpa)")
_YES = ("yes", "y", "true", "1")


def translated(url: str) -> str:
    """Raises ValueError for one that is malformed."""
    parts = urlsplit(url)
    query = {key.lower(): value for key, value in parse_qsl(parts.query)}
    translate = _SERVICES.get(parts.scheme.partition("+")[0])
    return (translate(parts, query).removesuffix("?") if translate else "") or url


def _is_private(parts: SplitResult) -> bool:
    try:
        return not ipaddress.ip_address(parts.hostname or "").is_global
    except ValueError:
        return _LOCAL_NAME.fullmatch(parts.hostname or "") is not None


def _tls(parts: SplitResult, query: Query) -> str:
    """The letter that Apprise's schemes have for it."""
    if "scheme" in query or "disabletls" in query:
        plain = query.get("scheme", "").lower() == "http" or query.get("disabletls", "").lower() in _YES
    else:
        plain = _is_private(parts) and parts.port != 443
    return "" if plain else "s"


def _path(items: str) -> str:
    return "/".join(quote(each.strip(), safe="@") for each in items.split(",") if each.strip())


def _ntfy(parts: SplitResult, query: Query) -> str:
    if not parts.path.strip("/") or query.get("mode") == "cloud":
        return ""  # only topics, at the public server
    kept = {key: value for key, value in query.items() if key not in ("scheme", "disabletls", "title")}
    netloc = parts.netloc.removeprefix(":")  # a token without a user
    if netloc != parts.netloc:
        kept["auth"] = "token"
    return f"ntfy{_tls(parts, query)}://{netloc}{parts.path}?{urlencode(kept | {'mode': 'private'})}"


def _gotify(parts: SplitResult, query: Query) -> str:
    kept = {key: value for key, value in query.items() if key not in ("disabletls", "title")}
    return f"gotify{_tls(parts, query)}://{parts.netloc}{parts.path}?{urlencode(kept)}"


def _discord(parts: SplitResult, _query: Query) -> str:
    return f"discord://{parts.hostname}/{parts.username}" if parts.username and not parts.path.strip("/") else ""


def _slack(parts: SplitResult, _query: Query) -> str:
    user, _, channel = parts.netloc.rpartition("@")
    if parts.path.strip("/") or not (token := re.fullmatch(r"(hook|xox.)[:-](.+)", unquote(user))):
        return ""
    return f"slack://{token[2].replace('-', '/')}" if token[1] == "hook" else f"slack://{token[1]}-{token[2]}/{channel}"


def _telegram(parts: SplitResult, query: Query) -> str:
    return f"tgram://{parts.username}:{parts.password}/{_path(query.get('chats') or query.get('channels', ''))}"


def _pushover(parts: SplitResult, query: Query) -> str:
    return f"pover://{parts.netloc.rpartition('@')[2]}@{parts.password}/{_path(query.get('devices', ''))}"


def _pushbullet(parts: SplitResult, _query: Query) -> str:
    return f"pbul://{parts.netloc}{parts.path}"


def _matrix(parts: SplitResult, query: Query) -> str:
    if not (rooms := query.get("rooms") or query.get("room")):
        return ""
    named = ",".join(room if room[:1] in "!#" else f"#{room}" for room in rooms.split(","))
    netloc = parts.netloc.removeprefix(":")
    return f"matrix{_tls(parts, {'disabletls': 'no', **query})}://{netloc}/{_path(named)}"


def _mattermost(parts: SplitResult, query: Query) -> str:
    token, _, channel = parts.path.strip("/").partition("/")
    return f"mmost{_tls(parts, {'disabletls': 'no', **query})}://{parts.netloc}/{token}?channel={channel}"


def _smtp(parts: SplitResult, query: Query) -> str:
    port, encryption = parts.port or 25, query.get("encryption", "auto").lower()
    starttls = query.get("usestarttls", query.get("starttls", "no" if _is_private(parts) else "yes")).lower() in _YES
    implicit = encryption == "implicittls" or (encryption == "auto" and port == 465)
    options = {
        "smtp": parts.hostname,
        "mode": "ssl" if implicit else "starttls" if starttls or encryption == "explicittls" else "insecure",
        "from": query.get("fromaddress") or query.get("from"),
        "name": query.get("fromname"),
        "to": query.get("toaddresses") or query.get("to"),
        "user": unquote(parts.username or ""),
        "pass": unquote(parts.password or ""),
    }
    given = urlencode({key: value for key, value in options.items() if value}, quote_via=quote)
    return f"mailto{'s' * (options['mode'] != 'insecure')}://_:{port}?{given}"


def _generic(parts: SplitResult, query: Query) -> str:
    """A JSON object with `title` and `message`."""
    scheme = {"scheme": parts.scheme.partition("+")[2]} if "+" in parts.scheme else {"disabletls": "no"}
    own = ("disabletls", "template", "contenttype", "title", "titlekey", "messagekey", "method")
    marks = {"@": "+", "$": ":"}  # of a header, and of a further field
    options = {
        marks.get(key[0], f"-{key[0]}") + key[1:]: value
        for key, value in parse_qsl(parts.query)
        if key.lower() not in own
    }
    options |= {f":{key}": query[f"{key}key"] for key in ("title", "message") if f"{key}key" in query}
    options |= {"method": query["method"]} if "method" in query else {}
    given = urlencode(options, safe="+:", quote_via=quote)
    return f"json{_tls(parts, scheme | dict(query))}://{parts.netloc}{parts.path}?{given}"


_SERVICES: Mapping[str, Callable[[SplitResult, Query], str]] = {
    "discord": _discord,
    "generic": _generic,
    "gotify": _gotify,
    "matrix": _matrix,
    "mattermost": _mattermost,
    "ntfy": _ntfy,
    "pushbullet": _pushbullet,
    "pushover": _pushover,
    "slack": _slack,
    "smtp": _smtp,
    "telegram": _telegram,
}
