"""The responses of the liveness and readiness probes, which report only status and stalled components."""

from starlette.responses import Response

from fleetwarden.web.api.context import ServedPlane
from fleetwarden.web.api.responses import answer


def liveness() -> Response:
    return answer({"status": "alive"})


def readiness(plane: ServedPlane) -> Response:
    ready, stalled = plane.diagnosis.readiness()
    status = "ready" if ready else "not ready"
    return answer({"status": status, "stalled": stalled}, 200 if ready else 503)
