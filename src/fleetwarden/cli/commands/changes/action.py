"""`action`: propose actions, and claim and report external ones.

Interrupting `--wait` does not withdraw the proposal.
"""

import json
from collections.abc import Callable
from functools import partial
from threading import Event
from typing import Annotated, Any

import typer

from fleetwarden.cli.client import PlaneClient, quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.wording.labels import asked_for, status_word
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.domain.releases.names import short

action = typer.Typer(
    name="action", help="Propose actions and report external ones.", no_args_is_help=True, rich_markup_mode=None
)
SHORT = {
    "restart": "restart_service",
    "start": "start_service",
    "stop": "stop_service",
    "scale": "scale_service",
    "deploy": "deploy_service",
    "rollback": "rollback_service",
}
POLL_S = 0.5
ENDED = frozenset({"succeeded", "failed", "simulated", "abandoned", "recovery_pending"})
REFUSED = frozenset({"rejected", "expired", "superseded", "voided"})
NEVER = REFUSED | {"denied", "lapsed"}  # of an external action


@action.command("propose")
@connected
def propose(
    call: Call,
    kind: Annotated[str, typer.Argument(metavar="KIND", help="restart, start, stop, scale, deploy or rollback.")],
    target: Annotated[str, typer.Argument(metavar="TARGET", help="Service name.")],
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Reason, for the audit log.")],
    params: Annotated[
        list[str] | None,
        typer.Option("--param", metavar="K=V", help="Action parameter, such as replicas=3. Repeatable."),
    ] = None,
    replicas: Annotated[
        int | None, typer.Option("--replicas", metavar="N", help="Replica count, for scale and start.")
    ] = None,
    version: Annotated[
        str | None, typer.Option("--version", metavar="V", help="Version to deploy or roll back to.")
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait for approval and outcome; exit 1 unless it succeeds.")
    ] = False,
    break_glass: Annotated[
        bool, typer.Option("--break-glass", help="Pass freezes, windows and rate limits (admin only; notifies).")
    ] = False,
    own: Annotated[bool, typer.Option("--own", help="KIND is an external action that you execute yourself.")] = False,
    key: Annotated[
        str | None,
        typer.Option("--key", metavar="KEY", help="Idempotency key."),
    ] = None,
) -> None:
    """Submit an action to the policy.

    A stop sets an override until the next start, and a scale one until it is cleared. A rollback defaults to the
    stable version.
    """
    ours = SHORT.get(kind, kind) in SHORT.values()
    if own and ours:
        raise Misconfigured(
            f"{SHORT.get(kind, kind)} is a built-in kind, which fleetwarden executes", hint="leave out --own"
        )
    if not own and not ours:
        raise Misconfigured(
            f"{kind!r} is not one of {', '.join(SHORT.values())}",
            hint="--own proposes an external kind, which you execute yourself",
        )
    body: dict[str, Any] = {
        "kind": SHORT.get(kind, kind),
        "target": target,
        "params": _params([*(params or []), *_short(replicas, version)]),
        "reason": reason,
    }
    body |= {"idempotency_key": key, "break_glass": break_glass}
    submit(call, body, wait=wait, own=own)


def submit(call: Call, body: dict[str, Any], *, wait: bool, own: bool = False) -> None:
    """Propose an action and print the verdict. Exits 1 if it is denied or, with `wait`, fails."""
    client = call.plane()
    proposed: dict[str, Any] = client.post("/actions", body)
    short = _shortener(call, body)
    if not call.as_json:
        _show(call, proposed, short, own=own)
    good = proposed["decision"] != "deny"
    if wait and good:
        good = _await(call, client, proposed, short)
    if call.as_json:
        call.show_json(proposed)
    if not good:
        raise typer.Exit(1)


def _shortener(call: Call, body: dict[str, Any]) -> Callable[[str], str]:
    """Return the function that puts short names in place of a release's images."""
    if call.as_json or body["kind"] not in (SHORT["deploy"], SHORT["rollback"]):
        return str
    names = call.versions(body["target"]).get("version_names", {})
    if body["kind"] == SHORT["deploy"] and "@" not in (version := str(body["params"].get("version"))):
        names.pop(version, None)  # the tag may have moved since it got its name
    return partial(short, names=names)


ActionId = Annotated[str, typer.Argument(metavar="ID", help="Decision or approval ID from `action propose`.")]


@action.command("claim")
@connected
def claim(call: Call, name: ActionId) -> None:
    """Claim an authorised external action just before executing it.

    Policy is rechecked, and only one claim succeeds.
    """
    _show_external(call, call.plane().post(f"/actions/{quoted(name)}/claim", {}))


@action.command("result")
@connected
def result(
    call: Call,
    name: ActionId,
    failed: Annotated[bool, typer.Option("--failed", help="Report a failure.")] = False,
    detail: Annotated[str, typer.Option("--detail", metavar="TEXT", help="Description of the result.")] = "",
    code: Annotated[str | None, typer.Option("--code", metavar="WORD", help="Machine-readable failure code.")] = None,
) -> None:
    """Report the result of an external action."""
    body: dict[str, Any] = {"ok": not failed, "detail": detail}
    _show_external(call, call.plane().post(f"/actions/{quoted(name)}/result", body | ({"code": code} if code else {})))


