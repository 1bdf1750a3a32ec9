"""Label selectors in fleet.yml."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.domain.registry.selectors import Selected, with_selected

FOUND = [{"name": name, "replicas": 1, "docker": {"container": name}} for name in ("app", "db")]


def fleet_with(rest="", selector="[{from: docker, selector: a=b}]", known=()):
    fleet = read_fleet(parse(f"version: 1\ndiscover: {selector}\n{rest}", "fleet.yml"), None, "/", "", parsers=BUILT_IN)
    results = [
        [Selected(name=selector.template.name + entry["name"], entry=entry) for entry in FOUND]
        for selector in fleet.selectors
    ]
    return with_selected(fleet, results, BUILT_IN, known, parse)


def test_selected_services_inherit_from_their_selector_and_need_no_services_list():
    fleet = fleet_with("groups: {g: {mode: dry_run}}", "[{from: docker, selector: a, group: g, owner: o, prefix: h-}]")
    app = fleet.services["h-app"]
    assert (app.mode, app.group, app.owner, app.source, app.count_as_found) == (
        "dry_run",
        "g",
        "o",
        "fleet.yml:2",
        True,
    )
    assert not fleet.problems + fleet.warnings


@pytest.mark.parametrize(("name", "host"), [("db", ""), ("store", ""), ("store", ", host: h1")])
def test_a_declared_service_wins(name, host):
    fleet = fleet_with(f"services: [{{name: {name}, mode: observe, docker: {{container: db{host}}}}}]")
    assert {name: service.mode for name, service in fleet.services.items()} == {name: "observe", "app": "live"}
    assert not fleet.warnings


def test_a_name_collision_is_reported():
    fleet = fleet_with("services: [{name: db}]")
    assert (fleet.services["db"].spec, "set a prefix" in fleet.warnings[0].reason) == (None, True)


def test_a_typo_in_a_declaration_does_not_hand_its_workload_to_a_selector():
    fleet = fleet_with("services: [{name: store, mode: obsrve, docker: {container: db}}]", known={"app"})
    assert list(fleet.services) == ["app"]


@pytest.mark.parametrize(
    ("selector", "message"),
    [
        ("docker", "expected a list"),
        ("[docker]", "expected a list"),
        ("[{from: docker}]", "expected a list"),
        ("[{from: dokcer, selector: a}]", "docker"),
        ("[{from: docker, selector: {a: b}}]", "selector"),
        ("[{from: docker, selector: a, group: g}]", "group 'g'"),
        ("[{from: docker, selector: a, replicas: 2}]", "unknown key"),
    ],
)
def test_an_invalid_selector_is_rejected_alone(selector, message):
    fleet = fleet_with("services: [{name: web}]", selector)
    [problem] = fleet.problems
    assert (list(fleet.services), problem.line, message in problem.reason) == (["web"], 2, True)


def test_an_entry_that_adds_settings_to_a_selected_workload_causes_no_warning():
    block = {"cluster": "c", "context": "c", "namespace": "n", "workload_kind": "StatefulSet", "name": "db"}
    entry = {"name": "db", "replicas": 3, "kubernetes": block | {"quorum": 2}}
    text = f"version: 1\ndiscover: [{{from: kubernetes, selector: a}}]\nservices: [{entry}]"
    declared = read_fleet(parse(text, "fleet.yml"), None, "/", "", parsers=BUILT_IN)
    fleet = with_selected(
        declared, [[Selected(name="db", entry={"name": "db", "kubernetes": block})]], BUILT_IN, (), parse
    )
    assert (fleet.services["db"].spec.quorum, fleet.warnings) == (2, ())


def test_a_declaration_for_one_host_leaves_the_namesake_of_another_selected():
    entry = "{name: x, docker: {container: app, host: h1}}"
    text = f"version: 1\ndiscover: [{{from: docker, selector: a}}]\nservices: [{entry}]"
    declared = read_fleet(parse(text, "fleet.yml"), None, "/", "", parsers=BUILT_IN)
    found = [Selected(name=f"app.{host}", entry=FOUND[0], host=host) for host in ("h1", "h2")]
    assert list(with_selected(declared, [found], BUILT_IN, (), parse).services) == ["x", "app.h2"]
