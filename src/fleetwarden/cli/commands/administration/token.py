"""`token`: manage API tokens. A secret is shown once, and the store keeps only its hash.

`--local` writes directly to the store, authorised by ownership of the data folder.
"""

import os
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.invocation import from_here
from fleetwarden.cli.options import Duration, group
from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.wording.times import ago, parsed, shown
lazy from fleetwarden.app.storage.data_dir import keep_token, kept_token, token_file, write_secret
lazy from fleetwarden.cli.backend import opened

tokens = group("token", "list", "Manage API tokens.")


@tokens.command("create")
@connected
def create(
    call: Call,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Token name.")] = "",
    roles: Annotated[
        list[str] | None,
        typer.Option(
            "--role",
            metavar="ROLE",
            help="viewer, ingest, operator, approver or admin. Repeatable. approver:web scopes to a group.",
        ),
    ] = None,
    teams: Annotated[
        str, typer.Option("--teams", metavar="TEAM,…", help="The person's teams: dba,platform.  Default: none.")
    ] = "",
    person: Annotated[
        str, typer.Option("--person", metavar="NAME", help="Person to attribute actions to. Default: the token name.")
    ] = "",
    for_s: Annotated[
        float | None,
        typer.Option("--for", "--expires", metavar="SPAN", parser=Duration, help="Lifetime, such as 12h or 30d."),
    ] = None,
    into: Annotated[
        Path | None,
        typer.Option(
            "--into", metavar="FILE", help="Write the secret to this file (mode 0600) instead of printing it."
        ),
    ] = None,
    local: Annotated[
        bool, typer.Option("--local", help="Recover access by writing to the store; the plane must be stopped.")
    ] = False,
) -> None:
    """Create a token. Its secret is shown only once."""
    if into is not None and not (into.parent.is_dir() and os.access(into.parent, os.W_OK)):
        raise Misconfigured(f"{into.parent} is not a writable folder", hint="no token was created")
    if local:
        made, now = _at_the_store(call, name, tuple(roles or ("admin",)), person, for_s, _teams(teams))
    else:
        if not name:
            example = call.command("token create ana --role approver")
            raise Misconfigured("a token needs a name", hint=f"such as {example}")
        with call.authority(makes=True) as authority:
            made = authority.create_token(
                name=name, roles=tuple(roles or ()), person=person, for_s=for_s, teams=_teams(teams)
            )
            now = authority.now()
    written = into is not None and _written(call, into, made)
    if call.as_json:
        call.show_json(made)
        return
    until = f", until {shown(made['expires_at'], now)}" if made.get("expires_at") else ""
    member = f", of team {', '.join(made['teams'])}" if made.get("teams") else ""
    call.screen.line(f"{made['name']}: {', '.join(made['roles'])}, acts as {made['person']}{member}{until}", indent=2)
    if written:
        call.screen.line(f"its secret is in {into}, readable by its owner only", indent=2)
        return
    call.screen.line(str(made["secret"]))
    call.screen.line("It is not shown again.  Use it as FLEET_TOKEN or with --token.")


def _written(call: Call, file: Path, made: dict[str, Any]) -> bool:
    """Move the secret from the response into the file, and return whether that worked.

    On failure it stays in the response, because there is no other copy.
    """
    try:
        write_secret(file, str(made["secret"]))
    except Misconfigured as error:
        call.progress(f"{error.message}; so the secret is shown", tone="warn")
        return False
    del made["secret"]
    return True


def _teams(given: str) -> tuple[str, ...]:
    """Split a comma-separated list, keeping empty names so that validation rejects them."""
    return tuple(name.strip() for name in given.split(",")) if given.strip() else ()


def _at_the_store(
    call: Call, name: str, roles: tuple[str, ...], person: str, for_s: float | None, teams: tuple[str, ...]
) -> tuple[dict[str, Any], datetime | None]:
    """Create a token directly in the store. Raises Refused while a plane holds the lock.

    A new admin token replaces a missing or invalid `admin.token`.
    """
    running = call.running()
    if running is not None:
        raise Refused(
            f"process {running.pid} holds the store, so it cannot be opened here",
            hint=f"omit --local if you have a valid token; otherwise stop the plane first: {call.command('down')}",
        )
    call.prepare_store(makes=True)
    with opened(call.settings) as authority:
        taken = {token["name"] for token in authority.tokens()["items"] if not token.get("revoked_at")}
        made = authority.create_token(
            name=name or _free(taken), roles=roles, person=person or "admin", for_s=for_s, teams=teams
        )
        if "admin" in roles and not authority.knows(kept_token(call.settings)):
            file = keep_token(call.settings, str(made["secret"]))
            call.progress(f"saved in {from_here(file)}, where commands look for it")
        return made, authority.now()


