"""A release is shown with the version that it replaced, and the link to its notes."""

from msgspec.structs import replace

from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import Origin
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.changes import version_change
from fleetwarden.domain.updates.model import Update
from tests.domain.releases.test_names import LATEST, A, B, history, release


def changed(labels, *releases, notes=""):
    numbered = [replace(each, number=number) for number, each in enumerate(releases)]
    update = Update(service="shop", track=Track.DIGEST, labels=labels, notes=notes)
    return version_change(history(*numbered), numbered[-1], update)


def test_a_change_passes_over_an_attempt_that_changed_nothing():
    labels = {LATEST: "1.25.3", LATEST + A: "1.25.4", LATEST + B: "1.25.5"}
    cancelled = replace(release(LATEST + A), phase=Phase.CANCELLED)
    notes = "https://example.com/v{version}"
    change = changed(labels, release(LATEST, Origin.FOUND), cancelled, release(LATEST + B), notes=notes)
    assert (change.text, change.notes) == ("1.25.3 → 1.25.5", "https://example.com/v1.25.5")


def test_images_without_a_version_are_named_by_their_tag_and_build_date():
    labels = {LATEST + A: "2026-11-02", LATEST + B: "2027-01-04"}
    assert changed(labels, release(LATEST + A), release(LATEST + B)).text == "latest (2026-11-02) → latest (2027-01-04)"
