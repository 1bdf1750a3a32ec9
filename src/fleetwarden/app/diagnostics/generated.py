"""List the services and the missing settings of a plane without files, for its first log lines and `doctor`."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from fleetwarden.app.config.generated import time_zone
from fleetwarden.app.config.notify_variable import notify_targets
from fleetwarden.app.config.predecessors import CarriedOver
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.registry.labels import HEAL, SCALE, UPDATE
from fleetwarden.ports.substrates import ApprovalAdvice

NAMED_MAX = 30
WATCHTOWER_LOGINS = Path("/config.json")


def examine_generated(
    settings: Settings, environment: Mapping[str, str], fleet: Fleet, problems: Collection[str] = ()
) -> list[Finding]:
    """Report what a plane without files manages, and which settings it lacks.

    `problems` are the problems that the substrates have diagnosed.
    """
    carried = CarriedOver(settings, environment)
    warnings = [
        *["no container is managed"] * (not fleet.services),
        *_notification_warnings(settings),
        *_unused_logins(environment),
        *carried.warnings(),
    ]
    guarded = {each.service for each in problems if isinstance(each, ApprovalAdvice)}
    managed = _describe_managed_services(settings, carried, fleet, time_zone(environment), guarded)
    return [
        *(Finding(check="managed", level="ok", told=line) for line in managed),
        *(Finding(check="managed", level="warning", told=warning) for warning in warnings),
    ]


def variable_warnings(settings: Settings, environment: Mapping[str, str]) -> list[str]:
    """Warn about variables that disable a notification target or make updates require approval.

    The plane reports these warnings itself, since other shells lack its variables.
    """
    if not settings.generated:
        return []
    try:
        disabled = notify_targets(settings).disabled
    except Misconfigured as error:
        disabled = [error.message]
    return [*disabled, *CarriedOver(settings, environment).guard_warnings()]


def _describe_managed_services(
    settings: Settings, carried: CarriedOver, fleet: Fleet, zone: str, guarded: Collection[str]
) -> Iterator[str]:
    services = sorted(fleet.services.items())
    followed = [(name, each.follow) for name, each in services if each.follow]
    groups = {
        HEAL: [name for name, each in services if getattr(each.spec, "heal", False)],
        UPDATE: [name for name, follow in followed if not (follow.notify_only or follow.held)],
    }
    labels = {HEAL: "fleetwarden.heal=true", UPDATE: "fleetwarden.follow=digest"}
    automatic = UPDATE in settings.fleet_auto and not carried.guards
    approved = [name for name in groups[UPDATE] if automatic and name in guarded]
    labelled = [name for name, follow in followed if automatic and follow.approve and name in groups[UPDATE]]
    groups[UPDATE] = [name for name in groups[UPDATE] if name not in (*approved, *labelled)]
    if carried.notify_only or ((approved or labelled) and not groups[UPDATE]):
        del groups[UPDATE]
    for kind, names in groups.items():
        none = f"none yet; label a container {labels[kind]}, or add {kind} to FLEET_UNLABELLED"
        yield f"{kind.title()}s {_describe_automation(kind, settings, carried, zone)}: {_listed(names) or none}"
    scaled = [name for name, each in services if each.scaling is not None]
    if SCALE in settings.fleet_auto:
        yield f"Scales unasked: {_listed(scaled) or 'none yet; label a service fleetwarden.autoscale="2-10 cpu=70"'}"
    elif scaled and not settings.fleet_autoscaler:
        yield f"Does not scale, since FLEET_AUTO lacks {SCALE}: {_listed(scaled)}"
    if notified := [name for name, follow in followed if follow.notify_only]:
        yield f"Only notifies of updates: {_listed(notified)}"
    if labelled:
        yield f"Updates after an approval, by the label fleetwarden.approve: {_listed(labelled)}"
    if approved:
        yield f"Updates after an approval, as the warnings explain: {_listed(approved)}"


def _describe_automation(kind: str, settings: Settings, carried: CarriedOver, zone: str) -> str:
    if kind not in settings.fleet_auto:
        return f"after an approval, since FLEET_AUTO lacks {kind}"
    if kind == UPDATE and carried.guards:
        return f"after an approval, since {carried.guards[0]} is set"
    window = carried.window if kind == UPDATE else {}
    return f"unasked ({' '.join([*window.get('days', ()), window['hours'], zone])})" if window else "unasked"


def _listed(names: list[str]) -> str:
    return ", ".join(names[:NAMED_MAX]) + f" and {len(names) - NAMED_MAX} more" * (len(names) > NAMED_MAX)


def _notification_warnings(settings: Settings) -> Iterator[str]:
    try:
        targets = notify_targets(settings)
    except Misconfigured as error:  # `doctor` may run with other variables than the plane
        yield error.message
        return
    yield from targets.warnings
    if not targets.urls:
        yield "nobody is notified of an outage or an approval: set FLEET_NOTIFY"
    elif settings.fleet_public_url is None:
        yield "messages have no link to the console: set FLEET_PUBLIC_URL"


def _unused_logins(environment: Mapping[str, str]) -> Iterator[str]:
    used = Path(environment.get("DOCKER_CONFIG") or Path(environment.get("HOME", "~"), ".docker"), "config.json")
    if WATCHTOWER_LOGINS.is_file() and used != WATCHTOWER_LOGINS:
        yield f"the logins in {WATCHTOWER_LOGINS} are not used: mount that file at {used}"
