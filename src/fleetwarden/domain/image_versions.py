"""What an image says about itself: its version, and where its release notes are. Pure, so nothing is fetched."""

from __future__ import annotations

import re
from collections.abc import Mapping

from fleetwarden.domain.identifiers import Micros, moment
from fleetwarden.domain.images import parse_reference

__all__ = ["best_label", "is_date", "is_link", "is_number", "notes_of_source", "version_variable"]

# By the name of an image: the prefix of its variable, where that is not the image's name.
_PREFIXES = {"postgres": "pg", "postgresql": "pg", "pgvector": "pg", "timescaledb": "pg", "elasticsearch": "elastic"}
# The upstream part of a package version, such as 16.14 in 16.14-1.pgdg13+1, or 11.4.2 in 1:11.4.2+maria~ubu2404.
_UPSTREAM = re.compile(r"(?:\d+:)?(v?\d{1,8}(?:\.\d{1,8}){0,4}(?:[-~.]?(?:alpha|beta|rc)\.?\d{0,3})?)(?:[-+~].*)?")
_CHANNELS = ("latest", "main", "master", "stable", "edge", "develop", "dev", "nightly")
_DATE = re.compile(r"\d{4}-\d\d-\d\d")
_LINK = re.compile(r"https?://[A-Za-z0-9.-]+(:\d+)?([/?#][\w./?#&=%+~:@{}-]*)?", re.ASCII)
_FORGE = re.compile(r"(https://(?:github\.com|codeberg\.org)/[\w.-]+/[\w.-]+?)(?:\.git)?/?")


def version_variable(environment: Mapping[str, str], image: str) -> str:
    """Return the version in the application's own variable, such as PG_VERSION for postgres, or "".

    Images also name the versions of their runtime and tools, so only a variable named after the image counts, or else
    APP_VERSION.
    """
    reference = parse_reference(image)
    name = "" if reference is None else _letters(reference.path.rpartition("/")[2])
    by_prefix = {
        _letters(variable.removesuffix("_VERSION")): value
        for variable, value in environment.items()
        if variable.endswith("_VERSION")
    }
    for prefix in (name, _PREFIXES.get(name, name), "app"):
        found = _UPSTREAM.fullmatch(by_prefix.get(prefix, ""))
        if found:
            return found[1].replace("~", "-")
    return ""


def _letters(name: str) -> str:
    return re.sub(r"[^a-z0-9]", "", name.lower())


def best_label(label: str, variable: str, built_at: Micros = 0) -> str:
    """Return what identifies an image best: its version label, else its version variable, else its build date.

    A label that names a branch or channel, such as "main", is the same for every build, so it comes last.
    """
    if label and label not in _CHANNELS:
        return label
    built_on = moment(built_at).date().isoformat() if built_at > 0 else ""
    return variable or built_on or label


def is_date(label: str) -> bool:
    """Whether the label is a build date."""
    return _DATE.fullmatch(label) is not None


def is_number(label: str) -> bool:
    """Whether the label names a version, which a rebuild of the image keeps."""
    return any(map(str.isdigit, label)) and not is_date(label)


def is_link(text: str) -> bool:
    """Whether the text is a web address that is safe to show: without a login, spaces or markup."""
    return _LINK.fullmatch(text) is not None


def notes_of_source(source: str) -> str:
    """Return the link to the notes for an image's source label: a known forge's releases, or else the source itself."""
    repository = _FORGE.fullmatch(source)
    if repository:
        return f"{repository[1]}/releases"
    return source if is_link(source) else ""