def _free(taken: set[str]) -> str:
    """`admin-local`, or the first of `admin-local-2`, … that no live token has."""
    usual = "admin-local"
    return next(
        candidate
        for candidate in (usual, *(f"{usual}-{number}" for number in range(2, len(taken) + 3)))
        if candidate not in taken
    )


@tokens.command("list")
@connected
def list_(call: Call) -> None:
    """List tokens, without secrets."""
    with call.authority() as authority:
        body = authority.tokens()
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    rows = []
    for token in body["items"]:
        until = parsed(token.get("expires_at"))
        if token.get("revoked_at"):
            state = f"revoked {ago(token['revoked_at'], now)}"
        elif until is not None and now is not None and until <= now:
            state = f"expired {ago(token['expires_at'], now)}"
        elif token["suspended"]:
            state = "suspended by a restore"
        else:
            state = f"valid until {shown(token['expires_at'], now)}" if until is not None else "valid"
        teams = ", ".join(token.get("teams") or ()) or "–"
        rows.append(
            (token["name"], token["person"], ", ".join(token["roles"]), teams, f"made {ago(token['at'], now)}", state)
        )
    if rows:
        call.screen.table(("NAME", "ACTS AS", "ROLES", "TEAMS", "CREATED", "STATE"), rows)
    else:
        call.screen.line("no token exists")


@tokens.command("rotate")
@connected
def rotate(
    call: Call,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Token name.")],
    # None, not 0.0: the parser reads defaults as well, and knows only text.
    overlap_s: Annotated[
        float | None,
        typer.Option("--overlap", metavar="SPAN", parser=Duration, help="How long the old secret stays valid: 1h."),
    ] = None,
    for_s: Annotated[
        float | None,
        typer.Option("--expires", metavar="SPAN", parser=Duration, help="Lifetime, such as 12h or 30d."),
    ] = None,
) -> None:
    """Replace a token's secret. Without --overlap, the old one stops working immediately."""
    with call.authority() as authority:
        made = authority.rotate_token(name, overlap_s=overlap_s or 0.0, for_s=for_s)
        now = authority.now()
    _keep_if_kept(call, made)
    if call.as_json:
        call.show_json(made)
        return
    old = made.get("old_expires_at")
    message = f"the old one, {made['name']}.old, is valid until {shown(old, now)}" if old else "the old one is revoked"
    call.screen.line(f"{made['name']} has a new secret; {message}", indent=2)
    call.screen.line(str(made["secret"]))
    call.screen.line("It is not shown again.")


def _keep_if_kept(call: Call, made: dict[str, Any]) -> None:
    """Update `admin.token` if it contains the rotated secret."""
    if call.names_a_plane or made["name"] not in ("admin", "admin-local") or not token_file(call.settings).exists():
        return
    file = keep_token(call.settings, str(made["secret"]))
    call.progress(f"saved in {from_here(file)}, where commands look for it")


@tokens.command("revoke")
@connected
def revoke(call: Call, name: Annotated[str, typer.Argument(metavar="NAME", help="Token name.")]) -> None:
    """Revoke a token immediately."""
    with call.authority() as authority:
        ended = authority.revoke_token(name)
    if call.as_json:
        call.show_json(ended)
    else:
        call.screen.line(f"{ended['name']} is revoked and can no longer be used")


@tokens.command("confirm")
@connected
def confirm(
    call: Call,
    names: Annotated[list[str] | None, typer.Argument(metavar="NAME...", help="Token names.")] = None,
    every: Annotated[bool, typer.Option("--all", help="Confirm all suspended tokens.")] = False,
) -> None:
    """Make tokens valid again that a restore has suspended."""
    if every == bool(names):
        raise Misconfigured("name the tokens or give --all", hint=f"{call.command('token list')} shows the suspended")
    with call.authority() as authority:
        body = authority.confirm_tokens(names or None)
    confirmed = ", ".join(token["name"] for token in body["items"])
    call.answer(body, f"confirmed: {confirmed}" if confirmed else "no token is suspended")
