"""The short name of each version of a service, for people to read. Pure.

Records keep whole image references. A name replaces one only where a text is shown or sent, and never in a command.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from fleetwarden.domain.identifiers import moment
from fleetwarden.domain.image_versions import is_date, is_number, without_build
from fleetwarden.domain.images import (
    Reference,
    abbreviated,
    digest_in,
    image_in,
    parse_reference,
    same_tag,
    with_image_id,
)
from fleetwarden.domain.releases.history import History, Origin, Release

Names = Mapping[str, str]  # by version, also with an abbreviated digest
LABEL_MAX = 32
_DOTTED = re.compile(r"v?\d+\.\d")
# Matches a whole command or "the tag X", so that the versions in those stay as they are, or else a single word.
_WORDS = re.compile(
    r"(?<!outside )\b(?:fleetwarden|docker|kubectl|helm) [a-z-][^;`\n]*|\bthe tag \S+|[\w\[][\w.:/@\[\]-]*\w"
)


def is_image(version: str) -> bool:
    """Whether the version is an image reference."""
    return (":" in version or "/" in version) and parse_reference(version) is not None


def names_of(history: History, labels: Mapping[str, str], requested: Collection[str] = ()) -> dict[str, str]:
    """Return a short name for each of a service's image versions, such as "3.5.0" for "example/shop:3.5.0".

    The versions come from the history, from `labels`, which maps a version to the version label of its image, and from
    `requested`, the versions that a deploy is pending for.

    If two images would get the same name, the earlier image keeps it, and the later one is named as a build
    of it. Once a repository has worked here, an image from any other repository gets no name: the repository may be the
    cause of a failure, so people should see it.
    """
    references = _references(history, [*labels, *requested])
    proven_repositories = {references[each.version].repository for each in history.ready if each.version in references}
    recorded_labels = {each.revision.version: each.label for each in history.releases if each.label}
    all_labels = {**recorded_labels, **labels}
    names: dict[str, str] = {}
    owners: dict[str, set[str]] = {}  # by name: the identifiers of the first image that took the name
    for version, reference in references.items():
        if proven_repositories and reference.repository not in proven_repositories:
            continue
        is_requested = version in requested
        # A label or a recorded digest describes one image, so neither may name a tag that can mean several.
        means_one_image = bool(reference.digest) or (not is_requested and _named_one_image(history, version))
        digest = digest_in(history.pinned(version) if means_one_image else version)
        label = all_labels.get(version, "") if means_one_image else ""
        name = _name(reference, label)
        # A tag such as `latest` says nothing of which image is meant, once it is known to move.
        has_moved = means_one_image and any(digest_in(each) and same_tag(each, version) for each in references)
        is_vague = _is_bare(reference, name) and bool(digest or has_moved)

        identifiers = {digest or version}
        image_id = "" if is_requested else _image_of(history, version)
        if image_id:
            identifiers.add(image_id)
        choices = [] if is_vague else [name]
        if means_one_image:
            choices += _build_names(reference, name, _first_release(history, version, image_id))
        free = (each for each in choices if not owners.setdefault(each, identifiers).isdisjoint(identifiers))
        last_resort = abbreviated(f"{name}@{digest}") if digest else version
        names[version] = names[abbreviated(version)] = next(free, last_resort)
    return _names_by_image(history, names) | names


def _references(history: History, others: Iterable[str]) -> dict[str, Reference]:
    """Return the parsed reference of each version that is an image: the history's, oldest first, and then `others`."""
    released = (each.revision.version for each in reversed(history.releases))
    references = {}
    for version in dict.fromkeys([*released, *others]):
        reference = parse_reference(version) if is_image(version) else None
        if reference is not None:
            references[version] = reference
    return references


def _names_by_image(history: History, names: Names) -> dict[str, str]:
    """Return a name for each released version in the form "tag@image-id", which `with_image_id` makes.

    A tag that has run only one image keeps its name from `names`. Otherwise each image is named by its version label,
    or as a build of the tag if it has no usable label or another image has taken that name.
    """
    found: dict[str, str] = {}
    owners: dict[str, str] = {}  # by name: the id of the first image that took the name
    for each in history.releases:
        if digest_in(each.revision.version) and (name := names.get(each.revision.version, "")).endswith(")"):
            owners[name] = image_in(each.revision.definition)
    images = {(each.revision.version, image_in(each.revision.definition)) for each in history.releases}
    image_counts = Counter(version for version, image in images if image)
    for release in reversed(history.releases):
        version, definition = release.revision.version, release.revision.definition
        with_id = with_image_id(version, definition)
        image = image_in(definition)
        reference = parse_reference(version)
        name = names.get(version, version)
        if with_id == version or reference is None:  # there is no id to add, so the version only reserves its name
            owners.setdefault(name, image)
        elif with_id not in found:
            if image_counts[version] > 1:
                name = _name(reference, release.label)
                choices = [name] if name != _name(reference, "") else []
                choices += _build_names(reference, name, _first_release(history, "", image))
                free = (each for each in choices if owners.setdefault(each, image) == image)
                name = next(free, f"{name}@{with_id.rpartition('@')[2]}")
            found[with_id] = name
    return found


def with_running(names: Names, history: History, requested: Collection[str], label: str) -> Names:
    """Return the names with the running tag named by the version label of the image that runs now.

    This suits a view of the present, even if the tag has moved. `label` is that label, or "" to use the recorded one.
    The names stay as they are if the tag may also mean another image, such as one that a deploy is pending for.
    """
    current = history.current
    if current is None:
        return names
    tag = current.revision.version
    if tag in requested or tag not in names:
        return names
    reference = parse_reference(tag)
    running_label = label or current.label
    if reference is None or reference.digest or not running_label:
        return names
    others = (each for each in history.releases if each.revision.version == tag and each is not current)
    ambiguous = current.failure is not None or any(each.runs or each.action_seq for each in others)
    return names if ambiguous else {**names, tag: _name(reference, running_label)}


