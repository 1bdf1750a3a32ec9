"""Field types that the responses share."""

from collections.abc import Callable
from typing import Annotated, Any, TypedDict

from fleetwarden.domain.blocks import Cause


class _DateTime:
    """Adds the format to the OpenAPI schema, without importing pydantic into this layer."""

    def __get_pydantic_json_schema__(self, schema: object, handler: Callable[[object], Json]) -> Json:
        return handler(schema) | {"format": "date-time"}


Json = dict[str, Any]
Time = Annotated[str, _DateTime()]


class Block(TypedDict):
    """Why an action does not go ahead. `remedy` is the condition that ends it, with `command`."""

    cause: Cause
    reason: str
    kind: str | None
    until: Time | None
    remedy: str
    command: str
