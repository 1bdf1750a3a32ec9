"""Registers all commands, groups and global options."""

from __future__ import annotations

from typing import Annotated, Any

import typer
from typer.core import TyperGroup

import fleetwarden
from fleetwarden.cli.commands import down, init, service, status, up
from fleetwarden.cli.commands.action import action
from fleetwarden.cli.commands.approvals import approvals
from fleetwarden.cli.commands.backtest import backtest
from fleetwarden.cli.commands.campaign import campaign
from fleetwarden.cli.commands.db import db
from fleetwarden.cli.commands.demo import demo
from fleetwarden.cli.commands.discover import discover
from fleetwarden.cli.commands.docs import docs
from fleetwarden.cli.commands.doctor import doctor, validate
from fleetwarden.cli.commands.freeze import freeze
from fleetwarden.cli.commands.handover import handover
from fleetwarden.cli.commands.import_hpa import importing
from fleetwarden.cli.commands.incidents import incidents
from fleetwarden.cli.commands.lab import lab
from fleetwarden.cli.commands.ledger import ledger
from fleetwarden.cli.commands.mcp import mcp
from fleetwarden.cli.commands.notify import notify
from fleetwarden.cli.commands.override import adopt, override, reassert
from fleetwarden.cli.commands.plan import history, plan
from fleetwarden.cli.commands.playbooks import playbooks
from fleetwarden.cli.commands.policy import policy
from fleetwarden.cli.commands.records import GROUPS
from fleetwarden.cli.commands.recover import recover
from fleetwarden.cli.commands.rollout import rollout
from fleetwarden.cli.commands.shadow import shadow
from fleetwarden.cli.commands.signals import signals
from fleetwarden.cli.commands.snapshots import snapshots
from fleetwarden.cli.commands.storm import storm
from fleetwarden.cli.commands.token import tokens
from fleetwarden.cli.commands.tune import tune
from fleetwarden.cli.commands.updates import updates
from fleetwarden.cli.commands.versions import logs, versions
from fleetwarden.cli.context import Common, ConfigOption, TokenOption, UrlOption

__all__ = ["app"]

SUMMARY_MAX = 300  # characters
SECTIONS = {
    "Get started": "demo init discover import validate up down docs",
    "Inspect": "status incidents explain logs history versions updates plan doctor",
    "Change a service": "restart start stop scale deploy rollback rollout snapshots override adopt reassert action",
    "Policy and safety": "approvals policy freeze storm quarantine recover",
    "Autoscaling": "signals intents shadow handover backtest tune lab campaign",
    "Alerts and notifications": "events playbooks notify messages",
    "Administration": "token db mcp",
}
OTHERS = "Audit log and records"


class _TaskGroup(TyperGroup):
    """A command group that lists commands by task, and wraps summaries instead of truncating them."""

    def __init__(self, **given: Any) -> None:
        super().__init__(**given)
        below = list(self.commands.values())
        while below:
            command = below.pop()
            command.short_help = command.get_short_help_str(SUMMARY_MAX)
            below += command.commands.values() if isinstance(command, TyperGroup) else ()

    def format_commands(self, _ctx: Any, formatter: Any) -> None:
        rest = {name: command.short_help for name, command in self.commands.items() if not command.hidden}
        width = max(map(len, rest))
        for title, names in (*SECTIONS.items(), (OTHERS, " ".join(rest))):
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), rest.pop(name)) for name in names.split() if name in rest])


app = typer.Typer(
    name="fleetwarden",
    cls=_TaskGroup,
    no_args_is_help=True,
    add_completion=True,
    rich_markup_mode=None,  # plain help is faster and keeps brackets literal
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["--help", "-h"], "max_content_width": 120},
)


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"fleetwarden {fleetwarden.__version__}")
        raise typer.Exit


@app.callback()
def main(
    ctx: typer.Context,
    config: ConfigOption = None,
    url: UrlOption = None,
    token: TokenOption = None,
    _: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Restart, scale, deploy and roll back services under policy, with approvals and an audit log.

    Exit codes: 0 success, 1 denied or failed, 2 usage or configuration error.
    """
    ctx.obj = Common(config=config, url=url, token=token)


app.command("init")(init.init)
app.command("demo")(demo)
app.command("validate")(validate)
app.command("docs")(docs)
app.command("mcp")(mcp)
for _verb in service.__all__:
    app.command(_verb)(getattr(service, _verb))
app.command("discover")(discover)
app.command("up")(up.up)
app.command("down")(down.down)
app.command("status")(status.status)
app.command("explain")(status.explain)
app.command("plan")(plan)
app.command("backtest")(backtest)
app.command("tune")(tune)
app.command("lab")(lab)
app.command("history")(history)
app.command("versions")(versions)
app.command("logs")(logs)
app.command("adopt")(adopt)
app.command("reassert")(reassert)
app.command("handover")(handover)
app.command("doctor")(doctor)
for _group in (
    incidents,
    updates,
    approvals,
    override,
    rollout,
    snapshots,
    action,
    freeze,
    storm,
    playbooks,
    policy,
    *GROUPS,
    signals,
    notify,
    shadow,
    importing,
    campaign,
    ledger,
    recover,
    tokens,
    db,
):
    app.add_typer(_group)
