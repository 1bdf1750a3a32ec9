"""`policy explain` and `policy test`.

`explain` asks the running plane's gate. Without a plane, or for a hypothetical request, it evaluates the files.
"""

import json
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.client import Unreachable
from fleetwarden.cli.commands.changes.action import SHORT
from fleetwarden.cli.context import Call
from fleetwarden.cli.invocation import from_here
from fleetwarden.cli.render.policy import Basis, show_explained, show_tried
from fleetwarden.domain.actions import ACTUATED_KINDS
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.oidc import JOB_PREFIX
lazy from fleetwarden.app.auth.sso.config import SsoFile
lazy from fleetwarden.app.config import policy_test
lazy from fleetwarden.domain.policy.command_cases import COMMANDS
lazy from fleetwarden.domain.policy.commands import COMMAND_KINDS

POLICY = "policy.yml"
FileOption = Annotated[
    Path | None, typer.Option("--policy", metavar="FILE", help="Policy file to use instead of the default.")
]


def chosen(call: Call, path: Path | None) -> tuple[Path | None, Path | None]:
    """The policy file (None: the folder has none) and the configuration folder, if one was named.

    Raises Misconfigured if what was named does not exist.
    """
    if path is not None and not path.is_dir():
        if not path.exists():
            raise Misconfigured(f"{path} does not exist", hint="name a policy file or a configuration folder")
        return path, None
    if path is not None:
        call.config = path
    settings = call.settings
    if not settings.config_dir.is_dir():
        raise Misconfigured(f"{settings.config_dir} does not exist", hint=f"create it with {call.command('init')}")
    named = settings.action_policy_path
    if named is not None:
        return named, settings.config_dir
    usual = settings.config_file(POLICY)
    return (usual if usual.exists() else None), settings.config_dir


def explain(
    call: Call,
    kind: Annotated[
        str,
        typer.Argument(metavar="KIND", help='Action kind or command: restart_service, "freeze off", …'),
    ],
    target: Annotated[str, typer.Argument(metavar="TARGET", help="Service name.")],
    policy: FileOption = None,
    group: Annotated[str, typer.Option("--group", help="Default: the group in fleet.yml.")] = "",
    source: Annotated[str, typer.Option("--source", help="Proposer: reconciler, operator, api, …")] = "operator",
    substrate: Annotated[str, typer.Option("--substrate", help="Default: the one in fleet.yml.")] = "",
    direction: Annotated[str, typer.Option("--direction", help="Scaling direction: up or down.")] = "",
    caller: Annotated[str, typer.Option("--caller", metavar="NAME", help="Token name or person.")] = "",
    team: Annotated[list[str] | None, typer.Option("--team", help="A team of the caller. Repeatable.")] = None,
    param: Annotated[
        list[str] | None,
        typer.Option("--param", metavar="K=V", help="Action parameter, such as replicas=3. Repeatable."),
    ] = None,
    at: Annotated[str, typer.Option("--at", metavar="TIME", help="Evaluation time (RFC 3339). Default: now.")] = "",
    own: Annotated[bool, typer.Option("--own", help="Treat KIND literally, as an external kind.")] = False,
    admin: Annotated[bool, typer.Option("--admin", help="The caller of a command is an administrator.")] = False,
) -> None:
    """Show what the plane would answer to a request now, and which rule decides."""
    fields: dict[str, Any] = {
        **({"kind": kind} if own else _kind_or_command(kind)),
        "admin": admin,
        "target": target,
        "group": group,
        "source": source,
        "substrate": substrate,
        "direction": direction,
        "caller": caller or ("anyone" if team else ""),
        "teams": team or [],
        "params": _params(param or []),
    }
    overrides = None if policy is not None else _overrides(call)
    hypothetical = bool(at or group or substrate or "command" in fields or (kind in COMMAND_KINDS and not own))
    if overrides is None:
        basis = Basis.NO_PLANE if policy is None else Basis.FILES
    else:
        basis = Basis.OVERRIDES if hypothetical else Basis.PLANE
    is_live = basis is Basis.PLANE
    file, folder = (None, None) if is_live and call.names_a_plane else chosen(call, policy)
    token = _token_named(call, caller) if caller and overrides is not None else None
    if token is None and folder is not None and caller.startswith(JOB_PREFIX):
        token = _job_named(call, caller)
    if token is not None:
        fields |= {"requested_by": token["person"], "teams": team or token["teams"]}
        fields["admin"] = admin or "admin" in token.get("roles", ())
    if is_live:
        asked = {name: value for name, value in fields.items() if value and name != "admin"}
        answer = call.plane().ask("POST", "/policy/explain", body=asked).body
        fleet = {}
    else:
        fleet = policy_test.known_services(folder or (file or Path()).parent)
        read = policy_test.policy_of(None if file is None else Path(from_here(file)))
        explained = policy_test.explain(read, fields, fleet=fleet, overrides=overrides or (), at=at, as_action=own)
        answer = policy_test.described(*explained)
    warnings = [] if own else policy_test.warnings_about(str(answer["request"]["kind"]), target, fleet)
    if is_live and fields["kind"] in ACTUATED_KINDS and "substrate" not in answer["request"]:
        warnings.append(f"the plane has no service {target!r}, so it would refuse this request")
    if caller and token is None:
        warnings.append(f"the person and teams of a token {caller!r} are unknown here: only the name and --team match")
    show_explained(call, {**answer, "at": at or None, "live": is_live, "warnings": warnings}, basis)


