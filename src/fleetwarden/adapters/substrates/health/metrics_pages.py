"""Request the metrics page of a replica: without redirects or proxies, and within limits of time and size.

It uses `http.client`, which takes a fraction of the CPU of the plane's other HTTP client for each request.
"""

import time
from collections.abc import Iterable
from contextlib import closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from typing import Final, NamedTuple

from fleetwarden.domain.errors import Retryable

TIMEOUT_S: Final = 2.0
BYTES_MAX: Final = 4 * 2**20
USUAL_PORTS: Final = (8080, 8000, 30000)  # of llama.cpp, vLLM and SGLang, for a replica that declares none


class Form(NamedTuple):
    """The kind of page that is requested. Without `content_types`, the response may have any."""

    accept: str
    content_types: tuple[str, ...] = ()

    @property
    def headers(self) -> dict[str, str]:
        return {"Accept": self.accept, "Accept-Encoding": "identity", "User-Agent": "fleetwarden"}


METRICS: Final = Form("text/plain;version=0.0.4", ("text/plain", "application/openmetrics-text"))
JSON: Final = Form("application/json")


def get_page(address: str, port: int, path: str, form: Form = METRICS) -> bytes:
    """GET a page from a replica, and return its body. Raises Retryable with the cause of a failure."""
    try:
        with closing(HTTPConnection(address, port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path, headers=form.headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    redirect = ", and redirects are not followed" * (300 <= response.status < 400)
                    raise Retryable(f"HTTP {response.status}{redirect}")
                chunks = iter(partial(response.read1, 65_536), b"")
                page = read_page(response.getheader("Content-Type", ""), chunks, form)
                if response.length:  # the end of the page is missing, and with it perhaps some series
                    raise Retryable("the page was cut off")
                return page
    except TimeoutError as error:
        raise Retryable(f"no answer within {TIMEOUT_S:g} s") from error
    except OSError as error:
        raise Retryable((error.strerror or str(error)).lower()) from error
    except HTTPException as error:
        raise Retryable("the answer is not valid HTTP") from error


def read_page(content_type: str, chunks: Iterable[bytes], form: Form = METRICS) -> bytes:
    """Read the body of a response. Raises Retryable if it is no metrics page, too large or too slow."""
    kind = content_type.partition(";")[0].strip().lower()
    if form.content_types and kind not in form.content_types:
        raise Retryable(f"the content type is {kind[:60] or 'missing'}; expected text/plain")
    deadline, page = time.monotonic() + TIMEOUT_S, bytearray()
    for chunk in chunks:
        page += chunk
        if len(page) > BYTES_MAX:
            raise Retryable(f"the page is larger than {BYTES_MAX // 2**20} MiB")
        if time.monotonic() > deadline:
            raise Retryable(f"the page took longer than {TIMEOUT_S:g} s")
    return bytes(page)
