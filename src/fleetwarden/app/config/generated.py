"""The configuration that `up --from` runs and `init --by-label` writes: ordinary files, made from a few settings."""

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.adapters.notifications.channel import is_quiet
from fleetwarden.app.config.discover import opt_in_providers
from fleetwarden.app.config.notify_variable import notify_targets
from fleetwarden.app.config.predecessors import CarriedOver
from fleetwarden.app.config.scale_switch import SCALE_RULE, SCALE_SETTINGS
from fleetwarden.app.settings import CLIENT_VARIABLES, ENV_FILE, Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.messages.parser import Target
from fleetwarden.domain.notices import SEVERITIES
from fleetwarden.domain.parsing.spellings import unquoted
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.registry.labels import HEAL, SCALE, UPDATE

_PLAIN = re.compile(r"[\w/.:,@-]+")
_TWENTY = "rate_limit: {max: 20, window_s: 1h}, blast_radius: {max_targets: 20, window_s: 1h}"
_ALL = "blast_radius: {max_targets: 500, window_s: 1h}"


def generate(source: str, settings: Settings, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the text of each generated configuration file, by file name. Raises Misconfigured."""
    known = opt_in_providers()
    if (provider := known.get(source)) is None:
        hint = f"for another source, write files: fleetwarden init --from {source}"
        raise Misconfigured(f"--from {source} cannot run from labels; expected {' or '.join(known)}", hint=hint)
    flags = getattr(provider, "selector_flags", {}).get(source, ())
    for flag, (variable, is_set) in _optional_flags(settings).items():
        if is_set and flag not in flags:
            raise Misconfigured(f"{variable} does not apply to {source}", hint="remove it")
    carried = CarriedOver(settings, environment)
    urls = notify_targets(settings).urls
    notify = _render_notify_yml(urls, settings)
    return {
        "fleet.yml": _render_fleet_yml(source, flags, settings, carried),
        "policy.yml": _render_policy_yml(settings, carried, time_zone(environment)),
        ENV_FILE: _render_env_file(provider.name, settings, environment),
        **({"notify.yml": notify} if urls else {}),
        **{f"{name}.url": f"{url}\n" for name, url in urls.items()},
    }


def time_zone(environment: Mapping[str, str]) -> str:
    return unquoted(environment.get("TZ", "")).removeprefix(":") or "UTC"


def _optional_flags(settings: Settings) -> dict[str, tuple[str, bool]]:
    """Return the selector's flags that a variable has to switch on, each with that variable and its value."""
    return {"trust_clone": ("FLEET_TRUST_CLONE", settings.fleet_trust_clone)}


def _render_notify_yml(urls: Mapping[str, str], settings: Settings) -> str:
    if settings.fleet_report_at and not settings.fleet_notify_quiet:
        hint = "remove it, or FLEET_NOTIFY_QUIET=false"
        raise Misconfigured("FLEET_REPORT_AT is the time of the quiet style's report", hint=hint)
    targets = ""
    for name, url in urls.items():
        style = "" if settings.fleet_notify_quiet else ", quiet: false"
        if settings.fleet_report_at and is_quiet(Path(), Target(name=name, url=url)):
            style = f', report_at: "{settings.fleet_report_at}"'
        targets += f"  {name}: {{url_file: {name}.url{style}}}\n"
    severities = SEVERITIES[: SEVERITIES.index(settings.fleet_notify_level) + 1]
    selection = "" if severities == SEVERITIES else f"severity: [{', '.join(severities)}], "
    return f"version: 1\n\ntargets:\n{targets}\nroutes:\n  - {{{selection}to: [{', '.join(urls)}]}}\n"


def _render_fleet_yml(source: str, flags: Sequence[str], settings: Settings, carried: CarriedOver) -> str:
    opt_in = ", ".join(each for each in (HEAL, UPDATE) if each not in carried.unlabelled)
    follow = f"interval_s: {settings.fleet_update_interval:.12g}" + ", notify_only: true" * carried.notify_only
    lines = [
        f"from: {source}",
        f"opt_in: [{opt_in}]  # these need a label",
        f"follow: {{track: digest, {follow}}}  # unless a label names a track",
        *(f"{key}: {json.dumps(value)}" for key, value in carried.narrowing.items()),
    ]
    switched_off = {flag for flag, (_, is_set) in _optional_flags(settings).items() if not is_set}
    lines += [f"{flag}: {json.dumps(flag not in switched_off)}" for flag in flags if flag != "write_tag"]
    return "version: 1\n\ndiscover:\n  - " + "\n    ".join(lines) + "\n"


def _render_policy_yml(settings: Settings, carried: CarriedOver, zone: str) -> str:
    rules = ['{kind: "*_service", target: "*", tier: approval_required, ' + _TWENTY + "}"]
    automatic = 'target: "*", tier: auto_notify'
    if HEAL in settings.fleet_auto:
        rules += [f"{{kind: restart_service, {automatic}, {_TWENTY}}}", f"{{kind: start_service, {automatic}, {_ALL}}}"]
    rules += [SCALE_RULE] * (SCALE in settings.fleet_auto)
    if UPDATE in settings.fleet_auto:
        hours = json.dumps(carried.window | {"zone": zone})
        window = f",\n     maintenance_window: {hours}" if carried.window else ""
        rules += [f"{{kind: deploy_service, source: follow, {automatic}, {_ALL}{window}}}"] * (not carried.guards)
        rules += [f"{{kind: rollback_service, {automatic}, {_ALL}}}"]
    elif settings.fleet_update_hours:
        raise Misconfigured(
            "FLEET_UPDATE_HOURS limits automatic updates", hint="add update to FLEET_AUTO, or remove it"
        )
    listed = "".join(f"  - {rule}\n" for rule in rules)
    text = f"version: 1\n\nrules:\n{listed}\noptions:\n  allow_self_approval: true  # one person can approve\n"
    try:
        read_policy(parse(text, "policy.yml"), text_digest="")
    except Misconfigured as error:
        reasons = "; ".join(problem.reason for problem in error.problems)
        raise Misconfigured(f"FLEET_UPDATE_HOURS or TZ is invalid: {reasons}") from error
    return text


def _render_env_file(substrate: str, settings: Settings, environment: Mapping[str, str]) -> str:
    own = {"FLEET_RECONCILER": "true", "FLEET_RECONCILER_INTERVAL": "10", "FLEET_ACTUATOR": substrate}
    own |= SCALE_SETTINGS if SCALE in settings.fleet_auto else {}
    own |= {"FLEET_DATA_DIR": str(settings.fleet_data_dir)}
    own |= {name: environment[name] for name in CLIENT_VARIABLES if environment.get(name)}
    quoted = {name: value if _PLAIN.fullmatch(value) else f"'{value}'" for name, value in own.items()}
    return "".join(f"{name}={value}\n" for name, value in quoted.items())
