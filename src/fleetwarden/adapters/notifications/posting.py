"""One JSON request to a target. Errors name the target, never its URL."""

import logging
from collections.abc import Mapping
from typing import Final

import httpx2

from fleetwarden.adapters.retry_after import retry_after_s
from fleetwarden.domain.errors import Misconfigured, Retryable, Throttled
from fleetwarden.ports.notices import MessageRejected

REJECTIONS: Final = (400, 413, 422)  # statuses that blame the message
TIMEOUT_S: Final = 8.0
PAUSE_MAX_S: Final = 900.0  # so that a wrong header cannot hold back a page for long


def post(name: str, url: str, body: bytes, headers: Mapping[str, str], *, verify: bool = True) -> None:
    """POST a JSON body to a target, without following redirects.

    Raises MessageRejected, Retryable or Misconfigured unless the status is 2xx.
    """
    logging.getLogger("httpx2").setLevel(logging.WARNING)  # it logs every URL
    try:
        with (
            httpx2.Client(timeout=TIMEOUT_S, follow_redirects=False, verify=verify) as client,
            client.stream("POST", url, content=body, headers={"Content-Type": "application/json", **headers}) as reply,
        ):
            status, pause_s = reply.status_code, retry_after_s(reply.headers, PAUSE_MAX_S)
    except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ValueError) as error:
        raise Retryable(f"{name} cannot be reached: {type(error).__name__}") from None
    if status in REJECTIONS:
        raise MessageRejected(f"{name} rejected the message with status {status}")
    if 300 <= status < 400:
        raise Misconfigured(f"{name} responded with a redirect ({status}), which is not followed: use the final URL")
    if status in (429, 503) and pause_s:
        raise Throttled(f"{name} responded with status {status}, and asked for a pause of {pause_s:.0f} s", pause_s)
    if not 200 <= status < 300:
        raise Retryable(f"{name} responded with status {status}")
