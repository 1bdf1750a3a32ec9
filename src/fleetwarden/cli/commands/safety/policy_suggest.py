"""`policy suggest`: propose rules from the ledger, as a patch."""

import sys

import typer

from fleetwarden.cli.context import Call

STEPS = 1000
KEPT_SHOWN = 20
_TONES = {"loosen": "good", "tighten": "warn", "keep": ""}


def suggest(call: Call) -> None:
    """Suggest rules from the ledger's approvals and results. Prints a patch, and applies nothing."""
    hidden = not sys.stderr.isatty()
    with (
        call.authority() as backend,
        typer.progressbar(length=STEPS, label="Reading the ledger", file=sys.stderr, hidden=hidden) as bar,
    ):
        report = backend.suggestions(lambda share: bar.update(max(0, int(share * STEPS) - bar.pos)))
    if call.as_json:
        call.show_json(report)
        return
    screen = call.screen
    changes = [finding for finding in report["findings"] if finding["change"] != "keep"]
    kept = [finding for finding in report["findings"] if finding["change"] == "keep"]
    for finding in changes + kept[:KEPT_SHOWN]:
        requester = finding["caller"] or finding["source"]
        screen.line(f"{finding['change']:8}{finding['evidence']} (by {requester})", tone=_TONES[finding["change"]])
        if finding["reason"]:
            screen.line(finding["reason"], indent=8)
    if len(kept) > KEPT_SHOWN:
        screen.line(f"{len(kept) - KEPT_SHOWN:,} more are kept; --json lists them")
    screen.line(report["summary"])
    if report["patch"]:
        screen.line("Nothing was applied. In the policy's folder, run: fleetwarden policy suggest | git apply")
        screen.line()
        screen.raw(report["patch"].removesuffix("\n"))
