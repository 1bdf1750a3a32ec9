"""Public API for notifications: the notifier protocol, and functions to send your own notifications.

Pass a custom notifier to `set_default_notifier`, or to `Plane(…, notifier=…)`.
"""

from fleetwarden.app.plugins.injection import send_notification, set_default_notifier
from fleetwarden.ports.system import Notice, Notifier

__all__ = ["Notice", "Notifier", "send_notification", "set_default_notifier"]