def try_cases(
    call: Call,
    cases: Annotated[Path, typer.Argument(metavar="CASES.yml", help="File of test cases.")],
    policy: FileOption = None,
) -> None:
    """Run policy test cases. Exits 1 if a case fails."""
    if not cases.exists():
        raise Misconfigured(f"{cases} does not exist", hint="name a file of cases")
    file = None
    folder = cases.parent
    if policy is not None:
        file, _ = chosen(call, policy)
        assert file is not None or policy.is_dir()
        file = file or policy / POLICY
    elif call.config is not None:
        file, found = chosen(call, None)
        folder = found or folder
    tried = policy_test.try_cases(
        Path(from_here(cases)), policy=None if file is None else Path(from_here(file)), folder=folder
    )
    show_tried(call, tried)
    if tried.failed:
        raise typer.Exit(1)


def _kind_or_command(words: str) -> dict[str, str]:
    """A command that names an action is followed by its kind, as in `recover settle restart_service`."""
    command, _, kind = words.rpartition(" ")
    if command in COMMANDS:
        return {"command": command, "kind": SHORT.get(kind, kind)}
    if command or words in COMMANDS:
        return {"command": words}
    return {"kind": SHORT.get(words, words)}


def _params(given: list[str]) -> dict[str, Any]:
    params: dict[str, Any] = {}
    for pair in given:
        name, equals, value = pair.partition("=")
        if not name or not equals or name in params:
            raise Misconfigured(f"--param {pair!r} is not K=V, or appears twice", hint="such as --param replicas=3")
        try:
            read = json.loads(value)
        except ValueError:
            read = value
        params[name] = read if isinstance(read, (int, bool)) and name != "version" else value  # 1.10 is not 1.1
    return params


def _overrides(call: Call) -> list[dict[str, Any]] | None:
    """The local plane's runtime overrides, or None if no plane responds. An error response is raised."""
    try:
        client = call.remote_if_ready()
        found = None if client is None else client.get("/policy").get("overrides", [])
    except Unreachable:
        return None
    if found is None:
        return None
    return [{"id": override["id"], "active": override["active"], **override["rule"]} for override in found]


def _token_named(call: Call, name: str) -> dict[str, Any] | None:
    """The plane's token of that name. None if there is none, or the caller may not list tokens."""
    try:
        tokens = call.plane().get("/tokens")["items"]
    except FleetError:
        return None
    return next((token for token in tokens if token["name"] == name and not token.get("revoked_at")), None)


def _job_named(call: Call, name: str) -> dict[str, Any] | None:
    """The job of that name in the folder's `sso.yml`, in the shape of a token."""
    jobs = SsoFile(call.settings, log_problems=False).current().jobs
    return next(
        ({"person": name, "teams": list(job.access.teams)} for job in jobs if JOB_PREFIX + job.name == name), None
    )
