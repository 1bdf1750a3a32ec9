"""`docs`: print a page of the reference, which is installed with the package."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

import fleetwarden
from fleetwarden.domain.errors import Misconfigured

__all__ = ["docs"]


def docs(
    page: Annotated[str, typer.Argument(metavar="[PAGE]", help="Page, such as fleet-yml. Default: list them.")] = "",
) -> None:
    """Print a page of the reference as Markdown."""
    package = Path(fleetwarden.__file__).parent
    shipped = package / "data/reference"  # a wheel contains a copy of docs/reference
    folder = shipped if shipped.is_dir() else package.parents[1] / "docs/reference"
    pages = {file.stem: file for file in sorted(folder.glob("*.md"))}
    if not page:
        typer.echo("\n".join(pages))
        return
    file = pages.get(page.removesuffix(".md").replace(".", "-"))
    if file is None:
        raise Misconfigured(f"the reference has no page {page!r}", hint=f"pages: {', '.join(pages)}")
    typer.echo(file.read_text(encoding="utf-8"), nl=False)
