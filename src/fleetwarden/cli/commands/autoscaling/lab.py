"""`lab`: an autoscaling demonstration with a real plane and a fake clock, in a temporary folder."""

import tempfile
from pathlib import Path

import typer

from fleetwarden.cli.context import Call, unconnected
from fleetwarden.wording.times import spelled
lazy from fleetwarden.lab.walkthrough import Step, walk


@unconnected
def lab(call: Call) -> None:
    """Demonstrate autoscaling on a simulated fleet. Exits 1 if a step has an unexpected result."""
    screen, chapter = call.screen, [""]

    def show_step(step: Step) -> None:
        if call.as_json:
            return
        if step.chapter != chapter[0]:
            chapter[0] = step.chapter
            screen.line()
            screen.line(step.chapter)
        mark, tone = ("✓", "good") if step.ok else ("×", "bad")
        message = step.seen if step.ok else f"{step.seen}, expected was {step.expected}"
        screen.line(
            f"  {mark} {'+' + spelled(step.at):<12}  {step.what}  →  {message}", indent=18, tone="" if step.ok else tone
        )
        screen.flush()

    call.progress("plane, policy, ledger and autoscaler are real; clock, signals and replicas are set by hand")
    with tempfile.TemporaryDirectory(prefix="fleetwarden-lab-") as folder:
        steps = walk(Path(folder), show_step)
    wrong = sum(not result.ok for result in steps)
    if call.as_json:
        call.show_json({"ok": not wrong, "steps": [{**result._asdict(), "ok": result.ok} for result in steps]})
    else:
        screen.line()
        message = f"all {len(steps)} steps as expected" if not wrong else f"{wrong} of {len(steps)} steps differ"
        screen.line(message, tone="bad" if wrong else "good")
    if wrong:
        raise typer.Exit(1)
