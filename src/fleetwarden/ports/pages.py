"""Pagination and filters for list queries. A list rejects filters that it does not support."""

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class Page(Record):
    """Filters of a list, newest first.  `before` is the seq of the last item of the previous page; limit 1 to 500."""

    target: str | None = None
    kind: str | None = None
    state: str | None = None  # verdict of decisions, status of approvals, state of everything else
    since: Micros | None = None
    before: int | None = None
    limit: int = 50
