"""The generator's stories, as a real world plays them."""

from dataclasses import replace

from tests.docker_rig import PODMAN
from tests.histories.guarantees.story import BYSTANDER, COMMON, COMPOSE, Shape, generate

UNSTAGED = ("replay", *["lost_route"] * PODMAN)  # Podman recreates a bridge, with its address, for each first container
STACK = (
    Shape("db", volume=True),
    Shape("cache", probed_by=""),
    Shape("web"),
    Shape("worker", probed_by=""),
    Shape(BYSTANDER),
)


def on_stack(story):
    """Add the services of the Compose stack that the story lacks."""
    shapes = {shape.name: shape for shape in (*STACK, *story.shapes)}
    shapes["web"] = replace(shapes["web"], needs="db")
    return replace(story, shapes=tuple(shapes.values()))


def story_of(seed, platform):
    story = generate(seed, platform, kinds=[*(kind for kind in COMMON if kind not in UNSTAGED), "invalid_entry"])
    return on_stack(story) if platform == COMPOSE else story
