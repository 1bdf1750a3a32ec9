"""The requests of `watch.http`."""

import errno
import os
from base64 import b64encode
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote, urlsplit

from fleetwarden.adapters.substrates.health.probes import http_probe
from fleetwarden.domain.watches.surroundings import Response

TIMEOUT_S = 5.0
THREADS_MAX = 64


def request_all(urls: Collection[str]) -> dict[str, Response]:
    with ThreadPoolExecutor(THREADS_MAX, "watch-http") as pool:
        return dict(zip(urls, pool.map(_request, urls), strict=True))


def _request(url: str) -> Response:
    parts = urlsplit(url)
    login = unquote(f"{parts.username}:{parts.password or ''}").encode()
    result = http_probe(url, TIMEOUT_S, "" if parts.username is None else f"Basic {b64encode(login).decode()}")
    no_route = result.detail == os.strerror(errno.EHOSTUNREACH).lower()
    return Response(ok=None if no_route else result.ok, detail=f"{result.detail} ({parts.netloc.rpartition('@')[2]})")
