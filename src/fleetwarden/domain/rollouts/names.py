"""The short name of each version of a service, for people to read. Pure.

Records keep whole image references. A name replaces one only where a text is shown or sent, and never in a command.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from fleetwarden.domain.images import Reference, abbreviated, digest_in, image_in, parse_reference, with_image_id
from fleetwarden.domain.rollouts.releases import History, Origin

__all__ = ["Names", "is_image", "named", "names_among", "names_of", "short", "version_named", "with_running"]

Names = Mapping[str, str]  # by version, also with an abbreviated digest
LABEL_MAX = 32
_DOTTED = re.compile(r"v?\d+\.\d")
_WORDS = re.compile(
    r"(?<!outside )\b(?:fleetwarden|docker|kubectl|helm) [a-z-][^;`\n]*|\bthe tag \S+|[\w\[][\w.:/@\[\]-]*\w"
)


def is_image(version: str) -> bool:
    """Whether the version is an image reference."""
    return (":" in version or "/" in version) and parse_reference(version) is not None


def names_of(history: History, labels: Mapping[str, str], requested: Collection[str] = ()) -> dict[str, str]:
    """Return a short name for each version in the history, in `labels` and in `requested`.

    `labels` has the version labels of images, by version, and `requested` the versions that a deploy is pending for. If
    two images have one name, the earlier keeps it. An image from a repository that has never worked here gets no name,
    since that repository may be the cause of its failure.
    """
    versions = dict.fromkeys([*(each.revision.version for each in reversed(history.releases)), *labels, *requested])
    references = {each: found for each in versions if is_image(each) and (found := parse_reference(each))}
    proven = {references[each.version].repository for each in history.ready if each.version in references}
    labels = {**{each.revision.version: each.label for each in history.releases if each.label}, **labels}
    names: dict[str, str] = {}
    owners: dict[str, set[str]] = {}  # by name: the digest and id of its image
    for version, reference in references.items():
        if proven and reference.repository not in proven:
            continue
        fixed = bool(reference.digest) or (version not in requested and _named_one_image(history, version))
        digest = digest_in(history.pinned(version) if fixed else version)
        name = _name(reference, labels.get(version, "") if fixed else "", digest)
        image = {digest or version, "" if version in requested else _image_of(history, version)} - {""}
        if owners.setdefault(name, image).isdisjoint(image):
            name = abbreviated(f"{name}@{digest}") if digest else version
        names[version] = names[abbreviated(version)] = name
    return _names_by_image(history, names) | names


def _names_by_image(history: History, names: Names) -> dict[str, str]:
    """Return a name for each version that `with_image_id` has extended. A tag with one image keeps its own name."""
    found: dict[str, str] = {}
    owners: dict[str, str] = {}  # by name: the id of its image
    images = {(each.revision.version, image_in(each.revision.definition)) for each in history.releases}
    counts = Counter(version for version, image in images if image)
    for release in reversed(history.releases):
        version, definition = release.revision.version, release.revision.definition
        exact, image, reference = with_image_id(version, definition), image_in(definition), parse_reference(version)
        name, short_id = names.get(version, version), exact.rpartition("@")[2]
        if exact == version or reference is None:
            owners.setdefault(name, image)
        elif exact not in found:
            if counts[version] > 1:
                name = _name(reference, release.label, "")
                unique = name != _name(reference, "", "") and owners.setdefault(name, image) == image
                name = name if unique else f"{name}@{short_id}"
            found[exact] = name
    return found


def with_running(names: Names, history: History, requested: Collection[str], label: str) -> Names:
    """Return the names for a view of the present, where a tag that has moved is named after the image that runs."""
    if (current := history.current) is None or (tag := current.revision.version) in requested or tag not in names:
        return names
    reference, label = parse_reference(tag), label or current.label
    if reference is None or reference.digest or not label:
        return names
    others = (each for each in history.releases if each.revision.version == tag and each is not current)
    ambiguous = current.failure is not None or any(each.runs or each.action_seq for each in others)
    return names if ambiguous else {**names, tag: _name(reference, label, "")}


def _image_of(history: History, version: str) -> str:
    """Return the id of the image that every release of this version ran, or "" if they differ."""
    images = {image_in(each.revision.definition) for each in history.releases if each.revision.version == version}
    return images.pop() if len(images) == 1 else ""


def _named_one_image(history: History, tag: str) -> bool:
    """Whether the tag has named only one image here. A tag that has been released again may have moved."""
    own = [each for each in history.releases if each.revision.version == tag]
    if _image_of(history, tag) and any(each.origin is Origin.FOUND for each in own):
        return True
    found = all(each.origin is Origin.FOUND or each.is_rollback for each in own)
    brought = [each for each in own if not each.is_rollback] or own  # a rollback may add the digest to a definition
    return found and len({each.revision.definition for each in brought} - {""}) <= 1


def _name(reference: Reference, label: str, digest: str) -> str:
    """Return the image's version label, or a tag such as 3.5.0, or else its reference without registry and owner."""
    if _DOTTED.match(reference.tag) and not label.removeprefix("v").startswith(reference.tag.removeprefix("v")):
        return reference.tag
    if label and len(label) <= LABEL_MAX and label != reference.tag and not re.search(r"[^\w.+-]", label):
        return label
    if _DOTTED.match(reference.tag):
        return reference.tag
    tagged = ":".join(filter(None, (reference.path.rpartition("/")[2], reference.tag)))
    return abbreviated(f"{tagged}@{digest}") if digest else tagged


def names_among(subject: str, services: Iterable[str], names: Mapping[str, Names]) -> Names:
    """Return the names for a text about several services. Where they disagree, `subject` decides, or none applies."""
    merged: dict[str, str] = {}
    for version, name in (item for service in services for item in names.get(service, {}).items()):
        merged[version] = name if merged.get(version, name) == name else version
    return {**merged, **names.get(subject, {})}


def named(text: str, names: Names) -> str:
    """Return the text with these names in place of their versions: `shop 16` rather than `shop shop:16`."""

    def name_of(word: re.Match[str]) -> str:
        image, _, tag = names.get(word[0], "").partition(":")
        repeated = tag and f" {text[: word.start()]}".endswith(f" {image} ")
        return tag if repeated else names.get(word[0], word[0])

    return _WORDS.sub(name_of, text) if names else text


def short(text: str, names: Names) -> str:
    """Return the text with these names in place of their versions, and with the remaining digests abbreviated."""
    return abbreviated(named(text, names))


def version_named(name: str, names: Names, restorable: Collection[str] = ()) -> str:
    """Return the version that has this name, or else the name. A movable tag counts only if it is `restorable`."""
    own = [version for version, short_name in names.items() if short_name == name]
    fixed = (each for each in own if abbreviated(each) != each or each.endswith(f":{name}"))
    by_image = (each for each in own if each.partition("@")[0] in restorable)
    return (
        next((each for each in (name, *own) if each in restorable), None) or next(fixed, None) or next(by_image, name)
    )
