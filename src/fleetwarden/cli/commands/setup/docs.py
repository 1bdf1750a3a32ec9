"""`docs`: print a page of the manual or an entry of "Why is it waiting?" from the package."""

from pathlib import Path
from typing import Annotated

import typer

import fleetwarden
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.wording import help_entries


def docs(
    page: Annotated[str, typer.Argument(metavar="[PAGE]", help="Page, such as fleet-yml. Default: list them.")] = "",
) -> None:
    """Print a page of the manual, or the help that a message names, as Markdown."""
    package = Path(fleetwarden.__file__).parent
    manual = package / "data" if (package / "data/reference").is_dir() else package.parents[1] / "docs"
    pages = {name: manual / f"{name}.md" for name in ("tutorial", "glossary")}
    pages |= {file.stem: file for file in sorted(manual.glob("reference/*.md"))}
    for folder in ("how-to", "explanation"):
        pages |= {f"{folder}/{file.stem}": file for file in sorted(manual.glob(f"{folder}/*.md"))}
    names, name = [*pages, help_entries.PAGE], page.removesuffix(".md").replace(".", "-")
    name = next((each for each in (name, f"how-to/{name}", f"explanation/{name}") if each in pages), name)
    if not page:
        typer.echo("\n".join(names))
    elif name in pages:
        typer.echo(pages[name].read_text(encoding="utf-8"), nl=False)
    elif name == help_entries.PAGE:
        typer.echo(help_entries.page_text(), nl=False)
    elif entry := help_entries.entries().get(name):
        typer.echo(f"# {entry.title}\n\n{entry.body}")
    else:
        raise Misconfigured(f"the manual has no page {page!r}", hint=f"pages: {', '.join(names)}")
