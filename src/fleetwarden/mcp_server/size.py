"""Keep each reply within a fixed size, since it takes up the assistant's context. A reply says what it leaves out."""

import json
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any

CHARACTERS_MAX = 8000  # measured as indented JSON, which a client may make of a reply
TEXT_MAX = 600
_OLDEST_FIRST = ("lines", "timeline")  # these lists lose their start; all others have the most important entry first
Json = dict[str, Any]


def shortened(text: str, characters_max: int = TEXT_MAX) -> str:
    return text if len(text) <= characters_max else f"{text[: characters_max - 1]}…"


def fitted(reply: Mapping[str, Any]) -> Json:
    """Drop empty fields, and shorten the largest list until the reply fits. `left_out` counts the lost entries."""
    result: Json = _pruned(reply, TEXT_MAX)
    left_out: Counter[str] = Counter()
    text_max = TEXT_MAX
    while _size(result) > CHARACTERS_MAX and text_max > 1:
        name, entries = max(_lists(result), key=lambda found: _size(found[1]), default=("", []))
        if not entries:
            text_max //= 2
            result = _pruned(result, text_max)
            continue
        surplus = max(1, len(entries) // 4)
        del entries[slice(surplus) if name in _OLDEST_FIRST else slice(-surplus, None)]
        left_out[name] += surplus
        result["left_out"] = dict(left_out)
    return result


def fitted_page(read: Callable[[int], Json], brief: Callable[[Json], Json], limit: int) -> Json:
    """Return a page of briefs. One that is too large is read again with a lower limit, so its cursor skips nothing."""
    while True:
        page = read(limit)
        reply = {"items": [_pruned(brief(each), TEXT_MAX) for each in page["items"]], "next": page["next"]}
        if _size(reply) <= CHARACTERS_MAX:
            return reply
        if limit == 1:
            return fitted(reply)
        limit = max(1, len(page["items"]) * CHARACTERS_MAX // _size(reply))


def _size(value: object) -> int:
    return len(json.dumps(value, indent=2, ensure_ascii=False))


def _pruned(value: Any, text_max: int) -> Any:
    """Return a copy without empty fields and with short texts."""
    if isinstance(value, Mapping):
        fields = {name: _pruned(each, text_max) for name, each in value.items()}
        return {name: each for name, each in fields.items() if each not in (None, "", [], {})}
    if isinstance(value, list):
        return [_pruned(each, text_max) for each in value]
    return shortened(value, text_max) if isinstance(value, str) else value


def _lists(value: Any, name: str = "") -> Iterator[tuple[str, list[Any]]]:
    """Yield each list that can lose an entry, with the name of its field."""
    if isinstance(value, dict):
        for field, each in value.items():
            yield from _lists(each, field)
    elif isinstance(value, list):
        yield from [(name, value)] if len(value) > 1 else []
        for each in value:
            yield from _lists(each, name)
