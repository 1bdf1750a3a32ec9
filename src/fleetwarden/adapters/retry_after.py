"""Read the `Retry-After` header of an HTTP response."""

import re
import time
from collections.abc import Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime


def retry_after_s(headers: Mapping[str, str], at_most_s: float) -> float:
    """Return the pause that the server asks for, in seconds or as a date. Return 0 if it asks for none."""
    value = headers.get("retry-after", "")
    seconds = float(value[:12]) if re.fullmatch(r"[0-9]+", value) else 0.0
    with suppress(ValueError, OverflowError):
        seconds = seconds or parsedate_to_datetime(value).timestamp() - time.time()
    return min(max(seconds, 0.0), at_most_s)
