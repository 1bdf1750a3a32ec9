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
        """Log the notice and report it as delivered, because its entry is already in the store."""
        log.info("notice", severity=notice.severity, subject=notice.subject, summary=notice.summary)
        return True
