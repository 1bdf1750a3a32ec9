"""The table of commands, the global options and the main help."""

from functools import cache
from importlib import import_module
from typing import Annotated, Any

import typer
from typer.core import TyperGroup

import fleetwarden
from fleetwarden.cli.context import Common, ConfigOption, TokenOption, UrlOption
from fleetwarden.cli.options import repeated_selection

SUMMARY_MAX = 300  # characters
SECTIONS = {
    "Every day": "status incidents approvals updates logs explain restart deploy rollback doctor",
    "Get started": "demo init discover import validate up down docs",
    "Change a service": "start stop scale rollout snapshots override adopt reassert action",
    "Inspect": "history versions plan",
    "Policy and safety": "policy freeze storm quarantine recover",
    "Autoscaling": "signals intents shadow handover backtest tune lab campaign",
    "Alerts and notifications": "events playbooks notify messages",
    "Administration": "token db mcp retire uninstall",
}
OTHERS = "Audit log and records"
_ALL = "fleetwarden.help_all"
_ESSENTIAL = {  # for `--help`, which has to fit 24 lines of 80 characters
    "status": "Show how your services are.",
    "incidents": "Show what has failed, and what to do next.",
    "approvals": "List, grant and reject the requests that wait for you.",
    "updates": "List, deploy, skip or pause image updates.",
    "logs": "Show a service's recent output.",
    "restart": "Restart a service.",
    "deploy": "Deploy a version of a service.",
    "rollback": "Go back to an earlier version, with or without its data.",
    "snapshots": "List, read or restore the copies of a service's data.",
    "freeze": "Block or resume actions.",
    "explain": "Say why a service was or was not acted on.",
    "doctor": "Check the settings, the store and the plane.",
}
_FIRST_STEPS = {
    "demo": "Try it on a demo fleet.",
    "init, up": "Write a configuration, and run the plane.",
}
# By module below `commands`. It has each under its name or in its `GROUPS`, unless `_ATTRIBUTES` says otherwise.
_COMMANDS = {
    "setup.demo": "demo",
    "setup.init": "init",
    "setup.discover": "discover",
    "setup.import_hpa": "import",
    "setup.up": "up",
    "setup.down": "down",
    "setup.uninstall": "retire uninstall",
    "setup.docs": "docs",
    "setup.doctor": "doctor validate",
    "inspection.status": "status explain",
    "inspection.incidents": "incidents",
    "changes.updates": "updates",
    "inspection.versions": "versions logs",
    "inspection.plan": "plan history",
    "changes.service": "restart start stop scale deploy rollback",
    "changes.rollout": "rollout",
    "changes.snapshots": "snapshots",
    "changes.override": "override adopt reassert",
    "changes.action": "action",
    "safety.approvals": "approvals",
    "safety.policy": "policy",
    "safety.freeze": "freeze",
    "safety.storm": "storm",
    "safety.recover": "recover",
    "autoscaling.signals": "signals",
    "autoscaling.shadow": "shadow",
    "autoscaling.handover": "handover",
    "autoscaling.backtest": "backtest",
    "autoscaling.tune": "tune",
    "autoscaling.lab": "lab",
    "autoscaling.campaign": "campaign",
    "alerts.playbooks": "playbooks",
    "alerts.notify": "notify",
    "administration.records": "intents decisions executions actions events watches quarantine work reports foreign "
    "messages journal",
    "administration.ledger": "ledger",
    "administration.token": "token",
    "administration.db": "db",
    "administration.mcp": "mcp",
}
_OF_WATCHTOWER = (
    "--interval --schedule --cleanup --label-enable --scope --monitor-only --run-once --rolling-restart "
    "--include-stopped --include-restarting --http-api-update --notification-url"
)
_MOVING = "docs/how-to/move-from-watchtower.md"
_ATTRIBUTES = {"import": "importing", "token": "tokens"}
_MODULES = {name: module for module, names in _COMMANDS.items() for name in names.split()}


class _TaskGroup(TyperGroup):
    """A command group that lists commands by task, before its options, and wraps summaries instead of cutting them."""

    def __init__(self, **given: Any) -> None:
        super().__init__(**given)
        below = list(self.commands.values())
        while below:
            command = below.pop()
            command.short_help = command.get_short_help_str(SUMMARY_MAX)
            below += command.commands.values() if isinstance(command, TyperGroup) else ()

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments, and fail with a migration hint if the first is a Watchtower option.

        A Compose service in which only the image was replaced still has Watchtower's command.
        """
        if args and (option := args[0].partition("=")[0]) in _OF_WATCHTOWER.split():
            ctx.fail(f"{option} is Watchtower's option. Use the command `up --from docker`, and see {_MOVING}")
        return super().parse_args(ctx, args)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing and (option := repeated_selection(command, rest)):
            ctx.fail(f"{option} takes one value, and was given several. Give it once, or run the command for each.")
        return name, command, rest

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the short help, unless `--help-all` was given."""
        if ctx.meta.get(_ALL):
            super().format_help(ctx, formatter)
            return
        self.format_usage(ctx, formatter)
        for title, commands in (("Commands", _ESSENTIAL), ("Get started", _FIRST_STEPS)):
            with formatter.section(title):
                formatter.write_dl([(name.ljust(len("snapshots")), text) for name, text in commands.items()])
        formatter.write_paragraph()
        formatter.write_text("All commands and options: fleetwarden --help-all")
        formatter.write_text("Help for one command: fleetwarden COMMAND --help")

    def format_options(self, ctx: Any, formatter: Any) -> None:
        rest = {name: command.short_help for name, command in self.commands.items() if not command.hidden}
        width = max(map(len, rest))
        for title, names in (*SECTIONS.items(), (OTHERS, " ".join(rest))):
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), rest.pop(name)) for name in names.split() if name in rest])
        super().format_options(ctx, formatter)

    def format_commands(self, *_: Any) -> None:
        """Print nothing, because `format_options` has already listed the commands."""


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"fleetwarden {fleetwarden.__version__}")
        raise typer.Exit


def _help_all(ctx: typer.Context, wanted: bool) -> None:
    if wanted:
        ctx.meta[_ALL] = True
        typer.echo(ctx.get_help())
        raise typer.Exit


def main(
    ctx: typer.Context,
    config: ConfigOption = None,
    url: UrlOption = None,
    token: TokenOption = None,
    _: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and exit.")
    ] = False,
    __: Annotated[
        bool, typer.Option("--help-all", callback=_help_all, is_eager=True, help="Show all commands and exit.")
    ] = False,
) -> None:
    """Restart, scale, deploy and roll back services under policy, with approvals and an audit log.

    Exit codes: 0 success, 1 denied or failed, 2 usage or configuration error.
    """
    ctx.obj = Common(config=config, url=url, token=token)


@cache
def application(first_word: str = "") -> typer.Typer:
    """Build the CLI application.

    If `first_word` names a command, only that command is loaded: loading all takes a tenth of a second and 4 MiB.
    """
    app = typer.Typer(
        name="fleetwarden",
        cls=_TaskGroup,
        callback=main,
        no_args_is_help=True,
        add_completion=True,
        rich_markup_mode=None,  # plain help is faster and keeps brackets literal
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["--help", "-h"], "max_content_width": 120},
    )
    for name in [first_word] if first_word in _MODULES else _MODULES:
        found = vars(import_module(f"fleetwarden.cli.commands.{_MODULES[name]}"))
        command = found.get("GROUPS", found)[_ATTRIBUTES.get(name, name)]
        if isinstance(command, typer.Typer):
            app.add_typer(command)
        else:
            app.command(name)(command)
    return app
