"""Container image references, as Docker and Kubernetes read them."""

import re
from collections.abc import Mapping
from functools import lru_cache

from fleetwarden.domain.records import Record

LABEL_MAX = 200
HUB = "docker.io"  # the registry of a name that has none
TAG = re.compile(r"\w[\w.-]{0,127}", re.ASCII)
DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_PART = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_HOST = r"(?:[A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9A-Fa-f:]+\])(?::\d{1,5})?"
_REFERENCE = re.compile(
    rf"(?P<name>(?:(?P<host>{_HOST})/)?(?P<path>{_PART}(?:/{_PART})*))"
    rf"(?::(?P<tag>{TAG.pattern}))?(?:@(?P<digest>{DIGEST.pattern}))?",
    re.ASCII,
)
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm/v7", "armv6l": "arm/v6", "i686": "386"}
_PINNED = re.compile(r"@sha256:([0-9a-f]{12})[0-9a-f]{52}")


class Reference(Record):
    """A parsed image reference. `name` is the repository as written; `tag` is "" only beside a digest."""

    name: str
    registry: str
    path: str
    tag: str
    digest: str = ""

    @property
    def repository(self) -> str:
        """The same for every spelling of the name."""
        return f"{self.registry}/{self.path}"

    def pinned(self, tag: str, digest: str) -> str:
        return f"{self.name}:{tag}@{digest}"


class RunningImage(Record):
    """The digests under which a workload's image came from its repository, and the platforms that it has to run on.

    An image that was built or loaded locally has no digest. With `unproven`, the substrate does not know its origin:
    its digests, if it has any, count only once the registry has them. A platform is `OS/ARCHITECTURE[/VARIANT]`.
    `built_at` is its own date in microseconds, or 0 where the substrate does not know it. `problem` says why the
    substrate could not look it up.
    """

    digests: tuple[str, ...] = ()
    platforms: tuple[str, ...] = ()
    built_at: int = 0
    unproven: bool = False
    problem: str = ""
    version: str = ""  # its version label or what stands in for one, where the substrate shows that
    reference: str = ""  # under which it runs, where a replacement can give the workload another one meanwhile


@lru_cache(maxsize=4_096)
def names_of_version(version: str) -> set[str]:
    """Return the texts by which a metric's label may name this version: the version, or the tag of its image."""
    reference = parse_reference(version) if ":" in version else None
    if reference is None or not reference.tag:
        return {version}
    return {version, reference.tag, f"{reference.name}:{reference.tag}"}


def parse_reference(text: str) -> Reference | None:
    """Parse an image reference, or return None unless the text names an image in a repository."""
    found = _REFERENCE.fullmatch(text) if len(text) <= 512 and not DIGEST.fullmatch(text) else None
    if found is None:
        return None
    host, path = found["host"] or "", found["path"]
    if host and host != "localhost" and host == host.lower() and not set(host) & set(".:"):
        host, path = "", found["name"]
    registry = HUB if host in ("", f"index.{HUB}", f"registry-1.{HUB}") else host.lower()
    return Reference(
        name=found["name"],
        registry=registry,
        path=f"library/{path}" if registry == HUB and "/" not in path else path,
        tag=found["tag"] or ("" if found["digest"] else "latest"),
        digest=found["digest"] or "",
    )


def digest_in(version: str) -> str:
    """The digest that a version is pinned to, or ""."""
    digest = version.partition("@")[2]
    return digest if DIGEST.fullmatch(digest) else ""


def unpinned(version: str) -> str:
    """Return the version without the digest after its tag. A version without a tag is unchanged."""
    reference = parse_reference(version)
    return version.partition("@")[0] if reference is not None and reference.tag else version


def same_repository(first: str, second: str) -> bool:
    one, other = parse_reference(first), parse_reference(second)
    return one is not None and other is not None and one.repository == other.repository


def same_tag(one: str, other: str) -> bool:
    """Whether two versions name one tag of one repository, however they are spelled or pinned."""
    first, second = parse_reference(one), parse_reference(other)
    if first is None or second is None or not first.tag:
        return False
    return (first.repository, first.tag) == (second.repository, second.tag)


def abbreviated(text: str) -> str:
    """The text with its digests cut to 12 digits, for people to read."""
    return _PINNED.sub(r"@\1", text) if "@sha256:" in text else text


def architecture(machine: str) -> str:
    """Convert a kernel's machine type to the architecture name that images use."""
    return _ARCHITECTURES.get(machine, machine)


def image_in(definition: str) -> str:
    """The short image id with which a container's definition begins, or ""."""
    found = re.match(r"(sha256:[0-9a-f]{12})(\+|$)", definition)
    return found[1] if found else ""


def with_image_id(version: str, definition: str) -> str:
    """Append the definition's short image id to an unpinned version, whose tag may have been moved.

    The result is for messages. `rollouts.names` has its short name.
    """
    image = image_in(definition).removeprefix("sha256:")
    return f"{version}@{image}" if image and "@" not in version and parse_reference(version) else version


def image_label(labels: Mapping[str, str], name: str) -> str:
    older = "org.label-schema.vcs-url" if name == "source" else f"org.label-schema.{name}"
    return printable(labels.get(f"org.opencontainers.image.{name}") or labels.get(older, ""))


def printable(text: str) -> str:
    return "".join(filter(str.isprintable, text[:LABEL_MAX]))
