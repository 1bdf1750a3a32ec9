"""`discover`: print existing workloads as a registry.  It changes nothing and needs no plane."""

import os
from typing import Annotated

import typer

from fleetwarden.cli.context import Call, unconnected
lazy from fleetwarden.app.config.discover import discover as run

EndpointOption = Annotated[str | None, typer.Option(metavar="URL", help="Docker: the engine. Default: DOCKER_HOST.")]
ContextOption = Annotated[str | None, typer.Option(metavar="NAME", help="Kubernetes: the kubeconfig context.")]
NamespaceOption = Annotated[list[str] | None, typer.Option(metavar="NAME", help="Kubernetes: a namespace. Repeatable.")]
SelectorOption = Annotated[
    str | None, typer.Option(metavar="LABELS", help="Only workloads with these labels: KEY or KEY=VALUE, with commas.")
]


@unconnected
def discover(
    call: Call,
    source: Annotated[str, typer.Argument(metavar="SOURCE", help="docker, swarm or kubernetes.")],
    *,
    endpoint: EndpointOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    selector: SelectorOption = None,
) -> None:
    """Print existing workloads as a fleet.yml."""
    environment = {**os.environ, **call.settings.client_variables}
    namespaces = ",".join(namespace) if namespace else None
    result = run(source, environment, endpoint=endpoint, context=context, namespace=namespaces, selector=selector)
    if call.as_json:
        notes = [*result.found.notes, *result.mistyped_labels]
        call.show_json({"services": list(result.found.services), "notes": notes})
    else:
        call.screen.raw(result.registry().rstrip("\n"))
