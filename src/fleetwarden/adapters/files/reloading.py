"""Optional configuration files that are reloaded when they change.  An invalid edit keeps the last good content."""

import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import structlog

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.adapters.files.documents import Document, YamlPath, read_document
from fleetwarden.adapters.files.folder import MISSING_GRACE_S
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.events.parser import EventsDocument, read_events_file
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.messages.parser import NotifyDocument, Target, read_notify_file
from fleetwarden.domain.playbooks.model import PlaybookEntry
from fleetwarden.domain.playbooks.parser import read_playbooks_file
from fleetwarden.domain.signals.parser import SignalsDocument, read_signals_file, without_a_file

EVENTS, NOTIFY, PLAYBOOKS, SIGNALS = "events.yml", "notify.yml", "playbooks.yml", "signals.yml"
LAST_GOOD = "the last good one stays in force"
SWITCH_OFF = "to switch it off, reduce it to version: 1"
log = structlog.get_logger(__name__)


class ReloadingFile[T]:
    """A configuration file that is reloaded when it changes, and keeps its last good content.

    `empty` applies if the file is invalid from the start; `missing` (default: the same) if it does not exist.
    """

    grace_s = 0.0  # how long the content of a file that has disappeared stays in force
    judges_edits = False  # whether a text is valid depends on the content in force
    secret = False  # it may hold credentials, so its text never goes into the store

    def __init__(
        self,
        path: Path,
        parse: Callable[[Document], T],
        empty: T,
        *,
        missing: T | None = None,
        log_problems: bool = True,
    ) -> None:
        self.folder = path.parent
        self.name = path.name
        self.text: str | None = None  # of the content in force
        self.exists = False
        self.unreadable = True  # every reading so far was rejected
        self.problems: tuple[Problem, ...] = ()
        self._path = YamlPath(path)
        self._parse = parse
        self._current = empty
        self._missing = empty if missing is None else missing
        self._from_file = False
        self._log_problems = log_problems
        self._fingerprint: object = None
        self._missing_since: float | None = None
        self._lock = threading.Lock()
        self.refresh()

    def current(self) -> T:
        """The content in force."""
        return self._current

    @property
    def stays(self) -> str:
        """Describe the fallback that applies while the file is rejected."""
        return "none is in force" if self.unreadable else LAST_GOOD

    def refresh(self) -> bool:
        """Reload the file if it changed; returns whether the content in force did."""
        with self._lock:
            path = self._path.find()
            document = read_document(path, path.name)
            self._missing_since = None if document.exists else self._missing_since or time.monotonic()
            if self._from_file and self._missing_since and time.monotonic() - self._missing_since < self.grace_s:
                self._fingerprint = None
                self.problems = (Problem(path.name, 0, self._absence()),)
                return False
            if document.fingerprint == self._fingerprint:
                return False
            self._fingerprint, self.exists = document.fingerprint, document.exists
            try:
                fresh = self._read(document)
            except Misconfigured as error:
                self.problems = error.problems
                if self._log_problems:
                    message = f"{path.name} is rejected"
                    log.warning(message, reason=str(error), now=self.stays)
                return False
            changed = fresh != self._current
            self.problems, self._current, self._from_file, self.unreadable = (), fresh, document.exists, False
            self.text = None if document.data is None else yaml_tree.decode(document.data, path.name)
            return changed

    def _read(self, document: Document) -> T:
        """Parse the document, or return the default for a missing file. Raises Misconfigured.

        A file that has become empty is rejected, because that is more likely a failed write than an intended change.
        """
        if not document.exists:
            return self._missing
        if document.data is not None and not document.data.strip() and (self.text or "").strip():
            problem = Problem(document.name, 0, f"is empty: {SWITCH_OFF}")
            raise Misconfigured(f"{document.name} cannot be used", [problem])
        return self._parse(document)

    def _absence(self) -> str:
        if math.isinf(self.grace_s):
            return f"is missing: {SWITCH_OFF}"
        return f"is missing: it applies for up to {self.grace_s:g} s more"

    def resume_from(self, text: str) -> None:
        """Load an invalid or missing file as an edit of this stored text, so that a restart acts like a reload."""
        if self.text == text or (self.text is not None and self.text.strip() and not self.judges_edits):
            return
        stored = Document(self.folder / self.name, self.name, digest(text.encode()), text.encode())
        with self._lock, suppress(Misconfigured):  # another release may have stored it
            self._current = self._parse(stored)
            self.text, self._from_file, self.unreadable, self._fingerprint = text, True, False, None
        self.refresh()


class EventsFile(ReloadingFile[EventsDocument]):
    """The reloading events.yml. Without a valid file no sender is known by name, and each needs a token."""

    def __init__(self, folder: Path, *, log_problems: bool = True) -> None:
        def parse(file: Document) -> EventsDocument:
            return read_events_file(file.tree(), digest=file.fingerprint)

        super().__init__(folder / EVENTS, parse, EventsDocument(), log_problems=log_problems)


class PlaybooksFile(ReloadingFile[tuple[PlaybookEntry, ...]]):
    """The reloading playbooks.yml. Without a valid file only the built-in playbooks apply."""

    grace_s = MISSING_GRACE_S

    def __init__(self, folder: Path) -> None:
        super().__init__(folder / PLAYBOOKS, lambda file: read_playbooks_file(file.tree()), ())


class NotifyFile(ReloadingFile[NotifyDocument]):
    """A `NotifySource`.  While notify.yml is `unreadable`, notifications wait, so that a typo loses none."""

    grace_s = math.inf  # without it, nobody would hear of the next outage
    judges_edits = secret = True

    def __init__(
        self, folder: Path, *, log_problems: bool = True, why_unusable: Callable[[Target], str] = lambda _: ""
    ) -> None:
        """Watch notify.yml, and reject an edit that gives a working target an unusable address."""

        def parse(file: Document) -> NotifyDocument:
            document, before = read_notify_file(file.tree(), digest=file.fingerprint), self.current().targets
            edited = (each for name, each in document.targets.items() if before.get(name, each) != each)
            causes = (why_unusable(each) for each in edited if not why_unusable(before[each.name]))
            if problems := [Problem(file.name, 0, cause) for cause in causes if cause]:
                raise Misconfigured(f"{file.name} cannot be used", problems)
            return document

        super().__init__(folder / NOTIFY, parse, NotifyDocument(), log_problems=log_problems)

    @property
    def stays(self) -> str:
        return "none is in force: notifications wait in the journal until it is valid" if self.unreadable else LAST_GOOD


class SignalsFile(ReloadingFile[SignalsDocument]):
    """The reloading signals.yml. If the file is invalid from the start, nothing scales.

    `default_url` is the Prometheus URL from the settings, or "".
    """

    grace_s = MISSING_GRACE_S

    def __init__(self, folder: Path, *, default_url: str = "", log_problems: bool = True) -> None:
        def parse(file: Document) -> SignalsDocument:
            return read_signals_file(file.tree(), digest=file.fingerprint, default_url=default_url)

        super().__init__(
            folder / SIGNALS, parse, SignalsDocument(), missing=without_a_file(default_url), log_problems=log_problems
        )

    @property
    def stays(self) -> str:
        """A message that says which signals remain in force when the file is rejected."""
        if self._from_file:
            return LAST_GOOD
        if self._current.sources:
            return "none is in force: only the built-in signals are available"
        return "none is in force: no signal is declared, and nothing scales"
