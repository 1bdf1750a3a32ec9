"""The default notifier, which only logs. Deployments can inject another.

The producer of a notice always writes it to the journal first. Notifiers never filter notices or raise on a failed
delivery.
"""

import structlog

from fleetwarden.ports.system import Notice

log = structlog.get_logger(__name__)


class JournalNotifier:
    """Logs each notice."""

    name = "journal"

    def notify(self, notice: Notice) -> bool:
        """Always delivered: the entry is in the store already."""
        log.info("notice", severity=notice.severity, subject=notice.subject, summary=notice.summary)
        return True
