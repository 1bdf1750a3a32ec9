"""Short-lived OIDC tokens of CI jobs. They are renewed, because a wait for approval can outlast one."""

import json
from collections.abc import Mapping
from http.client import HTTPException
from urllib.parse import urlencode
lazy from urllib.request import Request, urlopen

from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.ports.system import Clock

RENEW_S = 60
TIMEOUT_S = 10
RESPONSE_BYTES_MAX = 65_536
_URL, _SECRET = "ACTIONS_ID_TOKEN_REQUEST_URL", "ACTIONS_ID_TOKEN_REQUEST_TOKEN"


class ActionsToken:
    """Requests the job's token from a GitHub Actions runner. Raises Misconfigured or Retryable."""

    def __init__(self, clock: Clock, audience: str, environ: Mapping[str, str]) -> None:
        url, self._secret = environ.get(_URL, ""), environ.get(_SECRET, "")
        if not url.startswith(("https://", "http://")) or not self._secret:
            raise Misconfigured(
                f"FLEET_OIDC_AUDIENCE is set, but the job has no {_URL}",
                hint="in GitHub Actions, grant the permission id-token: write; elsewhere, put the job's token in "
                "FLEET_TOKEN or FLEET_TOKEN_FILE",
            )
        self._url = f"{url}{'&' if '?' in url else '?'}{urlencode({'audience': audience})}"
        self._clock = clock
        self._token, self._renew_at = "", float("-inf")

    def __call__(self) -> str:
        if self._clock.monotonic() >= self._renew_at:
            self._token, self._renew_at = self._fetch_token(), self._clock.monotonic() + RENEW_S
        return self._token

    def _fetch_token(self) -> str:
        request = Request(self._url)  # noqa: S310  the scheme was checked
        request.add_unredirected_header("Authorization", f"Bearer {self._secret}")
        try:
            with urlopen(request, timeout=TIMEOUT_S) as response:  # noqa: S310  as above
                return str(json.loads(response.read(RESPONSE_BYTES_MAX))["value"])
        except (OSError, HTTPException, ValueError, LookupError, TypeError) as error:
            cause = getattr(error, "code", type(error).__name__)
            raise Retryable(f"the runner issued no OIDC token ({cause})", hint="run the job again") from None
