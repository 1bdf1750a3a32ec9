"""`campaign`: run a simulated fleet through the real controllers, and verify the signed evidence."""

import json
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer
lazy import msgspec

from fleetwarden.cli.context import Call, unconnected
from fleetwarden.cli.options import group
from fleetwarden.cli.terminal import clean
from fleetwarden.domain.errors import Conflict, Misconfigured
lazy from fleetwarden.lab.campaign import evidence, runner
lazy from fleetwarden.lab.campaign.evidence import Evidence

campaign = group("campaign", "run", "Test the plane at scale on a simulated fleet, and sign the evidence.")


def run(
    call: Call,
    services: Annotated[int, typer.Option(min=100, max=1_000_000, help="Size of the simulated fleet.")] = 10_000,
    output: Annotated[Path, typer.Option(metavar="FILE", help="Evidence file; must not exist.")] = Path(
        "campaign.json"
    ),
    key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Ed25519 private key (PEM). Default: a single-use key.")
    ] = None,
    seed: Annotated[int, typer.Option(min=0, max=2**32, help="Selects the services that meet incidents.")] = 0,
) -> None:
    """Drive a simulated fleet through load, failures and deploys, and audit it. Exits 1 if a check fails."""
    signer = evidence.private_key(key)
    if output.exists():
        raise Conflict(f"{output} exists already; it is not overwritten", hint="name another file with --output")
    if not output.parent.is_dir() or not os.access(output.parent, os.W_OK):
        raise Misconfigured(f"{output} cannot be written", hint="name a file in a writable folder with --output")

    def progress(number: int, tick: runner.Tick) -> None:
        call.progress(
            f"tick {number} of {runner.TICKS}, CPU seconds: reconciler {tick.reconciler_s:.2f}, "
            f"autoscaler {tick.autoscaler_s:.2f}, actions {tick.actions_s:.2f}"
        )

    call.progress(f"building {services:,} simulated services")
    with _scratch_folder() as folder:
        result = evidence.describe(runner.run(folder, services, seed, progress))
    signed = evidence.sign(result, signer)
    try:
        with output.open("x", encoding="utf-8") as file:  # another campaign may have finished meanwhile
            file.write(json.dumps(signed, indent=2) + "\n")
    except OSError as error:
        raise Misconfigured(f"{output} cannot be written: {error.strerror}") from error
    _report(call, result, signed["public_key"], f"evidence in {output}, signed by {signed['public_key']}")


def verify(
    call: Call,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Evidence file.")],
    public_key: Annotated[
        str | None, typer.Option(metavar="KEY", help="The expected signer: 64 hex digits, or a PEM file.")
    ] = None,
) -> None:
    """Check an evidence file. Exits 1 if it was changed, has another signer or records a failure."""
    result, signer = evidence.verify(file, None if public_key is None else evidence.public_key(public_key))
    caveat = "; anyone can sign a file, so name the key you trust with --public-key" if public_key is None else ""
    _report(call, result, signer, f"valid signature by {signer}{caveat}")


@contextmanager
def _scratch_folder() -> Iterator[Path]:
    """A temporary folder for the store, which is removed on SIGTERM too."""
    with tempfile.TemporaryDirectory(prefix="fleetwarden-campaign-") as folder:

        def terminate(number: int, _: object) -> None:
            shutil.rmtree(folder, ignore_errors=True)
            os._exit(128 + number)

        previous = signal.signal(signal.SIGTERM, terminate)
        try:
            yield Path(folder)
        finally:
            signal.signal(signal.SIGTERM, previous)


def _report(call: Call, result: Evidence, signer: str, signature: str) -> None:
    audit = result.campaign.audit
    if call.as_json:
        call.show_json({"evidence": msgspec.to_builtins(result), "public_key": signer})
    else:
        for check, count in audit.violations.items():
            examples = "; ".join(audit.examples.get(check, ()))
            line = f"× {check}: {count} violations, such as {examples}" if count else f"✓ {check}"
            call.screen.line(clean(line), indent=2, tone="bad" if count else "")
        level = "LAB-PROVEN" if audit.passed else "FAILED"  # a stored file may claim more than a simulation shows
        summary = (
            f"{level} on a simulated substrate: {result.campaign.services:,} services, "
            f"{sum(audit.calls.values()):,} actions, peak memory {result.campaign.peak_memory_mb:,} MB"
        )
        call.screen.line(clean(summary), indent=2, tone="good" if audit.passed else "bad")
        call.screen.line(signature, indent=2)
    if not audit.passed:
        raise typer.Exit(1)


campaign.command("run")(unconnected(run))
campaign.command("verify")(unconnected(verify))
