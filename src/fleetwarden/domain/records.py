"""The base class of all immutable records."""

from typing import Any, dataclass_transform

import msgspec


class RecordMeta(msgspec.StructMeta):
    """Makes every record keyword-only, since msgspec does not inherit `kw_only`."""

    def __new__(mcls, name: str, bases: tuple[type, ...], namespace: dict[str, Any], **options: Any) -> RecordMeta:
        options.setdefault("kw_only", True)
        return super().__new__(mcls, name, bases, namespace, **options)


@dataclass_transform(kw_only_default=True, frozen_default=True, field_specifiers=(msgspec.field,))
class Record(msgspec.Struct, metaclass=RecordMeta, frozen=True, forbid_unknown_fields=True):
    """Base class for keyword-only, immutable records that reject unknown fields.

    High-volume records that hold only plain values set `gc=False`, since they cannot form reference cycles.
    """
