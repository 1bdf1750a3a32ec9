"""An image is named by its own version, never by that of its runtime or tools."""

import pytest

from fleetwarden.domain.image_versions import best_label, is_lower, notes_of_source, own_labels, without_build

TOOLS = {"GOSU_VERSION": "1.17", "NODE_VERSION": "22.1.0", "YARN_VERSION": "1.22.22"}


@pytest.mark.parametrize(
    ("image", "own", "version"),
    [
        ("postgres:latest", {"PG_MAJOR": "16", "PG_VERSION": "16.14-1.pgdg13+1"}, "16.14"),
        ("postgres:18beta1", {"PG_VERSION": "18~beta1-1.pgdg120+1"}, "18-beta1"),
        ("mariadb", {"MARIADB_VERSION": "1:11.4.2+maria~ubu2404"}, "11.4.2"),
        ("nodered/node-red", {"NODE_RED_VERSION": "v4.1.0"}, "v4.1.0"),
        ("ghost:5", {"GHOST_CLI_VERSION": "1.26.0", "GHOST_VERSION": "5.96.0"}, "5.96.0"),
        ("example.com/team/shop", {"APP_VERSION": "3.1"}, "3.1"),
        ("sonarqube", {"SONAR_VERSION": "25.1.0.1000"}, "25.1.0.1000"),
        ("redis:8", {"REDIS_DOWNLOAD_URL": "https://example.com/tags/8.2.2.tar.gz"}, "8.2.2"),
        ("shop", {"REDIS_DOWNLOAD_URL": "https://example.com/tags/8.2.2.tar.gz"}, ""),
        ("node:22", {}, "22.1.0"),
        ("example.com/node-shop", {}, ""),
        ("example.com/backups", {"PG_VERSION": "16.14"}, ""),
        ("shop", {"SHOP_VERSION": "not a version"}, ""),
    ],
)
def test_only_the_applications_own_variable_counts(image, own, version):
    assert own_labels({}, TOOLS | own, image).variable == version


@pytest.mark.parametrize(
    ("label", "variable", "best"),
    [
        ("1.2", "3.4", "3.4"),
        ("26.04", "9.0.4", "9.0.4"),
        ("4.0.15-ls290", "4.0.15", "4.0.15-ls290"),
        ("4.0.15", "4.0.1", "4.0.1"),
        ("24.04", "", "2024-10-04"),
        ("24.04.1", "", "24.04.1"),
        ("main", "", "2024-10-04"),
    ],
)
def test_the_variable_comes_before_the_label_and_the_build_date(label, variable, best):
    assert best_label(label, variable, 86_400_000_000 * 20_000) == best


@pytest.mark.parametrize(("image", "is_own"), [("caddy:2", True), ("team/caddy-dns", True), ("team/wiki", False)])
def test_the_labels_of_a_base_image_do_not_count(image, is_own):
    labels = {"org.opencontainers.image.version": "v2.10.2", "org.opencontainers.image.source": "https://example.org"}
    own = own_labels(labels, {"CADDY_VERSION": "v2.10.2"}, image)
    assert (own.best(), own.source) == (("v2.10.2", "https://example.org") if is_own else ("", ""))


@pytest.mark.parametrize(
    ("version", "other", "lower"),
    [
        ("6.0.0", "7.0.0", True),
        ("v1.9", "1.10.2", True),
        ("1.2", "1.2.5", False),
        ("2026-01-01", "2.0", False),
        ("RELEASE.2025-04-22T22-12-26Z", "RELEASE.2025-07-23T15-54-02Z", True),
    ],
)
def test_versions_are_compared_by_their_numbers(version, other, lower):
    assert (is_lower(version, other), is_lower(other, version)) == (lower, False)


def test_build_counters_are_no_part_of_a_version():
    assert [without_build(each) for each in ("4.6.7-r1-ls352", "2.0-rc1", "1.0-pg16")] == [
        "4.6.7",
        "2.0-rc1",
        "1.0-pg16",
    ]


@pytest.mark.parametrize(
    ("source", "link"),
    [
        ("https://github.com/go-gitea/gitea.git", "https://github.com/go-gitea/gitea/releases"),
        ("https://git.example.com/team/shop", "https://git.example.com/team/shop"),
        ("https://user:secret@git.example.com/shop", ""),
        ("git@example.com:team/shop.git", ""),
        ("javascript:alert(1)", ""),
    ],
)
def test_only_a_plain_web_address_is_a_link_to_notes(source, link):
    assert notes_of_source(source) == link