def _show_external(call: Call, action: dict[str, Any]) -> None:
    if call.as_json:
        call.show_json(action)
        return
    line = f"{action['execution_id']} ({action['id']}), {asked_for(action)}: {status_word(action['state'])}"
    call.screen.line(f"{line} by {action['claimed_by']}", indent=2)


def _short(replicas: int | None, version: str | None) -> list[str]:
    """Convert shorthand options to `K=V` parameters."""
    given = {"replicas": replicas, "version": version}
    return [f"{name}={value}" for name, value in given.items() if value is not None]


def _params(given: list[str]) -> dict[str, Any]:
    """Parse `K=V` pairs. V is a JSON number or boolean, or else a string."""
    found: dict[str, Any] = {}
    for pair in given:
        name, equals, value = pair.partition("=")
        if not equals or not name.strip():
            raise Misconfigured(f"--param {pair!r} is not K=V", hint="such as --param replicas=3")
        if name in found:
            raise Misconfigured(f"--param {name} appears twice", hint="nothing was proposed")
        try:
            read = json.loads(value)
        except ValueError:
            read = value
        # A version is text even where it looks like a number: 1.10 is not 1.1.
        found[name] = read if isinstance(read, (int, bool)) and name != "version" else value
    return found


def _show(call: Call, proposed: dict[str, Any], short: Callable[[str], str], *, own: bool) -> None:
    screen = call.screen
    words = {
        "allow": "allowed",
        "allow_notify": "allowed",
        "queue_approval": "waits for approval",
        "deny": "denied",
    }
    ids = dict.fromkeys(
        (proposed["decision_id"], proposed["approval_id"], proposed["action_id"])
    )  # an external action has the same id twice
    reason = call.words(proposed["reason"]).removeprefix("denied, ")
    line = f"{words[proposed['decision']]} ({', '.join(ref for ref in ids if ref)}): {reason}"
    screen.line(line, indent=2, tone="warn" if proposed["decision"] == "deny" else "")
    if proposed["dry_run"]:
        screen.line("dry run: nothing will be changed", indent=2)
    if proposed["break_glass"] and proposed["decision"] != "deny":
        screen.line(
            "break-glass: freezes, windows and rate limits are passed, and a critical notification is logged",
            indent=2,
            tone="warn",
        )
    if proposed["decision"] == "deny":
        return
    if proposed.get("impact"):
        screen.line(f"impact: {short(proposed['impact'])}", indent=2)
    for term, text in proposed.get("effect", {}).items():
        screen.line(f"{term}: {call.words(text)}", indent=2)
    if proposed.get("lasts"):
        screen.line(f"lasts: {proposed['lasts']}", indent=2)
    if proposed["held"]:
        screen.line(f"{call.words(proposed['held'])}", indent=2)
    if proposed["approval_id"] and not proposed["action_id"]:
        screen.line(f"details:  {call.command('approvals show ' + proposed['approval_id'])}")
    elif proposed["action_id"]:
        screen.line(f"details:  {call.command('actions show ' + proposed['action_id'])}")
    if own:
        once = "once it is granted" if proposed["approval_id"] else "right before you do it"
        screen.line(f"then:  {call.command('action claim ' + proposed['action_id'])}  {once}", indent=2)


def _await(call: Call, client: PlaneClient, proposed: dict[str, Any], short: Callable[[str], str]) -> bool:
    """Poll until the action ends, store the outcome in `proposed`, and return whether it succeeded."""
    clock = system_clock()
    while True:
        number = proposed["action_id"] or _begun(client, proposed)
        if number is not None:
            record = client.get(f"/actions/{number}")
            if record["state"] in ENDED:
                proposed["action_id"], proposed["action"] = number, record
                detail = f": {short(text)}" if (text := record["detail"] or record.get("note")) else ""
                call.progress(f"{number}: {status_word(record['state'])}{detail}")
                return bool(record["state"] in ("succeeded", "simulated"))
            if record["state"] in NEVER:
                proposed["action"] = record
                call.progress(f"{number}: {status_word(record['state'])}: {record['reason']}", tone="warn")
                return False
        else:
            approval = client.get(f"/approvals/{proposed['approval_id']}")
            if approval["status"] in REFUSED:
                proposed["approval"] = approval
                call.progress(f"{approval['short_id']} is {approval['status']}: {approval['note']}", tone="warn")
                return False
        clock.wait(Event(), POLL_S)


def _begun(client: PlaneClient, proposed: dict[str, Any]) -> str | None:
    """Return the approval's newest action, if there is one yet."""
    found = client.get("/actions", {"target": proposed["approval"]["target"], "limit": 50})["items"]
    return next((action["id"] for action in found if action["approval_id"] == proposed["approval_id"]), None)
