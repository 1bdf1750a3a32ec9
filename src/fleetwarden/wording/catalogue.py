"""The entries of all areas, by code."""

from __future__ import annotations

from collections.abc import Mapping

from fleetwarden.domain.reasons import Untyped
from fleetwarden.wording import concerns, failures, notices, reports
from fleetwarden.wording.entries import Entry

__all__ = ["CATALOGUE"]

CATALOGUE: Mapping[str, Entry] = {
    Untyped.TEXT: Entry("{text}"),
    Untyped.QUOTE: Entry(""),
    **concerns.ENTRIES,
    **failures.ENTRIES,
    **notices.ENTRIES,
    **reports.ENTRIES,
}
