"""Sends a message's fields as JSON to a plain HTTP URL, signed as the Standard Webhooks specification describes."""

import base64
import hmac
import time
from contextlib import suppress
from typing import Final

import httpx2
import msgspec

from fleetwarden.adapters.notifications.posting import post
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.notices import Message

_PREFIX: Final = "whsec_"
_KEY_BYTES_MIN: Final = 24


def host_of(name: str, url: str) -> str:
    """The host of an HTTP URL. Raises Misconfigured if no request can be sent to it."""
    with suppress(httpx2.InvalidURL, ValueError):
        parsed = httpx2.URL(url)
        if parsed.host and (parsed.port is None or 0 < parsed.port < 2**16):
            return parsed.host
    raise Misconfigured(f"the address of {name} has no valid host and port: write it as https://HOST[:PORT]/PATH")


class Webhook:
    """A webhook target. Without a secret, its requests are unsigned. Raises Misconfigured for an invalid secret."""

    def __init__(self, name: str, url: str, secret: str) -> None:
        self._name = name
        self.url = url
        self._key = _signing_key(name, secret) if secret else None

    def send(self, message: Message) -> None:
        body = msgspec.json.encode({**message.fields, "text": message.body})
        sent_at = str(int(time.time()))
        headers = {"webhook-id": message.id, "webhook-timestamp": sent_at}
        if self._key is not None:
            signature = hmac.digest(self._key, f"{message.id}.{sent_at}.".encode() + body, "sha256")
            headers["webhook-signature"] = f"v1,{base64.b64encode(signature).decode()}"
        post(self._name, self.url, body, headers)


def _signing_key(name: str, secret: str) -> bytes:
    with suppress(ValueError):
        key = base64.b64decode(secret.removeprefix(_PREFIX), validate=True)
        if len(key) >= _KEY_BYTES_MIN:
            return key
    raise Misconfigured(
        f"the secret of {name} is not {_PREFIX} and at least {_KEY_BYTES_MIN} bytes in base64: "
        f'create one with: echo "{_PREFIX}$(openssl rand -base64 32)"'
    )
