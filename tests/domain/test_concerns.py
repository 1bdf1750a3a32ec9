"""When a concern is news, and when its end is."""

from msgspec.structs import replace

from fleetwarden.domain.concerns import RULES, Concern, Found, Topic, closing, opening, transition

CRASHES = Concern(topic=Topic.CRASHES, name="web", reason=Found.CRASHES_OFTEN.of(crashes=3), occurrence="1.0")
MISSING = Concern(topic=Topic.NOT_PLACED, name="web", reason=Found.REPLICAS_MISSING.of(), due_at=600)


def test_every_topic_has_a_rule():
    assert set(RULES) == set(Topic)


def test_an_occurrence_is_announced_once_although_its_facts_change():
    first, is_news = transition(None, CRASHES, 5)
    again, is_news_again = transition(first, replace(CRASHES, reason=Found.CRASHES_OFTEN.of(crashes=4)), 9)
    assert (is_news, is_news_again, again.since, again.reason.args) == (True, False, 5, {"crashes": 4})


def test_only_another_occurrence_is_announced_after_a_silent_end():
    closed = replace(transition(None, CRASHES, 5)[0], is_open=False)
    assert [transition(closed, replace(CRASHES, occurrence=each), 9)[1] for each in ("1.0", "2.0")] == [False, True]
    assert (opening(closed).key, closing(closed, None, "")) == ("", None)


def test_an_alert_waits_until_it_is_due_and_resolves_only_if_it_was_announced():
    early, is_early_news = transition(None, MISSING, 60)
    due, is_news = transition(early, MISSING, 600)
    assert (is_early_news, closing(early, None, ""), is_news, due.since) == (False, None, True, 60)
    assert (opening(due).key, closing(due, None, "").key) == ("not_placed:web", "not_placed:web")
