"""Stories that are kept as data, in `stories/`: those written by hand, and generated ones that once failed.

A seed changes its meaning with its generator, and a stored story does not. A file maps a number to a story.
To add one, append the output of `python -m tests.histories.guarantees SEED --yaml`.
"""

from dataclasses import MISSING, fields
from functools import cache
from pathlib import Path

import yaml

from tests.histories.guarantees.story import Event, Shape, Story

FOLDER = Path(__file__).with_name("stories")
SETS = sorted(each.stem for each in FOLDER.glob("*.yml"))


@cache
def stories(name):
    """Return the stories of this file by their numbers."""
    found = yaml.load((FOLDER / f"{name}.yml").read_text(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    return {number: _story(**each) for number, each in found.items()}


def as_yaml(number, story):
    """Return the story as an entry of such a file, with one line for each shape and event."""
    lines = [f"{number}:"]
    for name, value in _given(story).items():
        if name in ("shapes", "events"):
            lines += [f"  {name}:", *(f"    - {_flow(_given(each))}" for each in value)]
        else:
            lines.append(f"  {_flow({name: value})[1:-1]}")
    return "\n".join(lines) + "\n"


def _story(shapes, events, **more):
    shapes, events = (Shape(**_tuples(each)) for each in shapes), (Event(**_tuples(each)) for each in events or ())
    return Story(shapes=tuple(shapes), events=tuple(events), **_tuples(more))


def _tuples(value):
    if isinstance(value, dict):
        return {name: _tuples(each) for name, each in value.items()}
    return tuple(map(_tuples, value)) if isinstance(value, list) else value


def _given(record):
    """Return the fields of a record that differ from their defaults."""
    values = ((each, getattr(record, each.name)) for each in fields(record))
    return {field.name: value for field, value in values if field.default is MISSING or value != field.default}


def _flow(value):
    return yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=1000).strip()
