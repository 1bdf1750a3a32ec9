"""A dead man's switch: an outside monitor alerts when the requests stop."""

import httpx2
import structlog

from fleetwarden.domain.health import FleetHealthEvidence

TIMEOUT_S = 5.0
log = structlog.get_logger(__name__)


def send_heartbeat(url: str, health: FleetHealthEvidence) -> bool:
    """Request the URL if the plane is ready. The URL is a secret and is never logged."""
    if not health.ready:
        return False
    try:
        with httpx2.stream("GET", url, timeout=TIMEOUT_S) as response:
            problem = "" if response.is_success else f"status {response.status_code}"
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        problem = type(error).__name__
    if problem:
        log.warning("the heartbeat was not delivered", reason=problem)
    return not problem
