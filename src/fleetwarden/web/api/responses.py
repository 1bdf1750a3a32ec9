"""JSON responses, encoded directly from what `app` returns.

They are not validated against their types at run time, so no field is dropped or converted.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from starlette.responses import Response


def _plain(value: Any) -> Any:
    """Encoder hook for generic mappings."""
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"{type(value).__name__} is not a JSON value")


_ENCODER = msgspec.json.Encoder(enc_hook=_plain)


def answer(value: Any, status: int = 200) -> Response:
    """`value` as JSON."""
    return Response(_ENCODER.encode(value), status, media_type="application/json")
