"""The `list` and `show` commands for each record type. They work with or without a running plane."""

from collections.abc import Callable, Mapping
from typing import Annotated

import typer

from fleetwarden.cli.commands.alerts.events import add_commands
from fleetwarden.cli.commands.safety.quarantine import add_clear
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.durations import since_of
from fleetwarden.cli.options import CursorOption, LimitOption, SinceOption, group
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.records import show_list, show_record

_ABOUT = {
    "intents": "List scale intents, the history of autoscaling.",
    "decisions": "List policy decisions.",
    "executions": "List the results of executed actions.",
    "actions": "List authorised actions and their states.",
    "events": "List, send or dismiss alerts.",
    "watches": "List the health watches that follow actions.",
    "quarantines": "List or clear quarantined versions.",
    "work": "List background work items.",
    "reports": "List reports of reconciler passes.",
    "foreign": "List drift: changes made outside fleetwarden.",
    "messages": "List notifications and their delivery status.",
    "journal": "List administrative changes and logged notifications.",
}

_NAMES = {"quarantines": "quarantine"}  # where the command has another name than the list

TargetOption = Annotated[str | None, typer.Option("--target", metavar="SERVICE", help="Filter by service.")]
KindOption = Annotated[str | None, typer.Option("--kind", metavar="KIND", help="Filter by kind.")]
StateOption = Annotated[
    str | None, typer.Option("--state", metavar="STATE", help="Filter by state, or by verdict for decisions.")
]


def _topic(topic: str, about: str) -> typer.Typer:
    """The group of one topic."""
    made = group(_NAMES.get(topic, topic), "list", about)

    def listing(
        call: Call,
        target: TargetOption = None,
        kind: KindOption = None,
        state: StateOption = None,
        since: SinceOption = None,
        limit: LimitOption = 50,
        cursor: CursorOption = None,
    ) -> None:
        filters = {"target": target, "kind": kind, "state": state, "since": since, "limit": limit, "cursor": cursor}
        _list(call, topic, filters)

    def journal(
        call: Call,
        target: TargetOption = None,
        kind: KindOption = None,
        since: SinceOption = None,
        limit: LimitOption = 50,
        cursor: CursorOption = None,
    ) -> None:
        filters = {"target": target, "kind": kind, "since": since, "limit": limit, "cursor": cursor}
        _list(call, topic, filters)

    def reports(
        call: Call,
        kind: KindOption = None,
        since: SinceOption = None,
        limit: LimitOption = 50,
        cursor: CursorOption = None,
    ) -> None:
        _list(call, topic, {"kind": kind, "since": since, "limit": limit, "cursor": cursor})

    def showing(call: Call, name: Annotated[str, typer.Argument(metavar="ID", help="Record ID.")]) -> None:
        _show(call, topic, name)

    first: dict[str, Callable[..., None]] = {"journal": journal, "reports": reports}
    made.command("list", help="List records, newest first.")(connected(first.get(topic, listing)))
    if topic == "events":
        add_commands(made)
    if topic == "quarantines":
        add_clear(made)
    made.command("show", help="Show one record in full.")(connected(showing))
    return made


def _list(call: Call, topic: str, filters: Mapping[str, object]) -> None:
    clock = system_clock()
    given = {**filters, "since": since_of(filters.get("since"), clock.now())}
    with call.authority() as authority:
        body = authority.page(topic, given)
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    words = [f"--{name} {value}" for name, value in filters.items() if value is not None and name != "cursor"]
    show_list(
        call.screen,
        topic,
        body,
        now,
        more=lambda cursor: call.command(" ".join([_NAMES.get(topic, topic), "list", *words, f"--cursor {cursor}"])),
    )


def _show(call: Call, topic: str, name: str) -> None:
    with call.authority() as authority:
        item = authority.show(topic, name)
        now = authority.now()
    if call.as_json:
        call.show_json(item)
    else:
        show_record(call.screen, item, now)


GROUPS = {_NAMES.get(topic, topic): _topic(topic, about) for topic, about in _ABOUT.items()}
