"""`demo`: copy the example fleet to a folder and run it."""

import os
import re
import shutil
import sys
from pathlib import Path
from typing import Annotated

import typer

import fleetwarden
from fleetwarden.cli.commands.setup.down import stop_services, without_a_plane
from fleetwarden.cli.commands.setup.up import PortOption, run_plane
from fleetwarden.cli.context import Call
from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.app.settings import ALIASES
lazy from fleetwarden.app.storage.data_dir import system_clock

MARKER = ".demo"


def demo(
    folder: Annotated[Path, typer.Argument(metavar="[DIR]", help="Folder to create.")] = Path("fleetwarden-demo"),
    port: PortOption = None,
) -> None:
    """Run a demo fleet that heals and scales. Ctrl-C stops all of it."""
    if not (folder / MARKER).exists():
        _create(folder)
    for name in ALIASES.keys() - {"FLEET_HTTP_PORT"}:  # the settings of a real fleet must not reach the demo
        os.environ.pop(name, None)
    call = Call(config=folder)
    call.progress(f"The demo's files are in {folder}. In another terminal:  {call.command('status --watch')}")
    os.environ["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])  # for its services
    run_plane(call, port)
    with call.authority() as backend:  # a freeze would deny the stops
        if backend.freeze_status()["freezes"]:
            backend.thaw(reason="the demo ends", scope="", value="")
    with without_a_plane(call) as ask:
        stop_services(call, ask, system_clock())
    call.progress(f"The demo's services are stopped. You can delete {folder}.")


def _create(folder: Path) -> None:
    package = Path(fleetwarden.__file__).parent
    shipped = package / "data/demo"  # a wheel contains a copy of the example
    source = shipped if shipped.is_dir() else package.parents[1] / "examples/01-quickstart"
    if not source.is_dir():
        raise Misconfigured("this installation does not include the demo", hint="install fleetwarden with pip")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.iterdir()):
            raise Misconfigured(f"{folder} is not empty", hint="name a new folder for the demo")
        for file in (*source.glob("*.py"), *source.glob("*.yml")):
            shutil.copyfile(file, folder / file.name)
        settings = (source / ".env").read_text(encoding="utf-8")
        (folder / ".env").write_text(re.sub("(FLEET_DATA_DIR)=.*", r"\1=.fleetwarden", settings), encoding="utf-8")
        (folder / MARKER).touch()
    except OSError as error:
        raise Misconfigured(f"cannot create {folder}: {error.strerror}", hint="name another folder") from error
