"""`policy replay`: compare a candidate policy with the one in force, and stream the ledger's decisions through it."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.app.cursors import cursor_at
from fleetwarden.cli.backend import Backend
from fleetwarden.cli.context import Call
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.config.policy_test import policy_in, policy_of
lazy from fleetwarden.domain.policy.replay import Replay, change_of
lazy from fleetwarden.domain.policy.strictness import Loosening, loosenings

PAGE = 500


def replay(
    call: Call,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Candidate policy.")],
    tightened: Annotated[bool, typer.Option("--tightened", help="Also list the tightened decisions.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Exit 1 if anything is loosened.")] = False,
) -> None:
    """List what another policy loosens, and the recorded requests that it would have decided more leniently."""
    policy = policy_of(file)
    candidate = Replay(policy)
    counts, separator = dict.fromkeys(("loosened", "tightened", "unchanged", "skipped"), 0), ""
    with call.authority() as backend:
        current = backend.policy_in_force()
        looser = [_plain(each) for each in loosenings(policy_in(current.text, current.name), policy, current.owners)]
        if call.as_json:
            call.screen.raw(f'{{"loosenings": {json.dumps(looser)}, "changes": [')
        for each in [] if call.as_json else looser:
            example = f", as for {each['example']}" if each["example"] else ""
            line = "looser  {key}: {before} → {after} ({rule_source})".format(**each)
            call.screen.line(line + example, indent=4, tone="warn")
        for decision in _oldest_first(backend):
            ruling = candidate.decide(decision)
            change = change_of(decision["verdict"], ruling)
            counts[change] += 1
            if ruling is None or not (change == "loosened" or (tightened and change == "tightened")):
                continue
            item = {key: decision[key] for key in ("id", "at", "kind", "target", "verdict")}
            item |= {"change": change, "candidate": ruling.verdict.value, "rule_source": ruling.rule_source}
            if sys.stderr.isatty():
                typer.echo("\r\x1b[K", nl=False, err=True)  # erase the progress bar
            if call.as_json:
                call.screen.raw(separator + json.dumps(item))
                separator = ","
            else:
                line = "{change}  {id}  {at}  {kind} {target}: {verdict} → {candidate} ({rule_source})"
                call.screen.line(line.format(**item), indent=4, tone="warn" if change == "loosened" else "")
    if call.as_json:
        call.screen.raw(f'], "counts": {json.dumps(counts)}}}')
    else:
        decisions = ", ".join(f"{count:,} {change}" for change, count in counts.items())
        call.screen.line(f"{counted(len(looser), 'loosening')} of the policy in force; recorded decisions: {decisions}")
    if check and (looser or counts["loosened"]):
        raise typer.Exit(1)


def _plain(loosening: Loosening) -> dict[str, str]:
    example = ""
    if (request := loosening.example) is not None:
        selectors = {name: getattr(request, name) for name in ("group", "substrate", "direction", "source")}
        selectors |= {"person": request.requested_by, "token": request.token, "teams": " ".join(request.teams)}
        details = ", ".join(f"{name} {value}" for name, value in selectors.items() if value)
        example = f"{request.kind} {request.target} ({details})"
    key, before, after, where, _ = loosening
    return {"key": key, "before": before, "after": after, "rule_source": where, "example": example}


def _oldest_first(backend: Backend) -> Iterator[dict[str, Any]]:
    """Pages are newest first, so each range of ids is fetched and reversed."""
    newest = backend.page("decisions", {"limit": 1})["items"]
    starts = range(0, parse_id("D", newest[0]["id"]) if newest else 0, PAGE)
    with typer.progressbar(starts, label="Replaying", file=sys.stderr, hidden=not sys.stderr.isatty()) as progress:
        for start in progress:
            page = backend.page("decisions", {"limit": PAGE, "cursor": cursor_at("decisions", start + PAGE + 1)})[
                "items"
            ]
            yield from (item for item in reversed(page) if parse_id("D", item["id"]) > start)
