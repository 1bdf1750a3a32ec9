"""`handover`: change which controller writes a service's replica count."""

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected


@connected
def handover(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Name of the service.")],
    to: Annotated[str, typer.Option("--to", metavar="MODE", help="native, external_hpa or external_keda.")],
    reason: Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Recorded in the ledger.")] = "",
) -> None:
    """Move scaling between fleetwarden and HPA or KEDA."""
    body = call.plane().post(f"/services/{quoted(service)}/handover", {"to": to, "reason": reason or None})
    call.answer(body, str(body["message"]))
