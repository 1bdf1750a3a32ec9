"""The task templates that Swarm services have run, for rollbacks.

Swarm itself forgets them: any write replaces `PreviousSpec`, and a crash loop uses up a replica's task history.
"""

from collections.abc import Collection, Sequence
from threading import RLock

import msgspec

from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.revisions.revision_files import RevisionFiles
from fleetwarden.adapters.substrates.docker.workloads.state import REVISIONS_MAX
from fleetwarden.domain.actions import Revision


class ServedTemplate(msgspec.Struct, frozen=True):
    revision: Revision
    template: Json
    image: str  # its reference, or the id that an unpinned one had on the endpoint's node

    @property
    def is_local(self) -> bool:
        return self.image.startswith("sha256:")


class ServedTemplates:
    """A service's files are read when it is first recorded or asked for."""

    def __init__(self, files: RevisionFiles) -> None:
        self._files = files
        self._lock = RLock()
        self._known: dict[str, list[ServedTemplate]] = {}  # by selector
        self._saved: dict[str, ServedTemplate] = {}

    def of(self, selector: str) -> Sequence[ServedTemplate]:
        """Return the templates that the service has run, the latest first."""
        with self._lock:
            if selector not in self._known:
                self._known[selector] = self._files.read(selector, ServedTemplate)
            return self._known[selector]

    def record(self, selector: str, served: ServedTemplate, kept: Collection[Revision], *, store: bool) -> None:
        """Record a template that the service has run, and with `store` also write its file.

        Beyond the limit, the oldest templates are dropped, those of `kept` revisions last.
        """
        with self._lock:
            known = [served, *(each for each in self.of(selector) if each.revision != served.revision)]
            self._known[selector] = sorted(known, key=lambda each: each.revision not in kept)[:REVISIONS_MAX]
            saved = self._saved.get(selector) == served and self._files.exists(selector, served.revision)
            if store and not saved and self._files.write(selector, served.revision, served, kept):
                self._saved[selector] = served
