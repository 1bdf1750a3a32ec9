"""The generator's stories, as a real world plays them."""

from dataclasses import replace

from tests.guarantees.history import QUIET_S
from tests.guarantees.story import BYSTANDER, COMPOSE, FOREVER, KINDS, Shape, generate

STACK = (
    Shape("db", volume=True),
    Shape("cache", probed_by=""),
    Shape("web"),
    Shape("worker", probed_by=""),
    Shape(BYSTANDER),
)
OVERHEAD_S = 240  # the fleet's start, and the least wait for it to settle


def on_stack(story):
    """Add the services of the Compose stack that the story lacks."""
    shapes = {shape.name: shape for shape in (*STACK, *story.shapes)}
    shapes["web"] = replace(shapes["web"], needs="db")
    return replace(story, shapes=tuple(shapes.values()))


def story_of(seed, platform):
    story = generate(seed, platform, kinds=[kind for kind in KINDS if kind != "replay"])
    return on_stack(story) if platform == COMPOSE else story


def shortest_s(story):
    ends = (event.at + (event.lasts_s if event.lasts_s < FOREVER else 0) for event in story.events)
    return max(ends, default=0) + OVERHEAD_S + QUIET_S
