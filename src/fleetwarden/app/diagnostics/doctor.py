"""Local `doctor` checks: settings, configuration files, data folder and store.

The store is read directly only if no plane serves it and its schema is current, and without taking a lock. Findings
name locations, never secret values.
"""

import contextlib
import os
import shutil
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path

from fleetwarden.adapters.disk import RESERVE_BYTES, WARNING_BYTES
from fleetwarden.adapters.files.reloading import EVENTS, NOTIFY, PLAYBOOKS, SIGNALS, EventsFile, SignalsFile
from fleetwarden.adapters.signal_sources.direct import library_problem
from fleetwarden.app.config.check import check_notify, check_playbooks
from fleetwarden.app.config.scaling_advice import scaling_advice
from fleetwarden.app.config.secret_check import SecretFile, files_of_events, files_of_signals, secrets_in_clear
from fleetwarden.app.config.selection import SelectedConfiguration
from fleetwarden.app.config.signal_check import undefined_signals
from fleetwarden.app.diagnostics import sso
from fleetwarden.app.diagnostics.checks import Finding, Level, examine_store, store_unreachable
from fleetwarden.app.diagnostics.generated import examine_generated
from fleetwarden.app.events.playbooks import with_installed
from fleetwarden.app.offline import configuration_of
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.settings import Settings, load_settings
from fleetwarden.app.storage.data_dir import RunningPlane, database_file, running_plane, system_clock, token_file
from fleetwarden.app.storage.high_water import HighWaterMark
from fleetwarden.app.storage.operations import Storage
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.policy.lint import target_warnings, throttle_warnings
from fleetwarden.domain.policy.overlaps import overlap_warnings
from fleetwarden.domain.signals.builtin import with_shipped
from fleetwarden.ports.substrates import Advice, KeepAdvice
from fleetwarden.store.factory import open_store
from fleetwarden.store.sqlite.engine import outdated_sqlite
from fleetwarden.store.sqlite.lock import network_file_system
from fleetwarden.store.sqlite.readonly import ReadOnlyStore
from fleetwarden.wording.labels import counted

_MIB = 1024 * 1024
UNTIL_CORRECTED = "correct it; until then the last valid version applies, if there is one"


class LocalExamination:
    """Results of the local checks. `settings` is None if they could not be loaded."""

    def __init__(self, findings: list[Finding], settings: Settings | None, running: RunningPlane | None) -> None:
        self.findings = findings
        self.settings = settings
        self.running = running


def examine_files(config_dir: Path | None, environ: Mapping[str, str], *, select: bool = False) -> LocalExamination:
    """Check the settings and every configuration file. Only `select` contacts a substrate, to resolve selectors."""
    try:
        settings = load_settings(config_dir, environ)
    except Misconfigured as error:
        problems = [str(problem) for problem in error.problems] or [error.message]
        hint = error.hint or "to list them all: fleetwarden docs settings"
        found = [Finding(check="settings", level="error", told=problem, hint=hint) for problem in problems]
        return LocalExamination(found, None, None)
    found = [*_check_settings(settings), *_check_configuration(settings, select=select)]
    found += [
        finding for check in (_signals, _events, _playbooks, _notify, sso.examine_file) for finding in check(settings)
    ]
    return LocalExamination(found, settings, None)


def examine_here(config_dir: Path | None, environ: Mapping[str, str], failed: Collection[str] = ()) -> LocalExamination:
    """Run all checks that do not need a running plane. `failed` are the services that run a failed release."""
    files = examine_files(config_dir, environ, select=True)
    if (settings := files.settings) is None:
        return files
    found = [*files.findings, *_check_data_folder(settings), _check_heartbeat(settings)]
    try:
        running = running_plane(settings)
    except Misconfigured as error:
        running = None
        found.append(Finding(check="plane", level="error", told=error.message, hint=error.hint))
    found += [_check_running_plane(settings, running), *_check_store(settings, running)]
    fleet = _selected(settings).current().fleet
    problems = diagnose_substrates(settings, environ, fleet, {*failed, *(each.service for each in found)})
    if settings.generated and "FLEET_AUTO" in environ:  # another shell does not have the plane's variables
        found += examine_generated(settings, environ, fleet, problems)
    # A running plane reports the errors of its observers itself, from its own environment.
    found += [_of_substrate(each) for each in problems if running is None or isinstance(each, Advice)]
    found += sso.examine_issuers(system_clock(), settings) if running is None else []
    return LocalExamination(found, settings, running)


