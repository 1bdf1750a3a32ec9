"""Resource quantities with SI or binary suffixes, such as 500m, 1Gi and 2e3."""

import re
from decimal import Decimal

_SUFFIXES = {
    **{name: Decimal(1000) ** power for power, name in enumerate(("n", "u", "m", "", *"kMGTPE"), -3)},
    **{f"{name}i": Decimal(1024) ** power for power, name in enumerate("KMGTPE", 1)},
}
_QUANTITY = re.compile(r"([0-9]{1,18}(?:\.[0-9]{0,9})?|\.[0-9]{1,9})(?:([eE][-+]?[0-9]{1,2})|([A-Za-z]{0,2}))")


def parse_quantity(text: str) -> Decimal:
    """Parse a quantity such as 500m, 1Gi or 2e3. Raises ValueError."""
    matched = _QUANTITY.fullmatch(text)
    if matched is None or (matched[3] or "") not in _SUFFIXES:
        raise ValueError(f"invalid quantity: {text[:40]!r}; expected a value such as 500m, 100 or 1Gi")
    return Decimal(f"{matched[1]}{matched[2] or ''}") * _SUFFIXES[matched[3] or ""]
