"""Write configuration as YAML for people to paste."""

import math
import re
from collections.abc import Mapping

import msgspec
import yaml

from fleetwarden.domain.identifiers import JsonValue


class Dumper(yaml.SafeDumper):
    """A YAML dumper that also quotes texts such as 1e3 and 08, which are numbers in YAML 1.2."""


Dumper.add_implicit_resolver("tag:yaml.org,2002:float", re.compile(r"[-+]?\.?\d[\w.+-]*$"), list("+-.0123456789"))


def block_lines(key: str, entries: Mapping[str, JsonValue]) -> list[str]:
    """Render a mapping under `key` as YAML lines, with one entry per line."""
    block = msgspec.to_builtins({key: dict(entries)})
    return yaml.dump(block, Dumper=Dumper, sort_keys=False, width=math.inf).splitlines()
