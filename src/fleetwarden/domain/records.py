"""The base class of all immutable records."""

from __future__ import annotations

from typing import Any, dataclass_transform

import msgspec

__all__ = ["Record"]


class RecordMeta(msgspec.StructMeta):
    """Makes every record keyword only: msgspec itself applies that to the fields of the one class that says so."""

    def __new__(mcls, name: str, bases: tuple[type, ...], namespace: dict[str, Any], **options: Any) -> RecordMeta:
        options.setdefault("kw_only", True)
        return super().__new__(mcls, name, bases, namespace, **options)


@dataclass_transform(kw_only_default=True, frozen_default=True, field_specifiers=(msgspec.field,))
class Record(msgspec.Struct, metaclass=RecordMeta, frozen=True, forbid_unknown_fields=True):
    """Base of closed records: keyword only, immutable, unknown fields refused.

    Those that are made by the thousand and hold plain values only say `gc=False`: nothing of them can lie in a cycle.
    """
