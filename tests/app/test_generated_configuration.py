"""The files that `up --from` makes of its variables."""

import ssl
from pathlib import Path

import pytest
import yaml

from fleetwarden.adapters.files.certificate import ensure_certificate
from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.adapters.notifications.channel import is_quiet
from fleetwarden.app.config.generated import generate
from fleetwarden.app.config.predecessors import CarriedOver
from fleetwarden.app.config.scale_switch import SCALE_RULE
from fleetwarden.app.diagnostics.doctor import examine_files
from fleetwarden.app.diagnostics.generated import examine_generated
from fleetwarden.app.offline import configuration_of
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.app.settings import GENERATED, load_settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.messages.parser import read_notify_file
from fleetwarden.domain.registry.selectors import Selected, with_selected
from fleetwarden.domain.specs.follow import FollowBlock
from fleetwarden.ports.substrates import Advice, ApprovalAdvice
from fleetwarden.testing import FakeClock

EVERYTHING = {
    "FLEET_AUTO": "heal, Update",
    "FLEET_UNLABELLED": "heal",
    "FLEET_NOTIFY": "telegram://1:a@telegram?chats=1,2,discord://token@1\n https://h.example/hook",
    "FLEET_UPDATE_INTERVAL": "1d",
    "FLEET_UPDATE_HOURS": "04:00-06:00",
    "TZ": "Europe/Berlin",
    "FLEET_UPDATE_ONLY": "web-.* db",
    "WATCHTOWER_DISABLE_CONTAINERS": "a,\n b",
    "WATCHTOWER_SCOPE": "1",
    "WATCHTOWER_NO_PULL": "true",
    "AUTOHEAL_CONTAINER_LABEL": "heal-me",
}


def generated(tmp_path, source="docker", **variables):
    return generate(source, load_settings(None, variables, working_dir=tmp_path / "a b"), variables)


URLS = "ntfy://127.0.0.1/home https://127.0.0.1/hook json://127.0.0.1/feed pagerduty://key@key"


def test_only_targets_that_people_read_get_the_quiet_style(tmp_path):
    files = generated(tmp_path, FLEET_NOTIFY=URLS, FLEET_NOTIFY_QUIET="true", FLEET_REPORT_AT="8am")
    targets = yaml.safe_load(files["notify.yml"])["targets"].values()
    assert [(each.get("quiet"), each.get("report_at")) for each in targets] == [(None, "08:00"), *[(None, None)] * 3]


@pytest.mark.parametrize(
    ("variable", "quiet"), [({}, [True, False, False, False]), ({"FLEET_NOTIFY_QUIET": "no"}, [False] * 4)]
)
def test_the_destination_decides_on_the_quiet_style(tmp_path, variable, quiet):
    files = generated(tmp_path, FLEET_NOTIFY=URLS, **variable)
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    document = read_notify_file(parse(files["notify.yml"], "notify.yml"))
    assert [is_quiet(tmp_path, target) for target in document.targets.values()] == quiet


def test_a_time_of_the_report_needs_the_quiet_style(tmp_path):
    with pytest.raises(Misconfigured, match="FLEET_REPORT_AT"):
        generated(tmp_path, FLEET_NOTIFY=URLS, FLEET_REPORT_AT="08:00", FLEET_NOTIFY_QUIET="no")


def test_a_variable_sets_the_lowest_severity(tmp_path):
    [route] = yaml.safe_load(generated(tmp_path, FLEET_NOTIFY=URLS, FLEET_NOTIFY_LEVEL="Error")["notify.yml"])["routes"]
    assert route["severity"] == ["critical", "error"]


@pytest.mark.parametrize("source", ["docker", "swarm"])
def test_the_files_are_valid_and_name_the_same_data_folder(tmp_path, source):
    files = generated(tmp_path, source, **EVERYTHING)
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    examined = examine_files(tmp_path, {})
    assert [each.told for each in examined.findings if each.level != "ok"] == []
    assert examined.settings.fleet_data_dir == tmp_path / "a b/.fleetwarden"
    assert [files[f"notify-{number}.url"] for number in (1, 2)] == ["tgram://1:a/1/2\n", "discord://1/token\n"]


