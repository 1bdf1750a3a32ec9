"""`policy replay`: stream the ledger's decisions through a candidate policy."""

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

PAGE = 500


def replay(
    call: Call,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Candidate policy.")],
    tightened: Annotated[bool, typer.Option("--tightened", help="Also list the tightened decisions.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Exit 1 if any decision is loosened.")] = False,
) -> None:
    """Decide the recorded requests under another policy, and list every loosened decision."""
    from fleetwarden.app.config.policy_test import policy_of
    from fleetwarden.domain.policy.replay import Replay, change_of

    candidate = Replay(policy_of(file))
    counts, separator = dict.fromkeys(("loosened", "tightened", "unchanged", "skipped"), 0), ""
    with call.authority() as backend:
        if call.as_json:
            call.screen.raw('{"changes": [')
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
        call.screen.line(", ".join(f"{count:,} {change}" for change, count in counts.items()))
    if check and counts["loosened"]:
        raise typer.Exit(1)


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
