"""No decision depends on a sentence: a story goes the same way when every entry of the catalogue has other words."""

import random
from unittest.mock import patch

import pytest

from fleetwarden.wording.catalogue import CATALOGUE
from fleetwarden.wording.entries import Entry
from fleetwarden.wording.speaker import FIELD
from tests.histories.guarantees import stored
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.world import SimulatedWorld

WORDS = ("Resolved:", "failed", "approve", "fleetwarden", "is down;", "denied,", "(X-1)", "waits.", "lorem")
STORIES = [(name, number) for name in stored.SETS for number in stored.stories(name)]
IN_CI = [("sequels", min(stored.stories("sequels")))]


def reworded(seed):
    """Each entry gets random words that the plane also uses, around its fields in a random order."""
    draw = random.Random(seed)

    def template(text):
        parts = [found[0] for found in FIELD.finditer(text)] + draw.choices(WORDS, k=3)
        return " ".join(draw.sample(parts, len(parts)))

    own = {code: entry for code, entry in CATALOGUE.items() if code != "text"}
    return {code: Entry(template(each.text), template(each.more), each.help) for code, each in own.items()}


def course(story):
    """The decisions, each message without its words, and the buttons of each incident."""
    with SimulatedWorld(story) as world:
        History(story, world.start()).play()
        fields = ("kind", "code", "severity", "service", "key", "resolved", "command", "approval")
        decisions = world.get("/decisions?limit=500")["items"]
        return {
            "decisions": [(each["kind"], each["target"], each["verdict"], each["code"]) for each in decisions],
            "webhook": [(round(at), *(each[name] for name in fields)) for at, each in world.messages],
            "phone": [(round(at), each.priority, *(each.fields[name] for name in fields)) for at, each in world.phone],
            "buttons": [[step["verb"] for step in each["next_steps"]] for each in world.get("/incidents")["items"]],
        }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "number"), [each if each in IN_CI else pytest.param(*each, marks=pytest.mark.deep) for each in STORIES]
)
def test_other_words_change_nothing(name, number):
    story = stored.stories(name)[number]
    expected = course(story)
    with patch.dict(CATALOGUE, reworded(number)):
        assert course(story) == expected
