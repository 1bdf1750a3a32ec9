"""Find the text that supplies a service's image tag, in a Compose file or an env file, and change the tag there. Pure.

An edit is only a guess, since Compose alone knows how it merges files and expands variables. `tag_writer` has Compose
check each one.
"""

import re
from collections.abc import Iterator, Mapping

import yaml

from fleetwarden.domain.records import Record

MERGES_MAX = 5  # within one another
_VARIABLE = re.compile(r"\$\{?([A-Za-z_]\w*)", re.ASCII)
# In an `image:` value, a piece of a reference is literal text or a variable's default.
_PIECE = re.compile(r"\$\{\w+:?[-+]?|\$\w+|(?P<piece>[\w./:-]+)", re.ASCII)
_WITH_DEFAULT = re.compile(r"\$\{(?P<name>[A-Za-z_]\w*):?-(?P<default>[\w./:-]+)\}", re.ASCII)
_VARIABLE_TAG = re.compile(r"(?P<repository>(\$\{[^}]*\}|[^{}])+?):[\w.-]*\$\{?(?P<name>[A-Za-z_]\w*)[^/]*", re.ASCII)
_ASSIGNMENT = r"""(?m)^\ufeff?[ \t]*(?:export[ \t]+)?{name}[ \t]*[=:][ \t]*["']?(?P<piece>[\w./:-]+)"""


class Edit(Record):
    """The bytes of one file as they were read, and as they would be with the new tag.

    In an env file, the edit changes a `variable` from the value `old` to `new`.
    """

    file: str
    before: bytes
    after: bytes
    old: str
    new: str
    variable: str = ""


class NotUtf8(ValueError):
    """A file is in another encoding, and so is not edited."""


class _Text:
    """A file's text, which encodes to the same bytes again, including any byte order mark."""

    def __init__(self, file: str, content: bytes) -> None:
        self._file, self._content = file, content
        try:
            self.text = content.decode("utf-8")
        except UnicodeDecodeError as error:
            raise NotUtf8(f"the encoding of {file} is not UTF-8 (save it as UTF-8)") from error

    def edit(self, start: int, end: int, old: str, new: str, variable: str = "") -> Iterator[Edit]:
        """Yield the edit of the text from `start` to `end` that turns the image `old` into `new`, if there is one."""
        piece = _changed_piece(self.text[start:end], old, new)
        if piece:
            after = (self.text[:start] + piece + self.text[end:]).encode("utf-8")
            yield Edit(
                file=self._file,
                before=self._content,
                after=after,
                old=self.text[start:end],
                new=piece,
                variable=variable,
            )


def tag_edits(
    files: Mapping[str, bytes], env_files: Mapping[str, bytes], service: str, old: str, new: str
) -> Iterator[Edit]:
    """Yield the edits that may turn the service's image from `old` into `new`, the most likely first.

    `files` and `env_files` have the content of each, in Compose's order. Raises ValueError for unreadable text.
    """
    for file, content in reversed(list(files.items())):  # the last file that sets the image wins
        source = _Text(file, content)
        span = _image_span(source.text, service)
        if span is None:
            continue
        for name in reversed(_VARIABLE.findall(source.text, *span)):
            yield from _variable_edits(env_files, name, old, new)
        pieces = [each for each in _PIECE.finditer(source.text, *span) if each["piece"]]
        for found in reversed(pieces):
            yield from source.edit(*found.span("piece"), old, new)
        return


def missing_assignment(
    files: Mapping[str, bytes], env_files: Mapping[str, bytes], service: str, old: str, new: str
) -> str:
    """Return the line, such as TAG=1.2, that would turn the image `old` into `new` if that has a variable's default.

    Return "" if no default supplies the tag. Raises ValueError for unreadable text.
    """
    assigned = "\n".join(_Text(file, content).text for file, content in env_files.items())
    for found in _WITH_DEFAULT.finditer(_image_value(files, service)):
        value = _changed_piece(found["default"], old, new)
        if value and not re.search(_ASSIGNMENT.format(name=found["name"]), assigned, re.ASCII):
            return f"{found['name']}={value}"
    return ""


def tag_variable(files: Mapping[str, bytes], service: str) -> tuple[str, str]:
    """Return the text before the tag of a service's image, and the variable that supplies that tag, or two "".

    Raises ValueError for unreadable text.
    """
    found = _VARIABLE_TAG.fullmatch(_image_value(files, service).strip("'\""))
    return (found["repository"], found["name"]) if found else ("", "")


def _image_value(files: Mapping[str, bytes], service: str) -> str:
    """Return the service's `image:` value as the last file that sets it has written it, or ""."""
    texts = (_Text(file, content).text for file, content in reversed(list(files.items())))
    return next((text[slice(*span)] for text in texts if (span := _image_span(text, service))), "")


def _variable_edits(env_files: Mapping[str, bytes], name: str, old: str, new: str) -> Iterator[Edit]:
    """Yield the edit of the last line that assigns this variable, if its value has a part of the tag."""
    for file, content in reversed(list(env_files.items())):
        source = _Text(file, content)
        assignments = list(re.finditer(_ASSIGNMENT.format(name=name), source.text, re.ASCII))
        if assignments:
            yield from source.edit(*assignments[-1].span("piece"), old, new, name)
            return


def _image_span(text: str, service: str) -> tuple[int, int] | None:
    """Return where the service's `image:` value begins and ends, or None if this file sets none."""
    try:
        nodes = list(yaml.compose_all(text, Loader=yaml.SafeLoader))
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError("invalid YAML") from error
    for key in ("services", service, "image"):
        nodes = [value for each in nodes for value in _values(each, key)]
    return (nodes[-1].start_mark.index, nodes[-1].end_mark.index) if nodes else None


def _values(node: yaml.Node, key: str, depth: int = MERGES_MAX) -> list[yaml.Node]:
    """Return a mapping's own value for the key, or else the first that a merge key brings in."""
    if not (isinstance(node, yaml.MappingNode) and depth):
        return []
    if own := [value for name, value in node.value if name.value == key]:
        return own
    merged = (value for name, value in node.value if name.value == "<<")
    sources = (each for value in merged for each in (value.value if isinstance(value, yaml.SequenceNode) else [value]))
    return next(filter(None, (_values(each, key, depth - 1) for each in sources)), [])


def _changed_piece(piece: str, old: str, new: str) -> str:
    """Return what a piece of the reference `old` has to become for the whole to read `new`, or "" if it cannot.

    For example, `1.2` in `app:v1.2-alpine` becomes `1.3` for `app:v1.3-alpine`.
    """
    start = old.rfind(piece)
    end, tag_start = start + len(piece), old.rfind(":") + 1
    if start < 0 or end <= tag_start:
        return ""
    before, after = old[:start], old[end:]
    if not (new.startswith(before) and new.endswith(after)):
        return ""
    return new[len(before) : len(new) - len(after)]
