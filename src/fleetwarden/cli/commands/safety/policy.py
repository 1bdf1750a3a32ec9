"""`policy check`: validate a policy file. `explain` and `test` are in `policy_test`."""

from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.commands.safety import policy_test
from fleetwarden.cli.commands.safety.policy_replay import replay
from fleetwarden.cli.commands.safety.policy_suggest import suggest
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.invocation import from_here
from fleetwarden.domain.errors import FleetError
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.config.check import PolicyFindings, check_policy

policy = typer.Typer(
    name="policy", help="Validate, explain and test the policy.", no_args_is_help=True, rich_markup_mode=None
)


@policy.command("check")
@connected
def check(
    call: Call,
    path: Annotated[
        Path | None,
        typer.Argument(metavar="[FILE|DIR]", help="Policy file or configuration folder. Default: the current one."),
    ] = None,
) -> None:
    """Validate the policy against the services in fleet.yml."""
    file, folder = policy_test.chosen(call, path)
    if file is None:
        found = PolicyFindings(file=str((folder or Path()) / policy_test.POLICY))
    else:
        found = check_policy(_short(file), folder=folder)
    in_force = _in_force(call)
    if call.as_json:
        call.show_json(_as_json(found, in_force))
    elif file is None:
        where = _short(folder or Path())
        call.screen.line(
            f"{where} has no {policy_test.POLICY}: the built-in policy applies, and every change requires approval"
        )
    else:
        _show(call, found, in_force)
    if found.problems:
        raise typer.Exit(2)


policy.command("explain")(connected(policy_test.explain))
policy.command("replay")(connected(replay))
policy.command("suggest")(connected(suggest))
policy.command("test")(connected(policy_test.try_cases))


def _short(path: Path) -> Path:
    """The path as findings name it."""
    return Path(from_here(path))


def _in_force(call: Call) -> dict[str, Any] | None:
    """The running plane's active policy, or None if no plane responds."""
    try:
        client = call.remote()
        return None if client is None else dict(client.get("/policy"))
    except FleetError:
        return None


def _show(call: Call, found: PolicyFindings, in_force: dict[str, Any] | None) -> None:
    screen = call.screen
    for problem in found.problems:
        screen.line(str(problem), indent=4)
    for warning in found.warnings:
        place = f"{warning.file}:{warning.line}" if warning.line else warning.file
        screen.line(f"{place}  warning: {warning.reason}", indent=4, tone="warn")
    stays = f"; the policy in force stays {_named(in_force)}" if in_force is not None else ""
    if found.problems:
        screen.line(f"{counted(len(found.problems), 'problem')}{stays}", indent=2, tone="bad")
        return
    warnings = f", {counted(len(found.warnings), 'warning')}" if found.warnings else ""
    held = ""
    if in_force is not None:
        same = in_force.get("digest") == found.digest
        held = "; it is in force" if same else f"; in force now: {_named(in_force)}"
    screen.line(f"{found.file} is valid: {counted(found.rules or 0, 'rule')}{warnings}{held}", indent=2, tone="good")


def _named(in_force: dict[str, Any]) -> str:
    return f"{str(in_force.get('digest') or '')[:17]}… ({in_force.get('source')})"


def _as_json(found: PolicyFindings, in_force: dict[str, Any] | None) -> dict[str, Any]:
    def listed(problems: Any) -> list[dict[str, Any]]:
        return [{"file": problem.file, "line": problem.line, "reason": problem.reason} for problem in problems]

    return {
        "file": found.file,
        "valid": not found.problems,
        "problems": listed(found.problems),
        "warnings": listed(found.warnings),
        "rules": found.rules,
        "digest": found.digest or None,
        "in_force": None if in_force is None else {"digest": in_force.get("digest"), "source": in_force.get("source")},
    }
