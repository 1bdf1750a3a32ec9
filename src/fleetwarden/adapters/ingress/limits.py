"""Size limits for alert bodies, applied before the work that they bound.

Decoding and sanitising cost time and memory per JSON value, and a few megabytes can hold millions of values.  They are
therefore counted in the raw bytes, before decoding.
"""

import re
from itertools import accumulate
from typing import Final, NamedTuple

from fleetwarden.domain.errors import Refused

VALUES_BASE: Final = 50_000  # per body
VALUES_PER_ALERT: Final = 140  # 64 labels, 64 annotations and the alert's own fields
CONTAINERS_PER_ALERT: Final = 10
_UNSTRUCTURED = bytes(code for code in range(256) if code not in b'"[]{},')
_STRING = re.compile(rb'"[^"]*+"?')
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")  # signed: one level in or out
_BRACKETS_MAX = 500_000  # measured for depth; a webhook with more is refused for its size


class Shape(NamedTuple):
    """The size of a JSON text.  `containers` counts objects and lists; `values` includes them."""

    depth: int
    containers: int
    values: int


def shape_of(body: bytes) -> Shape:
    """Measure JSON without decoding it.  For invalid JSON the result covers at least what a decoder would read."""
    marks = body.replace(b"\\\\", b"").replace(b'\\"', b"").translate(None, _UNSTRUCTURED)
    structure = _STRING.sub(b"", marks.replace(b'""', b""))
    steps = structure.translate(_STEPS, b",")
    containers = steps.count(1)
    depth = max(accumulate(memoryview(steps[:_BRACKETS_MAX]).cast("b")), default=0)
    return Shape(depth, containers, containers + structure.count(b","))


def require_within(shape: Shape, alerts: int) -> None:
    """Raise Refused (`too_large`) if a body holds more than that many alerts need."""
    for what, found, each in (
        ("objects and lists", shape.containers, CONTAINERS_PER_ALERT),
        ("values", shape.values, VALUES_PER_ALERT),
    ):
        if found > (most := VALUES_BASE + alerts * each):
            raise Refused(
                f"the body has {found:,} JSON {what}, at most {most:,} are accepted for {alerts:,} alert(s)",
                code="too_large",
                hint="let the sender group its alerts into smaller notifications, or send fewer fields",
            )
