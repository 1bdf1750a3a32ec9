"""`init`: a configuration folder to start from, commented, valid, and conservative.

It overwrites nothing: a file that exists already stops it before anything is written.
"""

import os
from collections.abc import Iterable, Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Literal

import typer

from fleetwarden.app.config.scale_switch import switched_on
from fleetwarden.cli.commands.setup.discover import ContextOption, EndpointOption, NamespaceOption, SelectorOption
from fleetwarden.cli.context import Call
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.parsing.spellings import as_list
from fleetwarden.domain.registry.labels import SCALE
from fleetwarden.domain.specs.follow import Track
lazy from fleetwarden.app.config.discover import DRY_RUN_GROUP, LIVE_GROUP, discover, opt_in_providers
lazy from fleetwarden.app.config.generated import generate
lazy from fleetwarden.app.config.notify_variable import notify_targets

USUAL = Path("fleet")
WRITTEN = (  # name, packaged file, description
    ("fleet.yml", "fleet.yml", "the services and their desired state"),
    ("policy.yml", "policy.yml", "the action policy: initially every change requires approval"),
    (".env", "env", "settings"),
)


def init(
    folder: Annotated[Path, typer.Argument(metavar="[DIR]", help="The folder to write to.")] = USUAL,
    *,
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="SOURCE", help="Register the workloads that discover finds, in dry-run mode."),
    ] = None,
    endpoint: EndpointOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    selector: SelectorOption = None,
    follow: Annotated[
        Track | None, typer.Option(help="Follow their registries on this track, up to the version that latest names.")
    ] = None,
    auto: Annotated[
        Literal["scale"] | None,
        typer.Option(help="Turn the autoscaler on, allow its actions, and go live. FLEET_AUTO=scale does the same."),
    ] = None,
    by_label: Annotated[
        bool,
        typer.Option("--by-label", help="Write what up --from runs with these variables, live and with its history."),
    ] = False,
) -> None:
    """Write a starter configuration: registry, policy and settings, commented."""
    namespaces = ",".join(namespace) if namespace else None
    flags = {"endpoint": endpoint, "context": context, "namespace": namespaces, "selector": selector}
    given = [flag for flag, value in {**flags, "follow": follow}.items() if value is not None]
    if source is None and (given or by_label):
        raise Misconfigured(f"--{[*given, 'by-label'][0]} needs --from", hint="add --from docker, swarm or kubernetes")
    if source is not None and by_label:
        if given:
            raise Misconfigured(f"--by-label excludes --{given[0]}", hint="edit the selector in fleet.yml afterwards")
        if auto:
            raise Misconfigured("--by-label excludes --auto", hint="add scale to FLEET_AUTO")
        settings = Call().settings
        texts = generate(source, settings, os.environ)
        summary = [*notify_targets(settings).warnings, "Remove --from, and the variables that these files replace."]
        _write_all(folder, texts, {}, summary)
        return
    _refuse_existing(folder, [name for name, *_ in WRITTEN])
    shipped = files("fleetwarden") / "data" / "starter"
    texts = {name: (shipped / template).read_text(encoding="utf-8") for name, template, _ in WRITTEN}
    about, summary = {name: text for name, _, text in WRITTEN}, []
    if scales := bool(auto) or SCALE in as_list(os.environ.get("FLEET_AUTO", "").lower()):
        texts = switched_on(texts)
        about["policy.yml"] = "the action policy: autoscaling is automatic, and other changes require approval"
    if source is not None:
        result = discover(source, os.environ, **flags)
        can_select = result.found.all_selector is not None or source in opt_in_providers()
        by_selector = can_select and follow is None and (result.prefers_selector or scales)
        registry = result.as_selector(source, flags) if by_selector else result.registry(dry_run=True, follow=follow)
        registry = registry.replace(DRY_RUN_GROUP, LIVE_GROUP) if scales else registry
        texts |= {"fleet.yml": registry, ".env": result.settings(texts[".env"])}
        count = len(result.found.services)
        notes = result.found.notes if by_selector else result.notes
        mode = "The plane will act on them." if scales else "Dry-run mode: set mode: live in fleet.yml to act."
        summary = [*notes, f"Services found: {count}. {mode}"]
    _write_all(folder, texts, about, summary)


def _refuse_existing(folder: Path, names: Iterable[str]) -> None:
    if existing := [name for name in names if os.path.lexists(folder / name)]:
        raise Misconfigured(
            f"{folder} has {', '.join(existing)} already: nothing was written", hint="name another folder"
        )


def _write_all(folder: Path, texts: Mapping[str, str], about: Mapping[str, str], summary: Sequence[str]) -> None:
    _refuse_existing(folder, texts)
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            _write(folder / name, text.encode(), 0o600 if name.endswith((".env", ".url")) else 0o644)
    except OSError as error:
        raise Misconfigured(f"{error.filename or folder} cannot be written: {error.strerror}") from error
    call = Call(config=None if folder == USUAL else folder)
    call.screen.table(("", ""), [(str(folder / name), about.get(name, "")) for name in texts])
    for line in summary:
        call.screen.line(line)
    call.screen.line(f"Next:  {call.command('up')}")


def _write(path: Path, content: bytes, mode: int) -> None:
    """Create a file that must not exist yet."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
