"""`up --from`: generate the configuration, and say at the start what is managed and what is missing."""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from fleetwarden.cli.context import Call
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import digest
lazy from fleetwarden.app.auth.identity import local_admin
lazy from fleetwarden.app.bootstrap import Plane
lazy from fleetwarden.app.config.discover import discover
lazy from fleetwarden.app.config.generated import generate
lazy from fleetwarden.app.diagnostics.checks import failed_releases
lazy from fleetwarden.app.diagnostics.doctor import diagnose_substrates
lazy from fleetwarden.app.diagnostics.generated import examine_generated
lazy from fleetwarden.app.settings import GENERATED, configuration_files
lazy from fleetwarden.app.storage.data_dir import prepare_data_folder, running_plane, write_secret

NOTES_MAX = 10
_PATHS = ("FLEET_REGISTRY_PATH", "ACTION_POLICY_PATH")
_HEADER = "# Regenerated at each start. For files that you can edit: fleetwarden init --from SOURCE --by-label\n"
_REMEDY = (
    "reach a container by its published port, and if that port has no TLS, "
    "add disabletls=yes to the URL (starttls=no for mail)"
)
_TESTED, TESTED_MAX = "notify.tested", 64  # in the data folder: the digests of URLs


def prepare(call: Call, source: str) -> None:
    """Write the configuration into the data folder, where `call.settings` then finds it. Raises Misconfigured."""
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
    settings, fleet = plane.settings, plane.configuration.current().fleet
    failed = set(fleet.services)
    with suppress(FleetError):  # without the store, no release is known to be good
        failed = {each.service for each in plane.store.read(failed_releases)}
    problems = diagnose_substrates(settings, os.environ, fleet, failed)
    for finding in examine_generated(settings, os.environ, fleet, problems):
        fine = finding.level == "ok"
        call.progress(finding.told if fine else f"! {finding.told}", tone="" if fine else "warn")
    with suppress(FleetError):  # the warnings above have it
        for source, options in (each.query for each in fleet.selectors):
            for note in discover(source, os.environ, **dict(options)).found.notes[-NOTES_MAX:]:
                call.progress(note)
    for warning in (*_unreached(plane), *problems):
        call.progress(f"! {warning}", tone="warn")


def _unreached(plane: Plane) -> Iterator[str]:
    """Send a test message to each target that has never accepted one."""
    record = plane.settings.fleet_data_dir / _TESTED
    tested = record.read_text(encoding="ascii", errors="replace").split() if record.exists() else []
    files, failed = sorted(plane.settings.config_dir.glob("*.url")), 0
    for file in files:
        if (url := digest(file.read_bytes())) in tested:
            continue
        try:
            error = plane.messages.test(local_admin(), file.stem)["error"]
            write_secret(record, " ".join(tested := [*tested[-TESTED_MAX:], *[url] * (error is None)]))
        except FleetError as failure:
            error = failure.message
        if error:
            failed += 1
            yield f"the test message to {file.stem} failed: {error}; {_REMEDY}"
    if files and failed == len(files):
        yield "nobody is notified through FLEET_NOTIFY: each of its targets has failed"
