"""The lock that keeps a container and its successor from running side by side, as in `docker compose restart`.

Docker connects a stopped container to a network that does not exist, and then refuses its start before any process
runs. The name of that network is what the user reads in the error. A container in the network namespace of another
cannot be locked: its start reads no networks, and the engine drops the connection at the attempt.
"""

from collections.abc import Mapping
from typing import Any

NETWORK = "locked-by-fleetwarden-while-it-is-replaced"
LOCKED, REFUSED = "StartLocked", "StartRefused"


def without_lock(inspection: Mapping[str, Any]) -> dict[str, Any]:
    """Remove the traces of the start lock from an inspection, and record them in keys of their own.

    The lock is not part of the container's configuration, and a refused start is not a failure.
    """
    body = dict(inspection)
    if NETWORK in (networks := body["NetworkSettings"]["Networks"] or {}):
        others = {name: each for name, each in networks.items() if name != NETWORK}
        body |= {"NetworkSettings": body["NetworkSettings"] | {"Networks": others}, LOCKED: True}
    if NETWORK in (body["State"].get("Error") or ""):
        body |= {"State": body["State"] | {"Error": "", "ExitCode": 0}, REFUSED: True}
    return body
