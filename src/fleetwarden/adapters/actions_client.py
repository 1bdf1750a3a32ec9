"""HTTP client for a remote plane's external actions API.

Responses are limited in time and size. Redirects are not followed, so the token cannot leak. Requests are never
retried; a lost response is an error.
"""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

import httpx2
import msgspec

from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, NotFound, Refused, Retryable
from fleetwarden.domain.identifiers import JsonValue

ANSWER_BYTES_MAX: Final = 1024 * 1024
PREFIX: Final = "/api/fleet"
_ANSWER = msgspec.json.Decoder(dict[str, Any])
_ERRORS: Mapping[int, type[FleetError]] = {
    400: Misconfigured,
    401: Refused,
    403: Refused,
    404: NotFound,
    409: Conflict,
    413: Misconfigured,
}


class ActionsOverHttp:
    """External actions on the plane at `url` (`https://host:port`), authenticated by `token`.

    `timeout_s` is the positive per-request timeout. Methods raise the FleetError that the plane returned, or Retryable
    if there is no readable response.
    """

    def __init__(self, url: str, token: str, *, timeout_s: float = 10.0) -> None:
        if not url.startswith(("http://", "https://")):
            raise Misconfigured("the plane's URL must begin with http:// or https://", hint="no request was sent")
        if not token.isascii() or not token.isprintable() or not token:
            raise Misconfigured("the token is empty, or has characters that are invalid in a header")
        self._url = url.rstrip("/") + PREFIX
        self._headers = {"Authorization": f"Bearer {token}"}
        self._timeout_s = timeout_s

    def propose(
        self, *, kind: str, target: str, params: Mapping[str, JsonValue], reason: str, key: str
    ) -> Mapping[str, Any]:
        """Propose an action with `POST /actions`."""
        body = {"kind": kind, "target": target, "params": dict(params), "reason": reason, "idempotency_key": key}
        return self._send_request("POST", "/actions", body)

    def claim(self, action_id: str) -> Mapping[str, Any]:
        """Claim an authorised action with `POST /actions/{id}/claim`."""
        return self._send_request("POST", f"/actions/{quote(action_id, safe='')}/claim", {})

    def report(self, action_id: str, *, ok: bool, detail: str = "", code: str | None = None) -> Mapping[str, Any]:
        """Report the result with `POST /actions/{id}/result`."""
        body: dict[str, JsonValue] = {"ok": ok, "detail": detail}
        return self._send_request(
            "POST", f"/actions/{quote(action_id, safe='')}/result", body | ({"code": code} if code else {})
        )

    def _send_request(self, method: str, path: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
        try:
            with (
                httpx2.Client(timeout=self._timeout_s, trust_env=False, follow_redirects=False) as client,
                client.stream(method, self._url + path, headers=self._headers, json=body) as response,
            ):
                content = bytearray()
                for part in response.iter_bytes():
                    content += part
                    if len(content) > ANSWER_BYTES_MAX:
                        raise Retryable("the plane's response is too large")
                return _decode_response(response.status_code, bytes(content))
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, UnicodeError) as error:
            raise Retryable(f"the plane cannot be reached: {type(error).__name__}") from error


def _decode_response(status: int, body: bytes) -> Mapping[str, Any]:
    try:
        payload = _ANSWER.decode(body)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise Retryable(f"the plane responded with status {status}, and no JSON object") from error
    if status == 200:
        return payload
    message, code = str(payload.get("detail") or f"the plane responded with status {status}"), payload.get("code")
    refusal = _ERRORS.get(status, Retryable)(message, hint=str(payload.get("hint") or ""))
    if isinstance(code, str):
        refusal.code = code
    raise refusal
