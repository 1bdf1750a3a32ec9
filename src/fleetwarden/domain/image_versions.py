"""What an image says about itself: its version, and where its release notes are. Pure, so nothing is fetched."""

import re
from collections.abc import Mapping

from fleetwarden.domain.identifiers import Micros, moment
from fleetwarden.domain.images import image_label, parse_reference
from fleetwarden.domain.records import Record

# By the name of an image: the prefix of its variable, where that is not the image's name.
_PREFIXES = dict.fromkeys(("postgres", "postgresql", "pgvector", "timescaledb"), "pg")
_PREFIXES |= {"elasticsearch": "elastic", "sonarqube": "sonar"}
_ARCHIVE = re.compile(r"/v?(\d+(?:\.\d+)+)\.tar\.gz$")  # Redis names its version only in REDIS_DOWNLOAD_URL
# The upstream part of a package version, such as 16.14 in 16.14-1.pgdg13+1, or 11.4.2 in 1:11.4.2+maria~ubu2404.
_UPSTREAM = re.compile(r"(?:\d+:)?(v?\d{1,8}(?:\.\d{1,8}){0,4}(?:[-~.]?(?:alpha|beta|rc)\.?\d{0,3})?)(?:[-+~].*)?")
_CHANNELS = ("latest", "main", "master", "stable", "edge", "develop", "dev", "nightly")
# Images that others are built on, and whose labels and variables those inherit.
_BASES = ("caddy", "nginx", "httpd", "node", "python", "php", "frankenphp", "ruby", "bun", "deno")
_OF_UBUNTU = re.compile(r"\d\d\.(04|10)")
_BUILD_COUNTERS = re.compile(r"(-(ls|r)\d+)+$")
_DOTTED = re.compile(r"v?(\d+(?:\.\d+)+)")
_DATE = re.compile(r"\d{4}-\d\d-\d\d")
_DATED_RELEASE = re.compile(r"RELEASE\.\d{4}-\d\d-\d\dT[\d-]{8}Z")  # unlike a bare date, which may be that of a build
_LINK = re.compile(r"https?://[A-Za-z0-9.-]+(:\d+)?([/?#][\w./?#&=%+~:@{}-]*)?", re.ASCII)
_FORGE = re.compile(r"(https://(?:github\.com|codeberg\.org)/[\w.-]+/[\w.-]+?)(?:\.git)?/?")


class OwnLabels(Record):
    """An image's version and source labels, unless a base image has set them, and the version in its own variable."""

    version: str
    source: str
    variable: str

    def best(self, built_at: Micros = 0) -> str:
        return best_label(self.version, self.variable, built_at)


def own_labels(labels: Mapping[str, str], environment: Mapping[str, str], image: str) -> OwnLabels:
    """Return what an image says about the application in it."""
    reference = parse_reference(image)
    path = "" if reference is None else reference.path
    versions = {
        _letters(variable.removesuffix("_DOWNLOAD_URL")): found[1]
        for variable, value in environment.items()
        if variable.endswith("_DOWNLOAD_URL") and (found := _ARCHIVE.search(value))
    }
    versions |= {
        _letters(variable.removesuffix("_VERSION")): value
        for variable, value in environment.items()
        if variable.endswith("_VERSION")
    }
    label, variable = image_label(labels, "version"), _own_variable(versions, _letters(path.rpartition("/")[2]))
    bases = (versions.get(each, "") for each in _BASES if each not in _letters(path))
    if any(_refines(label, version) for version in bases):
        return OwnLabels(version="", source="", variable=variable)
    return OwnLabels(version=label, source=image_label(labels, "source"), variable=variable)


def _own_variable(versions: Mapping[str, str], name: str) -> str:
    """Return the version in the application's own variable, such as PG_VERSION for postgres, or "".

    Images also name the versions of their runtime and tools, so only a variable named after the image counts, or else
    APP_VERSION.
    """
    for prefix in (name, _PREFIXES.get(name, name), "app"):
        found = _UPSTREAM.fullmatch(versions.get(prefix, ""))
        if found:
            return found[1].replace("~", "-")
    return ""


def _letters(name: str) -> str:
    return re.sub(r"[^a-z0-9]", "", name.lower())


def _refines(label: str, version: str) -> bool:
    """Whether the label is this version, perhaps with more parts or a suffix."""
    return bool(version) and re.match(rf"v?{re.escape(version.removeprefix('v'))}(?!\d)", label) is not None


def best_label(label: str, variable: str, built_at: Micros = 0) -> str:
    """Return what identifies an image best: its version variable, else its version label, else its build date.

    A label may be inherited, so it outranks the variable only if it agrees. A bare 24.04 is the version of Ubuntu.
    A label that names a branch or channel, such as "main", is the same for every build, so it comes last.
    """
    if variable:
        return label if _refines(label, variable) else variable
    if _OF_UBUNTU.fullmatch(label):
        label = ""
    if label and label not in _CHANNELS:
        return label
    return moment(built_at).date().isoformat() if built_at > 0 else label


def without_build(version: str) -> str:
    """Return the version without the counters that rise with each rebuild, such as -ls290 or -r5."""
    return _BUILD_COUNTERS.sub("", version)


def is_lower(version: str, other: str) -> bool:
    """Whether both are version numbers, and the first is lower in the parts that both have."""
    if _DATED_RELEASE.fullmatch(version) and _DATED_RELEASE.fullmatch(other):
        return version < other
    one, two = _DOTTED.match(version), _DOTTED.match(other)
    if one is None or two is None:
        return False
    pairs = [(int(left), int(right)) for left, right in zip(one[1].split("."), two[1].split("."), strict=False)]
    return next((left < right for left, right in pairs if left != right), False)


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
