"""A version has one short name, which never stands for another image."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.releases.names import named, names_among, names_of, version_named

SHOP = "registry.example.com:5000/team/shop"
LATEST, A, B = f"{SHOP}:latest", f"@sha256:{'a' * 64}", f"@sha256:{'b' * 64}"
FIRST = "latest (as of 1970-01-01)"


def release(version, origin=Origin.FOLLOW, definition="", ready_at=1, at=1, **more):
    revision = Revision(version=version, definition=definition)
    return Release(number=1, revision=revision, origin=origin, phase=Phase.PASSED, at=at, ready_at=ready_at, **more)


def history(*oldest_first):
    return History(service="shop", releases=oldest_first[::-1])


@pytest.mark.parametrize(
    ("version", "label", "name"),
    [
        (LATEST + A, "3.5.0", "3.5.0"),
        (LATEST + A, "", FIRST),
        (LATEST + A, "latest", FIRST),
        (LATEST + A, "a whole sentence", FIRST),
        (f"{SHOP}:3.5{A}", "v3.5.2", "v3.5.2"),
        (f"{SHOP}:3.5.0-alpine{A}", "9.1", "3.5.0-alpine"),
        (f"{SHOP}:16", "", "shop:16"),
        (SHOP + A, "", "shop@aaaaaaaaaaaa"),
    ],
)
def test_a_name_is_the_label_or_the_tag(version, label, name):
    assert names_of(history(release(version)), {version: label}) == {version: name, abbreviated(version): name}


def test_a_rebuild_is_told_from_the_first_image_of_its_version():
    names = names_of(history(release(LATEST + A)), {LATEST + A: "3.5.0", LATEST + B: "3.5.0"})
    assert (names[LATEST + A], names[LATEST + B]) == ("3.5.0", "3.5.0 (another build)")


@pytest.mark.parametrize(
    ("later_s", "name"),
    [
        (86_400, "latest (as of 1970-01-02)"),
        (600, "latest (as of 1970-01-01 00:10 UTC)"),
        (1, "shop:latest@bbbbbbbbbbbb"),
    ],
)
def test_builds_of_one_tag_are_told_apart_by_their_first_release(later_s, name):
    earlier = release(f"{LATEST}@sha256:{'c' * 64}"), release(LATEST + A)
    names = names_of(history(*earlier, release(LATEST + B, at=later_s * 10**6)), {})
    assert names[LATEST + B] == name
    assert version_named(name, names) == LATEST + B


def test_builds_that_another_tool_has_released_are_told_apart_too():
    builds = [release(LATEST, Origin.EXTERNAL, f"sha256:{day}{'c' * 11}", at=day * 86_400 * 10**6) for day in (0, 1)]
    names = names_of(history(*builds), {})
    assert [names[each.name] for each in builds] == [FIRST, "latest (as of 1970-01-02)"]


def test_an_unlabelled_image_is_not_named_by_a_tag_that_has_moved_to_a_failed_one():
    releases = history(release(LATEST, Origin.FOUND, "a"), release(LATEST + B, ready_at=None))
    names = names_of(releases, {LATEST + B: "v1.5.1"})
    assert named(f"back up on {LATEST}, after {LATEST}{B} failed", names) == f"back up on {FIRST}, after v1.5.1 failed"


def test_a_tag_is_named_for_its_image_only_while_it_has_had_no_other():
    found, labels = release(LATEST, Origin.FOUND, "a"), {LATEST: "3.4.0"}
    assert names_of(history(found), labels)[LATEST] == "3.4.0"
    assert names_of(history(release(LATEST, Origin.FOUND, pinned=LATEST + A)), {})[LATEST] == FIRST
    assert names_of(history(found), labels, requested=[LATEST])[LATEST] == "shop:latest"
    assert names_of(history(found, release(LATEST, Origin.EXTERNAL, "b")), labels)[LATEST] == "shop:latest"


def test_a_mistyped_repository_and_the_version_of_a_process_stay_whole():
    releases = history(release(f"{SHOP}:1.0"), release(f"{SHOP}p:1.1", ready_at=None), release("1.2"))
    assert names_of(releases, {}) == {f"{SHOP}:1.0": "1.0"}


def test_commands_and_longer_references_keep_their_versions():
    text = f"{LATEST} failed ({LATEST}), not {LATEST}-slim: fleetwarden rollback shop {LATEST}; or {LATEST}."
    expected = f"3.4.0 failed (3.4.0), not {LATEST}-slim: fleetwarden rollback shop {LATEST}; or 3.4.0."
    assert named(text, {LATEST: "3.4.0"}) == expected


@pytest.mark.parametrize(("subject", "tag"), [("", LATEST), ("web", "1.0")])
def test_a_text_about_several_services_has_only_the_names_that_are_certain(subject, tag):
    names = {"web": {LATEST: "1.0"}, "queue": {LATEST: "0.9", LATEST + A: "2.0"}, "cron": {LATEST: "1.0"}}
    assert named(f"{LATEST} → {LATEST}{A}", names_among(subject, names, names)) == f"{tag} → 2.0"


def test_a_name_does_not_repeat_the_service_before_it():
    text = f"shop {SHOP}:16 failed, as did workshop {SHOP}:16: fleetwarden rollback shop {SHOP}:16"
    expected = f"shop 16 failed, as did workshop shop:16: fleetwarden rollback shop {SHOP}:16"
    assert named(text, {f"{SHOP}:16": "shop:16"}) == expected


def test_a_name_leads_to_a_tag_that_may_have_moved_only_in_a_rollback():
    names = {LATEST: "3.4.0", abbreviated(LATEST + A): "3.5.0", LATEST + A: "3.5.0", f"{SHOP}:3.6": "3.6"}
    assert [version_named(each, names) for each in ("3.4.0", "3.5.0", "3.6")] == ["3.4.0", LATEST + A, f"{SHOP}:3.6"]
    assert version_named("3.4.0", names, [LATEST]) == LATEST


def test_a_name_outlasts_the_recreation_of_a_container_from_the_same_image():
    before, after = f"sha256:{'c' * 12}+1", f"sha256:{'c' * 12}+2"
    edited = history(release(LATEST, Origin.FOUND, before), release(LATEST, Origin.EXTERNAL, after))
    assert names_of(edited, {LATEST: "3.4.0"})[LATEST] == "3.4.0"
    pinned = history(release(f"{SHOP}:1.1{A}", definition=before), release(f"{SHOP}:1.1", Origin.EXTERNAL, after))
    assert set(names_of(pinned, {}).values()) == {"1.1"}
