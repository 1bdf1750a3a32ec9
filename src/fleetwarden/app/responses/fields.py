"""Field types that the responses share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, TypeAlias

__all__ = ["Json", "Time"]


class _DateTime:
    """Adds the format to the OpenAPI schema, without importing pydantic into this layer."""

    def __get_pydantic_json_schema__(self, schema: object, handler: Callable[[object], Json]) -> Json:
        return handler(schema) | {"format": "date-time"}


Json: TypeAlias = dict[str, Any]
Time: TypeAlias = Annotated[str, _DateTime()]