def _selected(settings: Settings) -> SelectedConfiguration:
    files, window_s = configuration_of(settings, system_clock()), settings.deploy_watch_window
    return SelectedConfiguration(files, system_clock(), settings.client_variables, watch_window_s=window_s)


def diagnose_substrates(
    settings: Settings, environ: Mapping[str, str], fleet: Fleet, failed: Collection[str]
) -> list[str]:
    """Check the substrates that this host's services use. `failed` are the services that run a failed release."""
    services = fleet.services.values()
    local = [service for service in services if service.host in (None, "", settings.fleet_host)]
    problems: list[str] = []
    own = {"FLEET_ACTUATOR": ",".join(settings.fleet_actuator), "FLEET_DATA_DIR": str(settings.fleet_data_dir)}
    for name, provider in providers(problems.append).items():
        if used := [service for service in local if service.substrate == name]:
            problems += provider.diagnose(used, {**environ, **settings.client_variables, **own})
    return [each for each in problems if not (isinstance(each, KeepAdvice) and each.service in failed)]


def _of_substrate(problem: str) -> Finding:
    if isinstance(problem, Advice):
        return Finding(check="substrate", level="warning", told=str(problem), hint="nothing else is blocked by this")
    hint = "until this is fixed, nothing acts on the services concerned"
    return Finding(check="substrate", level="error", told=problem, hint=hint)


def _check_settings(settings: Settings) -> list[Finding]:
    found = [
        Finding(check="settings", level="warning", told=str(warning), hint="correct it or leave it out")
        for warning in settings.warnings
    ]
    usual = Path.cwd() / "fleet"
    note = f"; {usual} is not used" if usual.is_dir() and usual != settings.config_dir else ""
    return found or [Finding(check="settings", level="ok", told=f"read for {settings.config_dir}{note}")]


def _check_configuration(settings: Settings, *, select: bool) -> list[Finding]:
    if not settings.config_dir.is_dir():
        message = f"there is no configuration folder {settings.config_dir}"
        return [Finding(check="configuration", level="error", told=message, hint="create one with fleetwarden init")]
    read = _selected(settings) if select else configuration_of(settings, system_clock())
    current, found = read.current(), list[Finding]()
    if current.fleet.error and not current.fleet.problems:
        message = f"the registry cannot be read: {current.fleet.error}"
        found.append(
            Finding(
                check="configuration",
                level="error",
                told=message,
                hint="correct the file; until then no action is taken",
            )
        )
    for problem in (*current.fleet.problems, *current.policy_problems):
        hint = UNTIL_CORRECTED
        found.append(Finding(check="configuration", level="error", told=str(problem), hint=hint))
    fleet, policy = current.fleet, current.policy
    unscaled = {(error.file, error.line) for each in fleet.services.values() if (error := each.scaling_error)}
    checks = (throttle_warnings, target_warnings, overlap_warnings)
    advice = (
        (*overlap_warnings(policy, fleet), *throttle_warnings(policy, fleet))
        if select
        else (*policy.warnings, *(each for check in checks for each in check(policy, fleet)))
    )
    for problem in (*fleet.warnings, *advice):
        level: Level = "error" if not select and (problem.file, problem.line) in unscaled else "warning"
        found.append(
            Finding(check="configuration", level=level, told=str(problem), hint="see the reference: fleetwarden docs")
        )
    signals, tick_s = _signals_file(settings).current(), settings.fleet_autoscaler_interval
    for warning, hint in scaling_advice(fleet, signals, tick_s):
        found.append(Finding(check="scaling", level="warning", told=warning, hint=hint))
    found += _check_undefined_signals(settings, fleet)
    hint = "pass it in a variable of an env_file, whose values are not stored"
    found += [Finding(check="secrets", level="warning", told=each, hint=hint) for each in secrets_in_clear(fleet)]
    notifies = Tier.AUTO_NOTIFY in (policy.defaults.tier, *(rule.tier for rule in policy.rules))
    if notifies and not settings.config_file(NOTIFY).exists():
        message = "the policy uses auto_notify, but no notification target is configured: notices are only logged"
        found.append(Finding(check="notify", level="warning", told=message, hint="add a target to notify.yml"))
    if file := read.freeze_file():
        hint = "remove the file to resume actions"
        found.append(Finding(check="freeze", level="warning", told=f"{file} freezes everything", hint=hint))
    valid = f"the registry ({counted(len(fleet.services), 'service')}) and the policy are valid"
    return found or [Finding(check="configuration", level="ok", told=valid)]


