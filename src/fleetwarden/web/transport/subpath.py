"""Serves the plane below the path of its public URL as well as at the root.

The console's links always carry that path. A proxy may therefore strip it or pass it on, and direct access still works.
"""

from urllib.parse import unquote

from starlette.types import ASGIApp, Receive, Scope, Send

_API = ("/api/fleet/", "/api/openapi.json")  # never shortened, even if the public path is /api


def route_path(path: str, root: str) -> str:
    """Strip the public path prefix `root` from `path`, if `path` begins with that prefix."""
    root = unquote(root)
    below = root and f"{path}/".startswith(f"{root}/") and not path.startswith(_API)
    return (path.removeprefix(root) or "/") if below else path


class SubPath:
    """ASGI middleware that removes `root` from a request's path."""

    def __init__(self, app: ASGIApp, root: str) -> None:
        self._app = app
        self._root = root

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            scope = {**scope, "path": route_path(scope["path"], self._root)}
        await self._app(scope, receive, send)