def _image_of(history: History, version: str) -> str:
    """Return the id of the image that every release of this version ran, or "" if they differ."""
    images = {image_in(each.revision.definition) for each in history.releases if each.revision.version == version}
    return images.pop() if len(images) == 1 else ""


def _named_one_image(history: History, tag: str) -> bool:
    """Whether the tag has named only one image here. A tag that has been released again may have moved."""
    releases = [each for each in history.releases if each.revision.version == tag]
    if _image_of(history, tag) and any(each.origin is Origin.FOUND for each in releases):
        return True
    never_released = all(each.origin is Origin.FOUND or each.is_rollback for each in releases)
    # A rollback may add the digest to a definition, so its definition counts only if there is no other.
    compared = [each for each in releases if not each.is_rollback] or releases
    definitions = {each.revision.definition for each in compared if each.revision.definition}
    return never_released and len(definitions) <= 1


def _name(reference: Reference, label: str) -> str:
    """Return the image's version label, or a tag such as 3.5.0, or else its reference without registry and owner.

    A tag that is a version number wins over a label that contradicts it: 3.5.2 names the tag 3.5, and 22.04 does not.
    A label that is a build date is added to the tag.
    """
    tag_is_number = bool(_DOTTED.match(reference.tag))
    label_refines_tag = label.removeprefix("v").startswith(reference.tag.removeprefix("v"))
    if tag_is_number and not label_refines_tag:
        return reference.tag
    if is_date(label) and reference.tag and not tag_is_number:
        return f"{reference.tag} ({label})"
    is_short_word = 0 < len(label) <= LABEL_MAX and not re.search(r"[^\w.+-]", label)
    if is_short_word and label != reference.tag:
        return label
    if tag_is_number:
        return reference.tag
    image = reference.path.rpartition("/")[2]
    return ":".join(filter(None, (image, reference.tag)))


def _is_bare(reference: Reference, name: str) -> bool:
    """Whether the name has no version or date, as in "shop:latest"."""
    return not _DOTTED.match(reference.tag) and name == _name(reference, "")


def _first_release(history: History, version: str, image_id: str) -> Release | None:
    """Return the oldest release of this version, or of the image with this id."""
    for release in reversed(history.releases):
        if release.revision.version == version or (image_id and image_in(release.revision.definition) == image_id):
            return release
    return None


def _build_names(reference: Reference, name: str, first: Release | None) -> list[str]:
    """Return the names that tell an image from others of this name by its first release here, the shortest first."""
    # A bare name may be a whole version, which a second pass over a text would replace again.
    base = reference.tag if _is_bare(reference, name) or name.startswith(f"{reference.tag} (") else name
    if not base:
        return []
    if first is None:
        return [f"{base} (another build)"]
    at = moment(first.at)
    by_day, by_minute = f"{base} (as of {at:%Y-%m-%d})", f"{base} (as of {at:%Y-%m-%d %H:%M} UTC)"
    return [by_minute] if f"({at:%Y-%m-%d})" in name else [by_day, by_minute]  # the other build has that date


def version_number(version: str, label: str) -> str:
    """Return the number that a rebuild of this image keeps, such as "1.25.5", or "" if nothing shows one."""
    reference = parse_reference(version)
    if reference is None:
        return ""
    name = _name(reference, label)
    has_number = (name == label and is_number(label)) or _DOTTED.match(name)
    return without_build(name.removeprefix("v")) if has_number else ""


def names_among(subject: str, services: Iterable[str], names: Mapping[str, Names]) -> Names:
    """Merge the short display names of several services' versions, for one text about all those services.

    `names` has the display names by service. If two services display one version differently, the service `subject`
    decides; if it is neither of them, the text shows that version's full reference.
    """
    merged: dict[str, str] = {}
    for service in services:
        for version, name in names.get(service, {}).items():
            agrees = merged.get(version, name) == name
            merged[version] = name if agrees else version
    return {**merged, **names.get(subject, {})}


def named(text: str, names: Names) -> str:
    """Return the text with these names in place of their versions.

    If the word before a version is the name of its image, only the tag is written: `shop 16`, not `shop shop:16`.
    """

    def name_of(word: re.Match[str]) -> str:
        image, _, tag = names.get(word[0], "").partition(":")
        follows_image_name = tag and f" {text[: word.start()]}".endswith(f" {image} ")
        return tag if follows_image_name else names.get(word[0], word[0])

    return _WORDS.sub(name_of, text) if names else text


def short(text: str, names: Names) -> str:
    """Return the text with these names in place of their versions, and with the remaining digests abbreviated."""
    return abbreviated(named(text, names))


def version_named(name: str, names: Names, restorable: Collection[str] = ()) -> str:
    """Return the version that a person means by this short name, or the name itself if no version fits.

    A tag that can move, such as `latest`, may mean another image by now. So it fits only if it is among the
    `restorable` versions, which a rollback can return to.
    """
    versions = [version for version, short_name in names.items() if short_name == name]
    exact = next((each for each in (name, *versions) if each in restorable), None)
    if exact:
        return exact
    typed = [each for each in restorable if each.endswith(f"/{name}") and ":" in name]  # without its registry or owner
    if len(typed) == 1:
        return typed[0]
    for version in versions:
        has_digest = abbreviated(version) != version
        if has_digest or version.endswith(f":{name}"):
            return version
    # What remains is "tag@image-id" with a restorable tag.
    return next((each for each in versions if each.partition("@")[0] in restorable), name)