def _check_undefined_signals(settings: Settings, fleet: Fleet) -> list[Finding]:
    """Report the signals that the fleet uses and nothing defines.

    The check is skipped for a custom signal provider, which may know signals that no file defines.
    """
    file = _signals_file(settings)
    if file.problems or settings.fleet_signal_provider:
        return []
    signals = with_shipped(file.current(), settings.fleet_worker_service or "")
    hint = "define the signal in signals.yml, or correct its name; until then it has no data"
    return [Finding(check="signals", level="error", told=each, hint=hint) for each in undefined_signals(fleet, signals)]


def _signals_file(settings: Settings) -> SignalsFile:
    url = "" if settings.scaling_prometheus_url is None else str(settings.scaling_prometheus_url)
    return SignalsFile(settings.config_dir, default_url=url, log_problems=False)


def _signals(settings: Settings) -> list[Finding]:
    """Check `signals.yml`, if present."""
    if not settings.config_file(SIGNALS).exists():
        return []
    file = _signals_file(settings)
    hint = UNTIL_CORRECTED
    found = [Finding(check="signals", level="error", told=str(problem), hint=hint) for problem in file.problems]
    for spec in file.current().sources.values():
        if problem := library_problem(spec):
            found.append(Finding(check="signals", level="error", told=problem, hint="until then it yields no data"))
        elif spec.url.startswith("amqp"):
            warning = f"{spec.name} is read over AMQP, which counts no message that a worker is processing"
            hint = "use the management API: {type: rabbitmq, url: http://HOST:15672}"
            found.append(Finding(check="signals", level="warning", told=warning, hint=hint))
    found += _secret_files("signals", settings, files_of_signals(file.current()))
    known = len(file.current().definitions)
    message = "1 signal is declared" if known == 1 else f"{known} signals are declared"
    return found or [Finding(check="signals", level="ok", told=message)]


def _secret_files(check: str, settings: Settings, files: Iterable[SecretFile]) -> Iterator[Finding]:
    """Report unusable secret files. A missing file is only a warning: the plane's host may have it."""
    for file in files:
        if file.name and (problem := file.problem(settings.config_dir)):
            level: Level = "error" if os.path.lexists(settings.config_dir / file.name) else "warning"
            yield Finding(check=check, level=level, told=problem, hint="until then this source does not work")


def _playbooks(settings: Settings) -> list[Finding]:
    """Check the enabled playbook plugins, and `playbooks.yml` if present."""
    try:
        with_installed(settings.fleet_playbooks)
    except Misconfigured as error:
        hint = f"{error.hint or 'correct FLEET_PLAYBOOKS'}; until then no plane starts"
        return [Finding(check="playbooks", level="error", told=f"FLEET_PLAYBOOKS: {error.message}", hint=hint)]
    file = settings.config_file(PLAYBOOKS)
    if not file.exists():
        return []
    result = check_playbooks(file)
    hint = UNTIL_CORRECTED
    found = [Finding(check="playbooks", level="error", told=str(problem), hint=hint) for problem in result.problems]
    number = "1 playbook is" if result.number == 1 else f"{result.number} playbooks are"
    return found or [Finding(check="playbooks", level="ok", told=f"{number} declared")]


def _notify(settings: Settings) -> list[Finding]:
    """Check `notify.yml`, if present."""
    if not settings.config_file(NOTIFY).exists():
        return []
    result = check_notify(settings.config_dir)
    hint = UNTIL_CORRECTED
    found = [Finding(check="notify", level="error", told=problem, hint=hint) for problem in result["problems"]]
    hint = "notifications may be missed until this is fixed"
    found += [Finding(check="notify", level="warning", told=warning, hint=hint) for warning in result["warnings"]]
    return found or [Finding(check="notify", level="ok", told=result["told"])]


def _events(settings: Settings) -> list[Finding]:
    """Check `events.yml`, if present."""
    if not settings.config_file(EVENTS).exists():
        return []
    file = EventsFile(settings.config_dir, log_problems=False)
    hint = UNTIL_CORRECTED
    found = [Finding(check="events", level="error", told=str(problem), hint=hint) for problem in file.problems]
    found += _secret_files("events", settings, files_of_events(file.current()))
    known = len(file.current().sources)
    message = "1 source of events is declared" if known == 1 else f"{known} sources of events are declared"
    return found or [Finding(check="events", level="ok", told=message)]


