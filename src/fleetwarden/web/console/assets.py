"""The console's scripts, styles and icons. An address names its file's content, so a browser may keep the file."""

import hashlib
import re
from functools import cache
from importlib.resources import files

from fastapi import APIRouter, Response
from markupsafe import Markup

from fleetwarden.domain.errors import NotFound

_STATIC = files("fleetwarden.web") / "static"
_BUNDLES = {
    "page.css": ("frame.css", "components.css", "pages.css"),
    "chart.css": ("vendor/uPlot.min.css",),
    "times.js": ("times.js",),
    "page.js": ("vendor/idiomorph.min.js", "times.js", "steady.js", "live.js", "forms.js"),
    "chart.js": ("vendor/uPlot.iife.min.js", "chart.js"),
    "logs.js": ("logs.js",),
}
_UNSERVED = re.compile(rb"^ *(// .*|/\* .*\*/)?\n|^ +", re.MULTILINE)  # comment lines and indentation
router = APIRouter(include_in_schema=False)


@cache
def _bundle(name: str) -> bytes:
    parts = {part: _STATIC.joinpath(part).read_bytes() for part in _BUNDLES[name]}
    return b"\n".join(text if part.startswith("vendor/") else _UNSERVED.sub(b"", text) for part, text in parts.items())


@cache
def _version(name: str) -> str:
    return hashlib.sha256(_bundle(name)).hexdigest()[:10]


def address(name: str) -> str:
    return f"/static/{name}?v={_version(name)}"


@cache
def icons() -> Markup:
    """The symbols of all icons, which each page includes: its content security policy allows no image files."""
    return Markup(_STATIC.joinpath("vendor/lucide.svg").read_text(encoding="utf-8"))  # noqa: S704 - our own file


@router.get("/static/{name}")
def static(name: str, v: str = "") -> Response:
    if name not in _BUNDLES:
        raise NotFound("no such file")
    headers = {"Cache-Control": "max-age=31536000, immutable"} if v == _version(name) else {}
    return Response(
        _bundle(name), media_type="text/css" if name.endswith(".css") else "text/javascript", headers=headers
    )
