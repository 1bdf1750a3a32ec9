"""Settings in the labels of discovered workloads, and `follow` in fleet.yml."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.controllers.maintenance.configuration import _registry_problem
from fleetwarden.domain.registry.labels import settings_among
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.domain.registry.selectors import Selected, with_selected
from fleetwarden.domain.specs.follow import FollowBlock
from fleetwarden.wording.speaker import Speaker

COMPOSE = {"docker": {"compose": {"project": "shop", "service": "web"}}}
STATEFUL = {
    "kubernetes": {"cluster": "c", "context": "c", "namespace": "n", "workload_kind": "StatefulSet", "name": "web"}
}


def read(text):
    return read_fleet(parse(f"version: 1\n{text}", "fleet.yml"), None, "/", "", parsers=BUILT_IN)


def labelled(labels, block=COMPOSE, selector="", rest=""):
    fleet = read(f"discover: [{{from: docker, selector: a{selector}}}]\n{rest}")
    found = Selected(name="web", entry={"name": "web", **block, "labels": labels})
    fleet = with_selected(fleet, [[found]], BUILT_IN, (), parse)
    return fleet, " ".join(each.reason for each in fleet.warnings)


def test_every_setting_in_either_spelling():
    fleet, warnings = labelled(
        {
            "follow": "{track: minor, min_age_s: 1d}",
            "health.http": "http://{address}:8080/health",
            "health.failures": "3",
            "scaling": "{max: 4, signal: cpu, target: 50}",
            "watch.window_s": "2m",
            "rollout.order": "start-first",
        }
    )
    web = fleet.services["web"]
    assert (web.follow, warnings) == (FollowBlock(track="minor", min_age_s=86_400), "")
    assert (web.spec.health.failures, web.watch.window_s, web.rollout.order) == (3, 120, "start-first")
    assert fleet.catalogue.units["web"].max_replicas == 4
    assert labelled({"quorum": "2"}, STATEFUL)[0].services["web"].spec.quorum == 2


@pytest.mark.parametrize(
    ("label", "value", "reason"),
    [
        *((name, "x", "can set only") for name in ("policy", "group", "owner", "mode", "version", "trust_clone")),
        ("folow", "minor", "did you mean"),
        ("health", "{command: [true]}", "cannot set a command"),
        ("health.command", "true", "cannot set a command"),
        ("health.http", "http://localhost/", "no other host"),
        ("health.http", "http://{address}@localhost/", "no other host"),
        ("health.http", "http://{address}.localhost/", "no other host"),
        ("health.http", "http://{address}:1@localhost/", "no other host"),
        ("watch", "{window_s: 1", "invalid YAML"),
        ("watch", "{window_s: 5, window_s: 6}", "twice"),
        ("watch", "&a [*a]", "aliases"),
        ("watch.http", "http://localhost/", "cannot set watch.http"),
        ("watch", "{http: 'http://localhost/'}", "cannot set watch.http"),
        ("watch", "5m", "expected a block"),
        ("watch.window_s", "5M", "expected a number"),
        ("scaling.max", "3", "is missing"),
        ("quorum", "2", "unknown key"),
    ],
)
def test_an_invalid_label_keeps_the_service_and_stops_its_updates(label, value, reason):
    fleet, warnings = labelled({label: value, "follow": "digest", "rollout.order": "start-first"})
    web = fleet.services["web"]
    assert (web.follow, web.mode, web.group, web.spec.health.kind) == (None, "live", "", "alive")
    assert (web.rollout.order, reason in warnings, "no updates" in warnings) == ("start-first", True, True), warnings


@pytest.mark.parametrize(
    ("typed", "plain"),
    [
        ({"follow": "True"}, {"follow": "digest"}),
        ({"follow": '"Minor"'}, {"follow": "minor"}),
        ({"follow": "no", "follow.min_age_s": "3d"}, {"follow": "off"}),
        ({"follow": "digest", "follow.min_age_s": "3d"}, {"follow": "{track: digest, min_age_s: 259200}"}),
        ({"follow": "yes", "follow.notify_only": "yes"}, {"follow": "{track: digest, notify_only: true}"}),
        (
            {"follow": "minor", "follow.exclude": "*-rc*, 1.10"},
            {"follow": "{track: minor, exclude: ['*-rc*', '1.10']}"},
        ),
        ({"follow": "minor", "follow.include": '"[12]"'}, {"follow": "{track: minor, include: ['[12]']}"}),
        ({"rollout.snapshot": "/data"}, {"rollout.snapshot": "[/data]"}),
        ({"rollout.snapshot": '"[/data]"'}, {"rollout.snapshot": "[/data]"}),
        (
            {"rollout.snapshot": "/data,/config", "rollout.snapshot.keep": '"2"'},
            {"rollout.snapshot": "{paths: [/data, /config], keep: 2}"},
        ),
        ({"rollout.steps": "1, 50%"}, {"rollout.steps": "[1, 50%]"}),
        ({"rollout": "{reversible: no}"}, {"rollout.reversible": "false"}),
        ({"watch.window_s": "10 minutes"}, {"watch.window_s": "600"}),
    ],
)
def test_a_spelling_with_one_meaning_is_accepted(typed, plain):
    (fleet, warnings), (expected, _) = (labelled(each, selector=", hooks: true") for each in (typed, plain))
    assert (fleet.services["web"], warnings) == (expected.services["web"], "")


@pytest.mark.parametrize(
    ("key", "value", "reason"), [("track", "minor", "set twice"), ("notify_only", "maybe", "expected true or false")]
)
def test_an_invalid_key_beside_the_short_form_is_reported(key, value, reason):
    fleet, warnings = labelled({"follow": "digest", f"follow.{key}": value})
    assert (fleet.services["web"].follow, reason in warnings) == (None, True)


def test_follow_true_takes_the_track_of_the_selector():
    fleet, warnings = labelled({"follow": "true"}, selector=", follow: minor")
    assert (fleet.services["web"].follow.track, warnings) == ("minor", "")


def test_a_label_that_the_substrate_rejects_keeps_the_service():
    fleet, warnings = labelled({"scaling": "{max: 4, signal: cpu, target: 50}"}, {"docker": {"container": "web"}})
    assert (fleet.services["web"].scaling, "one replica" in warnings) == (None, True)


def test_the_file_wins_and_says_so():
    fleet, warnings = labelled({"follow": "major"}, selector=", follow: digest, trust_clone: true")
    web = fleet.services["web"]
    assert (web.follow.track, web.spec.trust_clone, "the selector sets it" in warnings) == ("digest", True, True)
    declared = "services: [{name: shop, docker: {compose: {project: shop, service: web}}}]"
    fleet, warnings = labelled({"follow": "major"}, rest=declared)
    assert [(each.name, each.follow) for each in fleet.services.values()] == [("shop", None)]
    assert "fleet.yml:3 declares it" in warnings


def test_follow_is_the_selectors_unless_the_workload_has_it_too():
    fleets = (labelled(labels, selector=", follow: digest")[0] for labels in ({}, {"follow": "digest"}))
    assert [fleet.services["web"].follow.of_selector for fleet in fleets] == [True, False]


def test_only_our_prefix_is_read():
    labels = {"fleetwarden/follow": "a", "fleetwarden.job": "true", "fleetwarden": "true", "other.follow": "b"}
    assert settings_among(labels, frozenset({"fleetwarden.job"})) == {"follow": "a"}


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ("follow: minor, process: {command: [x]}", "is for containers"),
        ("follow: minor, version: 'a:1', docker: {container: a}", "cannot be combined"),
        ("follow: true, docker: {container: a}", "digest"),
        ("follow: {interval_s: 5}, docker: {container: a}", "track is missing"),
        ("follow: {track: patch, interval_s: 0}, docker: {container: a}", "interval_s"),
    ],
)
def test_an_invalid_follow_block(entry, reason):
    [problem] = read(f"services: [{{name: a, {entry}}}]").problems
    assert reason in problem.reason


@pytest.mark.parametrize(("value", "read"), [("false", False), ("true", None), ("Yes", None)])
def test_a_label_can_only_make_releases_irreversible(value, read):
    fleet, warnings = labelled({"rollout.reversible": value})
    assert (fleet.services["web"].rollout.reversible, "cannot set reversible" in warnings) == (read, read is None)


@pytest.mark.parametrize(
    ("selector", "key", "value", "problem"),
    [
        ("", "jobs", "run", "give its Docker selector hooks: true"),
        ("", "snapshot", "[/data]", "give its Docker selector hooks: true"),
        (", hooks: true", "snapshot", "{paths: [/data], image: localhost/tools}", "cannot set snapshot.image"),
        (", hooks: true", "snapshot", "[/data]", ""),
        (", hooks: true", "jobs", "run", ""),
    ],
)
def test_a_label_sets_jobs_or_a_snapshot_only_where_hooks_are_allowed(selector, key, value, problem):
    fleet, warnings = labelled({"follow": "digest", f"rollout.{key}": value}, selector=selector)
    web = fleet.services["web"]
    assert problem in warnings
    assert (bool(web.rollout.runs_jobs or web.rollout.declared_paths), web.follow is None) == (
        not problem,
        bool(problem),
    )


@pytest.mark.parametrize(
    ("selector", "before", "problem"),
    [
        ("", "{command: [dump]}", "give its Docker selector hooks: true"),
        ("", "{command: [dump], service: db}", "give its Docker selector hooks: true"),
        (", hooks: true", "{command: [dump]}", ""),
    ],
)
def test_a_label_sets_a_backup_only_where_hooks_are_allowed_and_else_stops_updates(selector, before, problem):
    fleet, warnings = labelled({"follow": "digest", "rollout.before": before}, selector=selector)
    web = fleet.services["web"]
    assert problem in warnings
    assert (web.rollout.before is None, web.follow is None) == (bool(problem), bool(problem))


def test_a_label_names_a_backup_in_another_service_only_within_a_compose_project():
    labels = {"follow": "digest", "rollout.before": "{command: [dump], service: db}"}
    assert labelled(labels, selector=", hooks: true")[0].services["web"].rollout.before.service == "db"
    fleet, warnings = labelled(labels, {"docker": {"container": "web"}}, ", hooks: true")
    assert (fleet.services["web"].follow, "a service of the same Compose project" in warnings) == (None, True)


@pytest.mark.parametrize(
    ("selector", "labels", "result", "overruled"),
    [
        ("digest", {"follow": "off"}, None, ""),
        ("digest", {"follow": "false"}, None, ""),
        ("off", {"follow": "digest"}, None, "track"),
        ("digest", {"follow": "{track: digest, min_age_s: 7d}"}, {"min_age_s": 604_800}, ""),
        ("digest", {"follow.notify_only": "true"}, {"notify_only": True}, ""),
        ("{track: minor, at_most: latest}", {"follow": "digest"}, {"track": "digest", "at_most": ""}, ""),
        ("{track: major, exclude: a}", {"follow": "{track: patch, exclude: b}"}, {"exclude": ("a", "b")}, ""),
        ("{track: patch, min_age_s: 60}", {"follow.min_age_s": "5"}, {"min_age_s": 60}, "min_age_s"),
        ("{track: patch, notify_only: true}", {"follow.notify_only": "false"}, {"notify_only": True}, "notify_only"),
        ("patch", {"follow": "{track: patch, interval_s: 5}"}, {"interval_s": 3_600}, "interval_s"),
    ],
)
def test_a_label_counts_against_its_selector_where_it_is_more_cautious(selector, labels, result, overruled):
    fleet, warnings = labelled(labels, selector=f", follow: {selector}")
    follow = fleet.services["web"].follow
    assert (follow and {key: getattr(follow, key) for key in result}) == result
    assert warnings == (overruled and f"discover: web: label follow.{overruled} is ignored, since the selector sets it")


@pytest.mark.parametrize(("label", "window_s"), [("1h", 3_600), ("10", 600)])
def test_a_label_can_only_lengthen_the_selectors_watch(label, window_s):
    fleet, _ = labelled({"watch.window_s": label}, selector=", watch: {window_s: 10m}")
    assert fleet.services["web"].watch.window_s == window_s


@pytest.mark.parametrize(("later", "lost"), [(", follow: digest, mode: observe", "follow, mode"), ("", "")])
def test_a_later_selector_that_would_make_a_difference_is_named(later, lost):
    fleet = read(f"discover:\n- {{from: docker, selector: a}}\n- {{from: docker, selector: b{later}}}")
    found = [Selected(name="web", entry={"name": "web", **COMPOSE})]
    warnings = "".join(map(str, with_selected(fleet, [found, found], BUILT_IN, (), parse).warnings))
    assert (f"web: the selector in line 3 applies first, and this one's {lost} does not" in warnings) == bool(warnings)
    assert bool(warnings) == bool(lost)


@pytest.mark.parametrize("entry", ["docker, opt_in: heal", "docker, opt_in: [repair]", "kubernetes, opt_in: []"])
def test_an_invalid_opt_in(entry):
    assert "opt_in" in read(f"discover: [{{from: {entry}}}]").problems[0].reason


@pytest.mark.parametrize(
    ("label", "value", "setting", "warns"),
    [
        ("approve", "True", True, False),
        ("approve", "no", False, False),
        ("approve", "ture", True, True),
        ("notes", "https://example.com/v{version}", "https://example.com/v{version}", False),
        ("notes", "javascript:alert(1)", "", True),
    ],
)
def test_approve_and_notes_apply_to_the_selectors_updates(label, value, setting, warns):
    fleet, warnings = labelled({label: value}, selector=", follow: digest")
    assert (getattr(fleet.services["web"].follow, label), f"label {label}" in warnings) == (setting, warns)


@pytest.mark.parametrize("labels", [{"scaling": "{maxReplicas: 4}"}, {"scalling": "{max: 4, signal: cpu, target: 50}"}])
def test_an_invalid_scaling_label_is_notified_and_leaves_the_count_alone(labels):
    fleet, _ = labelled(labels)
    assert fleet.services["web"].count_as_found
    assert f"web (label {next(iter(labels))}: " in Speaker({}).whole(_registry_problem(fleet))