def _check_data_folder(settings: Settings) -> list[Finding]:
    folder = settings.fleet_data_dir
    if not folder.is_dir():
        message = f"there is no data folder {folder} yet"
        return [
            Finding(check="data folder", level="warning", told=message, hint="the first 'fleetwarden up' creates it")
        ]
    found = []
    if not os.access(folder, os.W_OK | os.X_OK):
        hint = "run as the plane's user, or set FLEET_DATA_DIR to another folder"
        found.append(Finding(check="data folder", level="error", told=f"{folder} is not writable", hint=hint))
    for path, allowed in ((folder, 0o700), (token_file(settings), 0o600), (database_file(settings), 0o600)):
        if path is None or not path.exists():
            continue
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode & ~allowed & 0o077:
            message = f"{path} can be read by others (mode {mode:o})"
            found.append(Finding(check="data folder", level="warning", told=message, hint=f"chmod {allowed:o} {path}"))
    free = shutil.disk_usage(folder).free
    if free < WARNING_BYTES:
        level: Level = "error" if free < RESERVE_BYTES else "warning"
        message, hint = (
            f"{free // _MIB} MiB are free in {folder}",
            "free some space: a full disk stops all decisions and actions",
        )
        found.append(Finding(check="disk", level=level, told=message, hint=hint))
    if found:
        return found
    return [Finding(check="data folder", level="ok", told=f"{folder} is private, {free // _MIB} MiB are free")]


def _check_heartbeat(settings: Settings) -> Finding:
    if settings.fleet_heartbeat_url:
        return Finding(check="heartbeat", level="ok", told="a heartbeat URL is set")
    message = "no heartbeat is set, so the plane cannot alert anyone if it stops or its host fails"
    hint = "set FLEET_HEARTBEAT_URL to a push monitor, unless your monitoring already checks /readyz"
    return Finding(check="heartbeat", level="warning", told=message, hint=hint)


def _check_running_plane(settings: Settings, running: RunningPlane | None) -> Finding:
    if running is None:
        how = " --from docker (or swarm)" * settings.generated
        return Finding(
            check="plane", level="warning", told="no plane runs here", hint=f"fleetwarden up{how} starts one"
        )
    owner = f"process {running.pid} on {running.host}"
    if not running.url:
        message = f"{owner} holds the data folder and has no address yet"
        return Finding(
            check="plane", level="warning", told=message, hint="it is starting, or another command has the store open"
        )
    return Finding(check="plane", level="ok", told=f"{owner} holds the data folder and listens at {running.url}")


def _check_store(settings: Settings, running: RunningPlane | None) -> list[Finding]:
    file = database_file(settings)
    if file is not None and (outdated := outdated_sqlite()):
        return [Finding(check="store", level="error", told=outdated.message, hint=outdated.hint)]
    kind = "" if file is None else network_file_system(file)
    if kind:
        message = f"the database is on a network file system ({kind}), where it cannot be locked"
        hint = "use a local FLEET_DATA_DIR, or PostgreSQL: a plane will not start there"
        return [Finding(check="store", level="error", told=message, hint=hint)]
    try:
        schema = Storage(settings, system_clock()).schema()
    except FleetError as error:
        return [store_unreachable(error)]
    if schema["newer"]:
        message = f"the store has schema {schema['schema']}, newer than this version knows ({schema['newest']})"
        hint = "run the newer version, or restore a backup from before"
        return [Finding(check="schema", level="error", told=message, hint=hint)]
    if schema["schema"] is None:
        message = "there is no store yet"
        return [Finding(check="schema", level="ok", told=f"{message}: the first start creates it")]
    if schema["outdated"]:
        message = f"the store has schema {schema['schema']}, this version has {schema['newest']}"
        hint = "run fleetwarden db migrate, or start the plane; both take a backup first"
        return [Finding(check="schema", level="warning", told=message, hint=hint)]
    found = [Finding(check="schema", level="ok", told=f"schema {schema['schema']}")]
    if running is None:
        found += _closed_store(settings, file)
    return found


def _closed_store(settings: Settings, file: Path | None) -> list[Finding]:
    """Check the store directly, without its file lock, since a plane may be starting."""
    if file is not None:
        reader, mark = ReadOnlyStore(file, system_clock()), HighWaterMark(settings)
        findings = examine_store(reader, system_clock())
        with contextlib.suppress(FleetError):  # reported above
            if reader.read(lambda tx: mark.behind(tx, mark.read())):
                message, hint = (
                    f"{file} was replaced by an older copy",
                    "the plane will start frozen, as after db restore",
                )
                findings.append(Finding(check="store", level="error", told=message, hint=hint))
        return findings
    try:
        store = open_store(settings.store_address, system_clock())
    except FleetError as error:
        return [store_unreachable(error)]
    try:
        return examine_store(store, system_clock())
    finally:
        store.close()
