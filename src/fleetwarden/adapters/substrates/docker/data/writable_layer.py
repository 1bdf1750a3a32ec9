"""Search a container's writable layer for a database, which its replacement would delete."""

from __future__ import annotations

import json
import re
from functools import partial

from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.workloads.container import DATABASE_FILE, Container

__all__ = ["database_in_layer", "search_layer"]

SEARCH_S, TRIES = 600.0, 2
UNLISTED = "the engine did not list its changed files, so a database outside its volumes may be lost with its container"
_DISPOSABLE = re.compile(r"^/(dev|etc|run|usr/(lib|share)|var/(log|run))/|/tmp/|/nssdb/|(?i:cache|celerybeat)")
_DELETED = 2
_NOT_OFFERED = (401, 403, 404, 501)  # as by a proxy


def database_in_layer(engine: Engine, container: Container, timeout_s: float) -> str:
    """The risk in words, or ""."""
    try:
        changes = engine.changes(container.id, timeout_s)
    except EngineError as error:
        return "" if error.status in _NOT_OFFERED else UNLISTED
    mounts = {each["Destination"] for each in json.loads(container.inspection)["Mounts"] or ()}
    paths = (each["Path"] for each in changes if each["Kind"] != _DELETED and each["Path"] not in mounts)
    found = min((each for each in paths if DATABASE_FILE.search(each) and not _DISPOSABLE.search(each)), default="")
    remedy = "move it to a volume, or set rollout.reversible: true if it is disposable"
    return found and f"its database {found[:200]} is in no volume, and is lost with its container ({remedy})"


def search_layer(engine: Engine, container: Container, background: Background, key: str) -> str | None:
    """`database_in_layer`, once for the action with this key. None until that has ended, which can take minutes."""
    for name in (f"{container.id} layer {number}" for number in range(TRIES)):
        if not background.begun(key, name):
            background.begin(key, name, partial(database_in_layer, engine, container, SEARCH_S))
        if background.running(key, name):
            return None
        if (risk := background.failure(key, name)) != UNLISTED:
            return risk
    return UNLISTED
