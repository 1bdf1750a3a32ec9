"""An image is named by its own version, never by that of its runtime or tools."""

import pytest

from fleetwarden.domain.image_versions import best_label, notes_of_source, version_variable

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
        ("node:22", {}, "22.1.0"),
        ("example.com/node-shop", {}, ""),
        ("example.com/backups", {"PG_VERSION": "16.14"}, ""),
        ("shop", {"SHOP_VERSION": "not a version"}, ""),
    ],
)
def test_only_the_applications_own_variable_counts(image, own, version):
    assert version_variable(TOOLS | own, image) == version


def test_the_label_comes_before_the_variable_and_the_build_date():
    day = 86_400_000_000 * 20_000
    assert best_label("1.2", "3.4", day) == "1.2"
    assert best_label("main", "3.4", day) == "3.4"
    assert best_label("", "", day) == "2024-10-04"
    assert best_label("main", "") == "main"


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