def test_the_start_names_the_hours_of_updates_with_their_zone(tmp_path):
    variables = {name: EVERYTHING[name] for name in ("FLEET_AUTO", "FLEET_UPDATE_HOURS", "TZ")}
    findings = examine_generated(load_settings(None, variables, working_dir=tmp_path), variables, Fleet())
    assert findings[1].told.startswith("Updates unasked (04:00-06:00 Europe/Berlin): ")


def test_without_variables_everything_asks(tmp_path):
    files = generated(tmp_path)
    assert ("auto" in files["policy.yml"], "notify.yml" in files) == (False, False)


@pytest.mark.parametrize(
    ("variables", "error"),
    [
        ({"FLEET_AUTO": "true"}, "expected heal, update or scale"),
        ({"FLEET_UNLABELLED": "scale"}, "expected heal, update or both"),
        ({"FLEET_NOTIFY": "https://h.example/a nosuch://hunter2secret@h"}, "entry 2 of FLEET_NOTIFY"),
        ({"FLEET_NOTIFY": "smtp://h:hunter2secret/"}, "entry 1 of FLEET_NOTIFY"),
        ({"FLEET_NOTIFY": "telegram://1:hunter2secret@telegram?chats=1, 2"}, "entry 2 of FLEET_NOTIFY"),
        ({"FLEET_NOTIFY": "hunter2secret"}, "entry 1 of FLEET_NOTIFY"),
        ({"WATCHTOWER_DISABLE_CONTAINERS": "*db"}, "invalid WATCHTOWER_DISABLE_CONTAINERS"),
        ({"WATCHTOWER_LABEL_ENABLE": "1", "FLEET_UNLABELLED": "update"}, "remove one of them"),
        ({"FLEET_UPDATE_HOURS": "04:00-06:00"}, "add update to FLEET_AUTO"),
        ({**EVERYTHING, "FLEET_UPDATE_HOURS": "0 0 4 * * *"}, "FLEET_UPDATE_HOURS or TZ is invalid"),
        ({**EVERYTHING, "TZ": "Mars/Olympus"}, "FLEET_UPDATE_HOURS or TZ is invalid"),
    ],
)
def test_a_bad_variable_is_named_and_no_secret_is_quoted(tmp_path, variables, error):
    with pytest.raises(Misconfigured) as raised:
        generated(tmp_path, **variables)
    text = f"{raised.value} {raised.value.problems} {raised.value.hint}"
    assert (error in text, "hunter2secret" in text) == (True, False), text


def test_commands_find_the_generated_folder_only_while_there_are_no_files(tmp_path):
    (tmp_path / ".fleetwarden/generated").mkdir(parents=True)
    settings = load_settings(None, {"FLEET_AUTO": "heal"}, working_dir=tmp_path)
    assert (settings.generated, settings.warnings) == (True, ())
    (tmp_path / "fleet").mkdir()
    (tmp_path / "fleet/policy.yml").touch()
    settings = load_settings(None, {"FLEET_AUTO": "heal"}, working_dir=tmp_path)
    assert (settings.generated, "FLEET_AUTO has no effect" in str(settings.warnings)) == (False, True)


def test_the_variables_of_watchtower_and_autoheal_are_named_without_their_values(tmp_path):
    names = ("WATCHTOWER_NOTIFICATION_URL", "WEBHOOK_URL", "WATCHTOWER_DEBUG", "WATCHTOWER_LABEL_ENABLE", "PATH")
    carried = CarriedOver(load_settings(None, {}, working_dir=tmp_path), dict.fromkeys(names, "secret"))
    assert list(carried.warnings()) == [
        "WATCHTOWER_DEBUG has no effect",
        "WATCHTOWER_NOTIFICATION_URL, WEBHOOK_URL have no effect: put its URL into FLEET_NOTIFY",
        "WATCHTOWER_LABEL_ENABLE is neither true nor false, so it counts as true",
    ]


def update_rules(tmp_path, **watchtower):
    variables = {f"WATCHTOWER_{name}": value for name, value in watchtower.items()}
    rules = yaml.safe_load(generated(tmp_path, FLEET_AUTO="update", **variables)["policy.yml"])["rules"]
    return [rule for rule in rules if rule.get("source") == "follow"]


