"""Port for paginated signal sources, for catalogues too large to hold in memory.

A source returns bounded pages in a stable order, each tagged with its query and snapshot. The reader validates them.
"""

from collections.abc import Mapping
from typing import Protocol

from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.attestation import SentSample
from fleetwarden.domain.signals.model import Definition, Pair, Reading
from fleetwarden.domain.signals.query import SignalQuery


class SourcePage(Record):
    """One page of samples.

    `next` is an opaque cursor of at most 1,024 characters, or "" on the last page. An empty page means no data and
    implies no value.
    """

    query_digest: str
    snapshot: str
    samples: tuple[SentSample, ...] = ()
    next: str = ""


class SignalPageSource(Protocol):
    """A paginated source, used by one reader at a time.

    `remote` means that samples come from outside this process and must be attested.
    """

    name: str
    remote: bool

    def page(self, query: SignalQuery, query_digest: str, after: str, limit: int, timeout_s: float) -> SourcePage:
        """Return up to `limit` samples after the cursor `after` ("" to start) within `timeout_s` seconds.

        Each measuring source's samples are in sequence order. The page carries the digest of the query as the source
        parsed it, and a snapshot id shared by all pages of a read. Raises Retryable if the source is unavailable.
        """


class ResponseValidator(Protocol):
    """Validates the responses of a source that answers a definition's query in one piece."""

    def digest(self, definition: Definition) -> str:
        """Return the digest of this read's query, for the server to echo."""

    def validated(self, definition: Definition, digest: str, readings: Mapping[Pair, Reading]) -> dict[Pair, Reading]:
        """Return the readings with each rejected sample replaced by its reason. `digest` is the one echoed."""
