"""A route that no service can match is reported, offline and by a running plane."""

from contextlib import closing

import pytest

from fleetwarden.app.config.check import check_notify
from fleetwarden.testing import a_service
from tests.acceptance.http.world import ApiSite

FLEET = (
    "version: 1\ngroups: {web: {}, later: {}}\nservices: [{name: pay, group: web, process: {command: [sleep, '9']}}]\n"
)


def route_for(folder, group):
    target = "targets: {oncall: {url: 'http://127.0.0.1:9/pager'}}"
    (folder / "notify.yml").write_text(f"version: 1\n{target}\nroutes:\n  - {{group: '{group}', to: [oncall]}}\n")


@pytest.mark.parametrize(
    ("group", "warning"),
    [
        ("wbe", "'wbe' matches no group of this fleet (did you mean 'web'?)"),
        ("db-*", "'db-*' matches no group of this fleet"),
        ("web", ""),
        ("w*", ""),
        ("later", ""),
    ],
)
def test_a_route_for_an_unknown_group_is_a_warning(tmp_path, group, warning):
    route_for(tmp_path, group)
    assert check_notify(tmp_path)["warnings"] == []  # without a registry, nothing is known
    (tmp_path / "fleet.yml").write_text(FLEET)
    expected = [f"notify.yml:4  the route to oncall notifies nobody: {warning}"] if warning else []
    assert check_notify(tmp_path)["warnings"] == expected


def test_a_running_plane_warns_too(tmp_path):
    route_for(tmp_path, "wbe")
    with closing(ApiSite(tmp_path, a_service("pay", group="web"))) as world:
        assert "(did you mean 'web'?)" in str(world.client().get("/status").json()["warnings"])
