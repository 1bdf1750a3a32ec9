"""`signals`: query signals and push samples through the running plane."""

from typing import Annotated

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.signals import show_readings
lazy from fleetwarden.domain.identifiers import rfc3339

signals = group("signals", "check", "Check and push autoscaling metrics.")


@signals.command("check")
@connected
def check(
    call: Call,
    limit: Annotated[
        int | None, typer.Option("--limit", metavar="N", min=1, help="Show one page of at most N signals.")
    ] = None,
    cursor: Annotated[str | None, typer.Option("--cursor", metavar="C", help="Cursor from the previous page.")] = None,
) -> None:
    """Show each signal's current value and age. Exits 1 if one has no usable sample."""
    plane, query = call.plane(), {"limit": limit, "cursor": cursor}
    body = plane.get("/signals", query)
    while limit is None and cursor is None and body["next"] is not None:
        more = plane.get("/signals", {"cursor": body["next"]})
        body = {**more, "items": [*body["items"], *more["items"]]}
    if call.as_json:
        call.show_json(body)
    else:
        show_readings(call.screen, body["items"])
        if body["next"] is not None:
            call.screen.line(f"more:  {call.command(_next_page(limit, body['next']))}")
    if any(item["fault"] is not None for item in body["items"]):
        raise typer.Exit(1)


def _next_page(limit: int | None, cursor: str) -> str:
    return "signals check" + ("" if limit is None else f" --limit {limit}") + f" --cursor {cursor}"


@signals.command("push")
@connected
def push(
    call: Call,
    source: Annotated[str, typer.Argument(metavar="SOURCE", help="Sender name.")],
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")],
    value: Annotated[float, typer.Option("--value", metavar="N", help="Sample value, 0 or more.")],
    kind: Annotated[str, typer.Option("--kind", metavar="KIND", help="Kind from signals.yml, such as queue.")],
    unit: Annotated[str, typer.Option("--unit", metavar="UNIT", help="Unit from signals.yml, such as items.")],
    aggregation: Annotated[
        str, typer.Option("--aggregation", metavar="A", help="fleet_total or per_replica.")
    ] = "fleet_total",
    sequence: Annotated[
        int | None, typer.Option("--sequence", metavar="N", min=0, help="Sequence number; must increase per sender.")
    ] = None,
) -> None:
    """Push one sample with the current time."""
    sample = {
        "source": source,
        "service": service,
        "kind": kind,
        "value": value,
        "unit": unit,
        "aggregation": aggregation,
        "sampled_at": rfc3339(system_clock().now()),
        "sequence": sequence,
    }
    body = call.plane().post("/signals", {"samples": [sample]})
    call.answer(body, f"accepted: {kind} {value:g} {unit} of {service}, from {source}")
