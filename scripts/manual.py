"""Build the manual as a web site with navigation and search (`make site`). A broken link or an unlisted page fails."""

import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent

import yaml

ROOT = Path(__file__).resolve().parents[1]
SITE = ROOT / "build" / "site"
PROJECT = {"Changelog": "CHANGELOG.md", "Contributing": "CONTRIBUTING.md", "Security": "SECURITY.md"}
LINKED = ("LICENSE", "benchmarks/README.md", "compose.yml", "deploy", "examples", "schemas")  # by pages


def navigation() -> list[object]:
    """The parts and their pages, as the index lists them."""
    _, contents = (ROOT / "docs/README.md").read_text(encoding="utf-8").split("## All pages")
    parts = [
        {part: [{title: f"docs/{page}"} for title, page in re.findall(r"\[([^]]+)\]\(([\w/-]+\.md)\)", links)]}
        for part, links in re.findall(r"^### (.*)\n([^#]*)", contents, re.MULTILINE)
    ]
    project = [{title: page} for title, page in PROJECT.items()]
    return [{"Home": "README.md"}, {"Manual": "docs/README.md"}, *parts, {"Project": project}]


def indent_steps(text: str) -> str:
    """MkDocs nests under a numbered step only what is indented by four spaces, and no fenced block."""
    text = re.sub(r"(?ms)^ {3}```\w*\n(.*?)^ {3}```\n", lambda block: indent(block[1], "    "), text)
    return re.sub(r"(?m)^(\d\. .*\n)((?: {3}.*\n|\n)+)", lambda step: step[1] + indent(step[2], " "), text)


def main() -> int:
    """MkDocs takes one folder, so the pages and what they link to are copied, without the data of any plane."""
    listing = ["git", "ls-files", "-z", "README.md", "docs", *PROJECT.values(), *LINKED]
    with TemporaryDirectory() as temporary:
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")[:-1]:
            (copy := Path(temporary, "pages", name)).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, copy)
            if copy.suffix == ".md":
                copy.write_text(indent_steps(copy.read_text(encoding="utf-8")), encoding="utf-8")
        settings = {
            "site_name": "fleetwarden",
            "docs_dir": "pages",
            "site_dir": str(SITE),
            "theme": {"name": "readthedocs", "highlightjs": False},  # which would be loaded from another host
            "use_directory_urls": False,
            "nav": navigation(),
            "not_in_nav": "/benchmarks/\n/examples/\n/deploy/",
            "validation": {"omitted_files": "warn", "anchors": "warn"},
        }
        (file := Path(temporary, "mkdocs.yml")).write_text(yaml.safe_dump(settings), encoding="utf-8")
        return subprocess.call([sys.executable, "-m", "mkdocs", "build", "--strict", "--config-file", file])


if __name__ == "__main__":
    sys.exit(main())
