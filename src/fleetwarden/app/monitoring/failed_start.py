"""Pages when a plane cannot start because its disk is full. The next plane that starts resolves the alert."""

from fleetwarden.adapters.deadlines import DeadlineChannel
from fleetwarden.adapters.files.reloading import NotifyFile
from fleetwarden.adapters.notifications.channel import TargetChannel
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.config.last_valid import last_valid_copies
from fleetwarden.app.monitoring.direct_alert import AlertContext, DirectAlert
from fleetwarden.app.plugins import discovery
from fleetwarden.app.settings import Settings
from fleetwarden.ports.configuration import ConfigurationSource


def page_failed_start(settings: Settings, configuration: ConfigurationSource, cause: str) -> None:
    """Send the alert `plane:store:HOST`, once however often a supervisor repeats the start."""
    clock = SystemClock()
    context = AlertContext(settings, clock, configuration, inline=True)
    channel = DeadlineChannel(clock, TargetChannel(settings.config_dir, discovery.notifier))
    routes = NotifyFile(settings.config_dir, log_problems=False)
    if (copies := last_valid_copies(settings)) and (text := copies.get(routes.name)):
        routes.resume_from(text)
    alert = DirectAlert(context, routes, channel, lambda _: True, name="store", severity="critical")
    consequence = "it cannot repair or report failed services"
    alert.send_once(f"The plane on {settings.fleet_host} cannot start, so {consequence}", cause)