@pytest.mark.parametrize(
    ("schedule", "window"),
    [
        ('"0 0 4 * * *"', {"hours": "04:00-06:00"}),
        ("0 30 23 ? * MON-WED,6", {"hours": "23:30-01:30", "days": ["mon", "tue", "wed", "sat"]}),
        ("@weekly", {"hours": "00:00-02:00", "days": ["sun"]}),
        ("0 0 22 * * *", {"hours": "22:00-00:00"}),
        ("0 4 * * *", {"hours": "04:00-06:00"}),
        ("30 4 * * sun", {"hours": "04:30-06:30", "days": ["sun"]}),
        ("*/30 * * * *", None),
        ("@hourly", None),
        ("0 */5 * * * *", None),
        ("@every 6h", None),
    ],
)
def test_the_schedule_of_watchtower_becomes_a_window(tmp_path, schedule, window):
    [rule] = update_rules(tmp_path, SCHEDULE=schedule)
    assert rule.get("maintenance_window") == (window and window | {"zone": "UTC"})


@pytest.mark.parametrize(
    ("variables", "automatic"),
    [
        ({"SCHEDULE": "0 0 4 1 * *"}, False),
        ({"SCHEDULE": "0 0 4 * * 5-1"}, False),
        ({"SCHEDULE": "nightly"}, False),
        ({"SCHEDULE": "0 4 1 * *"}, False),
        ({"SCHEDULE": "@every 168h"}, False),
        ({"LABEL_ENABLE": "false", "SKIP_IMAGE_NAMES": "postgres:.*"}, False),
        ({"DISABLE_CONTAINERS_BY_LABEL": "tier=db"}, False),
        ({"ENABLE_CONTAINERS_BY_LABEL": "tier=web"}, False),
        ({"MONITOR_IMAGE_NAMES": "postgres"}, False),
        ({"HTTP_API_ENDPOINTS": "metrics,update"}, False),
        ({"HTTP_API_ENDPOINTS": "metrics"}, True),
        ({"HTTP_API_ENDPOINTS": "update", "HTTP_API_PERIODIC_POLLS": "yes"}, True),
        ({"HTTP_API_UPDATE": "true", "HTTP_API_PERIODIC_POLLS": "flase"}, False),
        ({"OF_A_LATER_RELEASE": "false"}, False),
        ({"INCLUDE_ONLY": "web"}, False),
        ({"LOG_LEVEL": "debug", "NOTIFICATION_NEW": "1", "CLEANUP": "true", "POLL_INTERVAL": "300"}, True),
        ({"COOLDOWN_DELAY": "3d"}, False),
        ({"TIMEOUT": "2m"}, False),
        ({"TIMEOUT": "10s"}, True),
        ({"RUN_ONCE": "true"}, False),
        ({"RUN_ONCE": "false"}, True),
        ({"HTTP_API_UPDATE": "true"}, False),
        ({"HTTP_API_UPDATE": "true", "HTTP_API_PERIODIC_POLLS": "true"}, True),
    ],
)
def test_a_restriction_that_is_not_honoured_makes_updates_require_approval(tmp_path, variables, automatic):
    assert bool(update_rules(tmp_path, **variables)) == automatic


def warnings_of(tmp_path, **variables):
    findings = examine_generated(load_settings(None, variables, working_dir=tmp_path), variables, Fleet())
    return "\n".join(each.told for each in findings if each.level == "warning")


def test_an_unknown_variable_of_watchtower_is_named_as_the_reason_for_approvals(tmp_path):
    assert "WATCHTOWER_NEW is not honoured, so every update requires" in warnings_of(tmp_path, WATCHTOWER_NEW="1")


@pytest.mark.parametrize("pattern", ["{}, {}", "{} , {},", "{};{}", "{};\n{}", '"{}, {}"', "'{}','{}'", '"{}" "{}"'])
def test_a_separator_is_never_part_of_a_url(tmp_path, pattern):
    urls = ["http://127.0.0.1:9000/a?key=abc,def", "gotifys://push.example/TOKEN"]
    files = generated(tmp_path, FLEET_NOTIFY=pattern.format(*urls))
    assert [text.strip() for name, text in files.items() if name.endswith(".url")] == urls


