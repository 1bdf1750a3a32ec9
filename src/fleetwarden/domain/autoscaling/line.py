"""Expand the line `autoscale: "2-10 cpu=70"` to a `scaling` block that grows at once and shrinks with care."""

import re
from typing import Final

from msgspec.structs import replace

from fleetwarden.domain.autoscaling.parser import REPLICAS_MAX, read_block
from fleetwarden.domain.fleet import ScalingError
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.parsing.quantities import parse_quantity
from fleetwarden.domain.parsing.values import quoted
from fleetwarden.domain.signals.builtin import MEASURED, REPLICA_CPU
from fleetwarden.domain.signals.validation import declared_problem
from fleetwarden.domain.specs.scaling import ScalingBlock

KEY: Final = "autoscale"
POLL_S: Final = 2
# HPA's window is 300 s. Replicas arrive earlier here, and this window keeps the cost on recorded load at HPA's.
WINDOW_S: Final = 270
_EXPECTED: Final = 'expected MIN-MAX and SIGNAL=TARGET, such as "2-10 cpu=70"'
_BOUNDS: Final = re.compile(r"([0-9]{1,9})-([0-9]{1,9})")


def read_line(node: Node, *, most: int = REPLICAS_MAX) -> ScalingBlock | ScalingError:
    """Parse an `autoscale` line into a scaling block, or return the error.

    `most` is how many replicas the service's substrate can have.
    """
    try:
        keys = _expand_to_block_keys(node)
    except ValueError as error:
        return ScalingError(field=KEY, reason=str(error), line=node.line, file=node.file)
    block = read_block(located(keys, node.file, node.line), external_scaling=False, most=most)
    if isinstance(block, ScalingError):
        about = "max " * (block.field == "max")
        return replace(block, field=KEY, reason=f"{about}{block.reason}")
    return replace(block, written_as=" ".join(node.value.split()))


def _expand_to_block_keys(node: Node) -> dict[str, JsonValue]:
    words = node.value.replace(",", " ").split() if isinstance(node.value, str) else []
    if len(words) < 2 or (bounds := _BOUNDS.fullmatch(words[0])) is None:
        raise ValueError(f"{quoted(node)} is invalid; {_EXPECTED}")
    low, high = map(int, bounds.groups())
    signals = list(map(_parse_signal_target, words[1:]))
    at_once = {"type": "Pods", "value": max(1, high), "periodSeconds": 1}
    return {
        "min": low,
        "max": high,
        **(signals[0] if len(signals) == 1 else {"signals": signals}),
        "poll_s": POLL_S,
        "cooldown_s": 0,
        "behavior": {"scaleUp": {"policies": [at_once]}, "scaleDown": {"stabilizationWindowSeconds": WINDOW_S}},
    }


def _parse_signal_target(word: str) -> dict[str, JsonValue]:
    name, _, written = word.partition("=")
    name = REPLICA_CPU if name == "cpu" else name
    built_in = MEASURED.get(name)
    is_percent = built_in is not None and built_in.unit == "percent"
    try:
        target = float(parse_quantity(written.removesuffix("%") if is_percent else written))
    except ValueError as error:
        raise ValueError(f"{word!r} is invalid; {_EXPECTED}") from error
    if name == REPLICA_CPU and (problem := declared_problem("percent", target)):
        raise ValueError(f"{word}: {problem}")
    return {"signal": name, "target": int(target) if target.is_integer() else target}
