"""Decide whether a notification needs TLS, where its URL has a scheme such as `ntfy://` that does not name TLS.

People write such a scheme for any server, and Apprise would send the message and its credential in clear text.
"""

import ipaddress
import re
from collections.abc import Mapping

from fleetwarden.domain.parsing.spellings import as_boolean

DISABLE_TLS = "disabletls"  # the option with which a URL decides by itself
_LOCAL_NAME = re.compile(r"[^.]+|.+\.(local|lan|internal|localhost|home\.arpa)")


def needs_tls(host: str, port: int | None, options: Mapping[str, str], *, has_credential: bool) -> bool:
    """Whether a notification to this host must use TLS.

    Unless the URL's options decide, plain text is allowed only to loopback, or to a private host if there is no
    credential, and never on port 443.
    """
    if DISABLE_TLS in options:
        return not as_boolean(options[DISABLE_TLS])
    may_be_plain = _is_loopback(host) if has_credential else is_private(host)
    return not may_be_plain or port == 443


def is_private(host: str) -> bool:
    try:
        return not ipaddress.ip_address(host).is_global
    except ValueError:
        return _LOCAL_NAME.fullmatch(host) is not None


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
