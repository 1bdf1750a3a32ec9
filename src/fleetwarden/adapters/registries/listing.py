"""The progress of one repository's tag listing, which can take several polls."""

import re
import time
from collections.abc import Iterable

from fleetwarden.domain.images import TAG
from fleetwarden.domain.updates.tags import is_version

PAGE = 1_000  # the most that some registries accept
PAGES_MAX = 50_000
VERSIONS_MAX = 500_000
RESUMED_WITHIN_S = 7_200.0  # after a longer break, the earlier pages are out of date
_HASH = re.compile(r"(?:sha256-|\D*)[0-9a-f]{40}")  # with a suffix, its first digits would pass for a version


class TagListing:
    """A repository's tag listing in progress. `query` requests the next page, and is "" at the end.

    Only version tags are kept, because most of a long list names commits and signatures.
    """

    def __init__(self) -> None:
        self.versions: list[str] = []
        self.query = f"n={PAGE}"
        self.read = 0
        self._visited: set[int] = set()
        self._last_page_at = time.monotonic()

    @property
    def outdated(self) -> bool:
        return time.monotonic() - self._last_page_at > RESUMED_WITHIN_S

    @property
    def too_long(self) -> bool:
        return len(self.versions) > VERSIONS_MAX or len(self._visited) > PAGES_MAX

    def add(self, tags: Iterable[str], next_query: str) -> None:
        for tag in tags:
            self.read += 1
            if TAG.fullmatch(tag) and not _HASH.match(tag) and is_version(tag):
                self.versions.append(tag)
        self._visited.add(hash(self.query))
        self.query, self._last_page_at = "" if hash(next_query) in self._visited else next_query, time.monotonic()
