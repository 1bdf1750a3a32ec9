"""Reads the registry together with the files that it refers to."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from fleetwarden.adapters.files.documents import Document, find_yaml, read_document, read_tree
from fleetwarden.adapters.files.yaml_tree import decode
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.parsing.env_file import UNREAD_ENV_FILE, parse_env
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.registry.parser import failed_fleet, read_fleet
from fleetwarden.domain.registry.substrates import SubstrateParser

REGISTRY, OVERRIDE = "fleet.yml", "desired-state.yml"


def load_fleet(
    folder: Path, parsers: Mapping[str, SubstrateParser], *, registry: Path | None = None, override: Path | None = None
) -> Fleet:
    """Read a folder's fleet once. Errors are reported in the result."""
    override = find_yaml(override or folder / OVERRIDE)
    env_files = EnvFiles(folder)
    try:
        declared = env_files.inline(read_tree(find_yaml(registry or folder / REGISTRY)))
        layer = read_tree(override) if override.exists() else None
    except Misconfigured as error:
        return failed_fleet(error.problems)
    return env_files.checked(read_fleet(declared, layer, str(folder.absolute()), "", parsers=parsers))


class EnvFiles:
    """Maps each path of a substrate block's `env_file` to its variables. `documents` records what was read."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._problems: list[Problem] = []
        self.documents: dict[str, Document] = {}

    def inline(self, registry: Node) -> Node:
        """Return the registry with each `env_file` path expanded into the variables of that file.

        A file that cannot be read makes its entry invalid; `checked` reports it.
        """
        return _rewrite(registry, ("services", "*", "*", "env_file"), self._expand_paths)

    def checked(self, fleet: Fleet) -> Fleet:
        """Fail the whole fleet if a file could not be read, so that the last good registry stays in force."""
        if not self._problems:
            return fleet
        others = (problem for problem in fleet.problems if UNREAD_ENV_FILE not in problem.reason)
        return failed_fleet([*self._problems, *others], fleet.digest)

    def _expand_paths(self, node: Node) -> Node:
        paths = node.items() if node.is_list else (node,)
        try:
            return _mapping((path, _mapping(self._read_assignments(path))) for path in paths)
        except Misconfigured as error:
            self._problems += [problem for problem in error.problems if problem not in self._problems]
            return node

    def _read_assignments(self, path: Node) -> Iterator[tuple[Node, Node]]:
        name = path.text
        if not name or not name.isprintable():
            raise _unreadable(path, "expected a path or a list of paths")
        if name not in self.documents:
            self.documents[name] = read_document(self._folder / name, name)
        document = self.documents[name]
        if document.data is None:
            raise _unreadable(path, f"{document.path} {document.problem or 'does not exist'}")
        assignments, problems = parse_env(decode(document.data, name), name)
        if problems:
            raise Misconfigured(f"{name} is invalid", problems)
        for item in assignments:
            yield located(item.name, name, item.line), located(item.value, name, item.line)


def _mapping(pairs: Iterable[tuple[Node, Node]]) -> Node:
    return Node(tuple(pairs), "", 0, mapping=True)


def _unreadable(node: Node, reason: str) -> Misconfigured:
    return Misconfigured("an env_file cannot be read", [Problem(node.file, node.line, f"env_file: {reason}")])


def _rewrite(node: Node, path: tuple[str, ...], change: Callable[[Node], Node]) -> Node:
    """Apply `change` to the nodes at `path`, where `*` is any key or list item."""
    if not path:
        return change(node)
    step, rest = path[0], path[1:]
    if node.mapping:
        pairs = [
            (key, _rewrite(item, rest, change) if step in ("*", key.value) else item) for key, item in node.pairs()
        ]
        return msgspec.structs.replace(node, value=tuple(pairs))
    if node.is_list and step == "*":
        return msgspec.structs.replace(node, value=tuple(_rewrite(item, rest, change) for item in node.items()))
    return node