def test_a_target_without_a_safe_translation_is_disabled_and_reported(tmp_path):
    refused = "bark://:hunter2secret@b.example/below"
    files = generated(tmp_path, FLEET_NOTIFY=f"{refused} https://h.example/hook")
    assert list(yaml.safe_load(files["notify.yml"])["targets"]) == ["notify-2"]
    assert "notify.yml" not in generated(tmp_path, FLEET_NOTIFY=refused)
    warnings = warnings_of(tmp_path, FLEET_NOTIFY=refused)
    assert "entry 1 of FLEET_NOTIFY is disabled" in warnings
    assert ("nobody is notified" in warnings, "hunter2secret" in warnings) == (True, False)


@pytest.mark.parametrize(
    "typed",
    [
        {"FLEET_AUTO": '"heal,update"', "TZ": '"Europe/Berlin"', "FLEET_NOTIFY": '""'},
        {"FLEET_AUTO": "[heal, update]", "FLEET_UPDATE_HOURS": "4:00-6:00"},
        {"FLEET_UPDATE_HOURS": "'4am - 6am'", "FLEET_UPDATE_INTERVAL": '"1 day"', "FLEET_TRUST_CLONE": '"Yes"'},
    ],
)
def test_other_spellings_generate_the_same_files(tmp_path, typed):
    plain = {"FLEET_AUTO": "heal,update", "FLEET_UPDATE_HOURS": "04:00-06:00", "TZ": "Europe/Berlin"}
    plain |= {"FLEET_UPDATE_INTERVAL": "86400", "FLEET_TRUST_CLONE": "true"}
    assert generated(tmp_path, **plain | typed) == generated(tmp_path, **plain)


def test_the_certificate_is_kept_until_it_lacks_a_host_or_is_about_to_expire(tmp_path):
    file, now, day = tmp_path / "tls.pem", 1_800_000_000 * SECOND, 86_400 * SECOND
    first = ensure_certificate(file, ["nas", "192.0.2.1"], now)
    assert ensure_certificate(file, ["nas"], now + 700 * day) == first
    second = ensure_certificate(file, ["büro.example"], now)
    assert len({first, second, ensure_certificate(file, ["büro.example"], now + 800 * day)}) == 3
    file.write_text("damaged")
    ensure_certificate(file, ["nas"], now)
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(file)
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_service_that_always_needs_approval_is_not_listed_as_updated_unasked(tmp_path):
    settings = load_settings(None, {"FLEET_AUTO": "update"}, working_dir=tmp_path)
    fleet = Fleet(services={name: Service(name=name, follow=FollowBlock(track="digest")) for name in ("shop", "wiki")})
    findings = examine_generated(settings, {}, fleet, [ApprovalAdvice("shop: it runs a job"), Advice("wiki: a hint")])
    assert [each.told for each in findings[1:3]] == [
        "Updates unasked: wiki",
        "Updates after an approval, as the warnings explain: shop",
    ]


def test_a_plane_without_files_cites_labels(tmp_path):
    (folder := tmp_path / "a b/.fleetwarden" / GENERATED).mkdir(parents=True)
    for name, text in generated(tmp_path).items():
        (folder / name).write_text(text)
    entry = {"name": "web", "docker": {"container": "web"}, "labels": {"follow": "digets"}}
    fleet = configuration_of(load_settings(folder, {}), FakeClock()).current().fleet
    fleet = with_selected(fleet, [[Selected(name="web", entry=entry)]], BUILT_IN, (), parse)
    assert str(fleet.warnings[0]).startswith("labels  web: label follow is ignored")
    assert fleet.services["web"].source == "labels"


def test_scale_turns_the_autoscaler_on_under_one_visible_rule(tmp_path):
    files = generated(tmp_path, FLEET_AUTO="scale")
    assert (SCALE_RULE in files["policy.yml"], "FLEET_AUTOSCALER=true" in files[".env"]) == (True, True)
    assert files["policy.yml"].count("tier: auto") == 1
    chart = Path(__file__).parents[2] / "deploy/helm/fleetwarden/templates/configmap.yaml"
    assert SCALE_RULE in chart.read_text()
