"""Image references, and the version tags that each track follows."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.images import abbreviated, parse_reference, unpinned
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.model import Image
from fleetwarden.domain.updates.tags import highest_releases, is_above, is_version, left_out, newest_tag, next_tag

DIGEST = "sha256:" + "ab" * 32
WORDS = """
latest 1 2 3 20240101 1.2 1.3 1.10 2.0 1.2.3 1.2.4 1.2.10 1.3.0 1.10.1 2.0.0 2.1.0-rc1 1.2.11-beta.2 1.2.12rc1 v9.0.0
v1.2.5 1.2.5-alpine 1.4.0-alpine 1.5.0-alpine3.20 1.6.0-rc1-alpine 1.2.3-ls9 1.2.3-ls10 2.14.2-pg15 2.15.0-pg16
2.14.3-pg15 8.0.1-debian-12-r5 8.0.2-debian-12-r0 8.0.3-debian-13-r0 sha-9f8e7d6 9123456abc
17.2-35-bookworm 17.4-2-bookworm 4.6.7-r0-ls350 4.6.7-r1-ls352 v1.30.4-k3s2 1.41.0.89-f2c27da23-ls238
"""
TAGS = WORDS.split()


@pytest.mark.parametrize(
    ("current", "track", "newest"),
    [
        ("1.2.3", "patch", "1.2.10"),
        ("1.2.3", "minor", "1.10.1"),
        ("1.2.3", "major", "2.0.0"),
        ("1.2", "patch", "1.2"),
        ("1.2", "minor", "1.10"),
        ("1", "major", "3"),
        ("v1.2.3", "minor", "v1.2.5"),
        ("1.2.3-alpine", "minor", "1.4.0-alpine"),
        ("1.2.3-ls8", "patch", "1.2.3-ls10"),
        ("2.14.2-pg15", "major", "2.14.3-pg15"),
        ("8.0.1-debian-12-r5", "patch", "8.0.2-debian-12-r0"),
        ("2.0.0-rc3", "minor", "2.0.0"),
        ("17.2-30-bookworm", "minor", "17.4-2-bookworm"),
        ("4.6.5-r0-ls334", "patch", "4.6.7-r1-ls352"),
        ("v1.30.2-k3s1", "patch", "v1.30.4-k3s2"),
        ("1.40.2.83-c67dce28e-ls217", "minor", "1.41.0.89-f2c27da23-ls238"),
        ("3.0.0", "major", "3.0.0"),
    ],
)
def test_the_newest_tag_of_a_track(current, track, newest):
    assert newest_tag(current, TAGS, Track(track)) == newest


@pytest.mark.parametrize("tag", ["latest", "stable-alpine", "sha-9f8e7d6", "9123456abc", "main-1a2b3c4"])
def test_a_name_or_a_commit_is_not_a_version(tag):
    assert not is_version(tag)


def test_a_higher_version_that_is_left_out_is_named():
    assert left_out("2024.12.5", ["2024.12.5", "2025.1.4"], ()) == ("2025.1.4 is outside its track", "2025")
    assert "no other tag has the form" in left_out("RELEASE.2024-06-13T22Z", ["RELEASE.2025-04-22T22Z"], ())[0]
    assert left_out("1.0.0", ["1.0.0", "latest", "1"], ()) == ("", "")


@pytest.mark.parametrize(
    ("current", "tags", "track", "following"),
    [
        ("29.0.1", "29.0.9 30.0.2 30.0.7 31.0.1", "major", "30.0.7"),
        ("29.0.1", "30.0.0-rc1 30.1-alpine 32.0.1 33.0.0", "major", "32.0.1"),
        ("4711", "4712 4790", "major", "4790"),
        ("2026-08-05", "2026-09-01 2027-01-02 2027-02-01-beta 2028.1.1 20280101", "minor", "2027-01-02"),
        ("20260805", "20260901 20290101 3", "patch", "20290101"),
        ("RELEASE.2024-06-13T22-53-53Z", "RELEASE.2025-04-22T22-12-26Z", "minor", "RELEASE.2025-04-22T22-12-26Z"),
        ("jammy-20260805", "jammy-20260901 noble-20261001", "minor", "jammy-20260901"),
    ],
)
def test_a_track_takes_one_major_version_at_a_time_and_any_later_date(current, tags, track, following):
    assert next_tag(current, tags.split(), Track(track)) == following


NUMBERS = st.tuples(*[st.integers(0, 12)] * 3)


@given(NUMBERS, st.lists(NUMBERS), st.lists(st.text("01.-_avr", max_size=8)), st.sampled_from(list(Track)[1:]))
def test_a_track_never_goes_back(current, others, noise, track):
    tags = [*noise, *(".".join(map(str, each)) for each in others)]
    assert tuple(map(int, newest_tag(".".join(map(str, current)), tags, track).split("."))) >= current


@pytest.mark.parametrize(
    ("text", "repository", "tag"),
    [
        ("nginx", "docker.io/library/nginx", "latest"),
        ("index.docker.io/library/nginx:1", "docker.io/library/nginx", "1"),
        ("team/app:v2", "docker.io/team/app", "v2"),
        ("localhost/app", "localhost/app", "latest"),
        ("registry:5000/a/b/c:1", "registry:5000/a/b/c", "1"),
        (f"[::1]:5000/app:1@{DIGEST}", "[::1]:5000/app", "1"),
        (f"app@{DIGEST}", "docker.io/library/app", ""),
    ],
)
def test_references(text, repository, tag):
    reference = parse_reference(text)
    assert (reference.repository, reference.tag) == (repository, tag)


@pytest.mark.parametrize(
    "text", ["", DIGEST, "App", "a b", "a:1@sha256:12", "a/../b", "a:" + "1" * 200, "a" * 400 + "!"]
)
def test_invalid_references(text):
    assert parse_reference(text) is None


def test_digests_are_cut_only_beside_a_tag_or_for_display():
    assert [unpinned(f"app:1@{DIGEST}"), unpinned(f"app@{DIGEST}")] == ["app:1", f"app@{DIGEST}"]
    assert abbreviated(f"to app:1@{DIGEST}.") == "to app:1@abababababab."


@pytest.mark.parametrize(
    ("platform", "manifest"),
    [("linux/arm64", "64"), ("linux/arm/v7", "v6"), ("linux/arm/v5", ""), ("linux/amd64", ""), ("windows/arm64", "")],
)
def test_a_platform_runs_its_own_variant_or_an_older_one(platform, manifest):
    assert (
        Image(digest=DIGEST, platforms={"linux/arm64/v8": "64", "linux/arm/v6": "v6"}).manifest_for(platform)
        == manifest
    )


@pytest.mark.parametrize(
    ("current", "others", "successor"),
    [
        ("1.29.1-bookworm", "1.29.0-bookworm 1.31.4 1.31.4-trixie", "1.31.4"),
        ("2.4.65-alpine3.22", "2.4.64-alpine3.22 2.4.66-alpine3.23", "2.4.66-alpine3.23"),
        ("1.2.3-alpine", "1.2.2-alpine 1.2.3 1.3.0-rc1 20.04.1", ""),
        ("1.2.3", "1.2.2 1.2.4-testing", ""),
    ],
)
def test_a_variant_that_has_ended_is_named(current, others, successor):
    note = successor and f"the variant of {current} seems to have ended: {successor} is out without it"
    assert left_out(current, [current, *others.split()], ())[0] == note


@pytest.mark.parametrize(
    ("current", "latest", "within", "above"),
    [
        ("1.0.0-alpine", "1.1.0-debian", "1.1.0-alpine", "1.2.0-alpine"),
        ("alpine-1.0.0", "1.1.0", "alpine-1.1.0", "alpine-1.2.0"),
        ("16.3-alpine", "17.0.1", "16.4-alpine", "17.0-alpine"),
        ("1.0.0-ls1", "1.1.0-ls2", "1.1.0-ls2", "1.1.0-ls3"),
    ],
)
def test_latest_may_name_a_tag_of_another_form(current, latest, within, above):
    assert latest in highest_releases(current, [current, latest, within, above], 5)
    assert (is_above(within, latest), is_above(above, latest)) == (False, True)


@pytest.mark.parametrize("tags", ["16.3-bullseye 17.1-bullseye 16.9 17.5", "bullseye-1.0.0 bullseye-0.9.0 1.4.0"])
def test_an_ended_variant_is_noticed_in_an_older_line_and_as_a_prefix(tags):
    assert "seems to have ended" in left_out(tags.split()[0], tags.split(), ())[0]


def test_a_release_candidate_is_recognised_after_its_variant():
    tags = ["12.3.2-ubi", "13.0.1-ubi-rc", "13.0.2-ubi-rc"]
    assert list(highest_releases("12.3.2-ubi", tags, 5)) == ["12.3.2-ubi"]
    assert left_out("12.3.2-ubi", tags, ()) == ("", "")
    assert newest_tag("13.0.1-ubi-rc", [*tags, "13.0.2-ubi"], Track.PATCH) == "13.0.2-ubi"


def test_another_edition_does_not_end_a_variant_that_has_a_higher_version():
    tags = ["1.12-alpine", "2.9-alpine", "3.11-enterprise"]
    assert left_out("1.12-alpine", tags, ()) == ("2.9-alpine is outside its track", "2")


@pytest.mark.parametrize(
    ("current", "newer"),
    [
        ("10.1.7ubu2404-ls80", "10.2.1ubu2604-ls43"),
        ("2025.5.12-5d99abc", "2025.5.18-1234567"),
        ("2025.5.18-1234567", "2025.11.22-c0d69abcd"),
    ],
)
def test_a_new_base_system_or_a_hash_without_letters_is_the_same_variant(current, newer):
    assert newest_tag(current, [newer], Track.MINOR) == newer


def test_a_dated_tag_is_no_variant_that_could_end():
    assert left_out("2025-09-07", ["2025-09-01", "2025-09-08-cpu"], ()) == ("", "")
