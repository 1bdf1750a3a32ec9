"""`up --from`: generate the configuration, and say at the start what is managed and what is missing."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from fleetwarden.cli.context import Call
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.registry.labels import HEAL, UPDATE

if TYPE_CHECKING:
    from fleetwarden.app.bootstrap import Plane
    from fleetwarden.app.settings import Settings
    from fleetwarden.domain.fleet import Fleet

__all__ = ["prepare", "report"]

NAMED_MAX, NOTES_MAX = 30, 10
_PATHS = ("FLEET_REGISTRY_PATH", "ACTION_POLICY_PATH")
_HEADER = "# Regenerated at each start. For files that you can edit: fleetwarden init --from SOURCE --by-label\n"
_TESTED, TESTED_MAX = "notify.tested", 64  # in the data folder: the digests of URLs
WATCHTOWER_LOGINS = Path("/config.json")


def prepare(call: Call, source: str) -> None:
    """Write the configuration into the data folder, where `call.settings` then finds it. Raises Misconfigured."""
    from fleetwarden.app.config.discover import discover
    from fleetwarden.app.config.generated import generate
    from fleetwarden.app.settings import GENERATED, configuration_files
    from fleetwarden.app.storage.data_dir import prepare_data_folder, running_plane, write_secret

    settings = call.settings
    named = [name for name in _PATHS if name in settings.sources] + ["--config"] * (call.config is not None)
    if named:
        raise Misconfigured(f"--from runs without files, so it excludes {named[0]}", hint="leave out one of them")
    if not settings.generated and (own := configuration_files(settings.config_dir)):
        raise Misconfigured(
            f"--from would ignore {', '.join(own)} in {settings.config_dir}",
            hint="leave out --from to run those files, or move them away",
        )
    files = generate(source, settings, os.environ)
    if (running := running_plane(settings)) is not None:
        raise Misconfigured(f"process {running.pid} on {running.host} holds {settings.fleet_data_dir} already")
    if not call.has_store():  # later it starts without the engine too, in order to report that outage
        try:
            discover(source, os.environ)
        except FleetError as error:
            raise Misconfigured(error.message, hint=error.hint) from error
    folder = prepare_data_folder(settings) / GENERATED
    try:
        with TemporaryDirectory(dir=folder.parent) as fresh:
            for name, text in files.items():
                write_secret(Path(fresh, name), _HEADER * name.endswith(".yml") + text.removesuffix("\n"))
            shutil.rmtree(folder, ignore_errors=True)
            Path(fresh).rename(folder)
    except OSError as error:
        raise Misconfigured(f"{folder} cannot be written: {error.strerror}") from error
    del call.settings


def report(call: Call, plane: Plane) -> None:
    """It resolves Compose files, which may take a while."""
    from fleetwarden.app.config.discover import discover
    from fleetwarden.app.config.predecessors import leftover_variables
    from fleetwarden.app.diagnostics.doctor import examine_substrates

    settings, fleet = plane.settings, plane.configuration.current().fleet
    for line in _managed(settings, fleet):
        call.progress(line)
    with suppress(FleetError):  # the warnings above have it
        for source, options in (each.query for each in fleet.selectors):
            for note in discover(source, os.environ, **dict(options)).found.notes[-NOTES_MAX:]:
                call.progress(note)
    warnings = [*_unset(settings), *_unreached(plane), *leftover_variables(os.environ)]
    for warning in (*warnings, *(each.told for each in examine_substrates(settings, os.environ, fleet))):
        call.progress(f"! {warning}", tone="warn")


def _managed(settings: Settings, fleet: Fleet) -> Iterator[str]:
    services = sorted(fleet.services.items())
    followed = [(name, each.follow) for name, each in services if each.follow]
    groups = {
        HEAL: [name for name, each in services if getattr(each.spec, "heal", False)],
        UPDATE: [name for name, follow in followed if not (follow.notify_only or follow.held)],
    }
    labels = {HEAL: "fleetwarden.heal=true", UPDATE: "fleetwarden.follow=digest"}
    for kind, names in groups.items():
        how = "unasked" if kind in settings.fleet_auto else f"after an approval, since FLEET_AUTO lacks {kind}"
        none = f"none yet; label a container {labels[kind]}, or add {kind} to FLEET_UNLABELLED"
        yield f"{kind.title()}s {how}: {_listed(names) or none}"
    if notified := [name for name, follow in followed if follow.notify_only]:
        yield f"Only notifies of updates: {_listed(notified)}"


def _listed(names: list[str]) -> str:
    return ", ".join(names[:NAMED_MAX]) + f" and {len(names) - NAMED_MAX} more" * (len(names) > NAMED_MAX)


def _unreached(plane: Plane) -> Iterator[str]:
    """Send a test message to each target that has never accepted one."""
    from fleetwarden.app.auth.identity import local_admin
    from fleetwarden.app.storage.data_dir import write_secret

    record = plane.settings.fleet_data_dir / _TESTED
    tested = record.read_text(encoding="ascii", errors="replace").split() if record.exists() else []
    for file in sorted(plane.settings.config_dir.glob("*.url")):
        if (url := digest(file.read_bytes())) in tested:
            continue
        try:
            error = plane.messages.test(local_admin(), file.stem)["error"]
            write_secret(record, " ".join(tested := [*tested[-TESTED_MAX:], *[url] * (error is None)]))
        except FleetError as failure:
            error = failure.message
        if error:
            yield f"nobody is notified through FLEET_NOTIFY: {error}; reach a container by its published port"


def _unset(settings: Settings) -> Iterator[str]:
    if settings.fleet_notify is None:
        yield "nobody is notified of an outage or an approval: set FLEET_NOTIFY"
    elif settings.fleet_public_url is None:
        yield "messages have no link to the console: set FLEET_PUBLIC_URL"
    used = Path(os.environ.get("DOCKER_CONFIG") or "~/.docker", "config.json")
    if WATCHTOWER_LOGINS.is_file() and used != WATCHTOWER_LOGINS:
        yield f"the logins in {WATCHTOWER_LOGINS} are not used: mount that file at {used}"
