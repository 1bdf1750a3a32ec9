"""The entries of all areas, by code."""

from collections.abc import Mapping

from fleetwarden.domain.reasons import Untyped
from fleetwarden.wording import concerns, failures, notices, reports
from fleetwarden.wording.entries import Entry

CATALOGUE: Mapping[str, Entry] = {
    Untyped.TEXT: Entry("{text}"),
    Untyped.QUOTE: Entry(""),
    **concerns.ENTRIES,
    **failures.ENTRIES,
    **notices.ENTRIES,
    **reports.ENTRIES,
}
