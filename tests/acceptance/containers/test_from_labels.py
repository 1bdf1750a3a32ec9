"""`up --from`: a plane without files, on a real engine."""

import json
import shutil
import signal
import sys

import pytest

from tests.acceptance.cli.world import eventually
from tests.docker_rig import IMAGE, NEXT_IMAGE
from tests.histories.guarantees.soak.link import serving
from tests.prometheus import free_port
from tests.registries import login_file, real_registry
from tests.webhook import Webhook

pytestmark = pytest.mark.needs("docker")
WATCHTOWER = "com.centurylinklabs.watchtower."
QUICK = {"FLEET_HTTP_PORT": "0", "FLEET_RECONCILER_INTERVAL": "0.3", "FLEET_CONFIG_POLL_S": "0.3"}


@pytest.fixture
def bare(world):
    shutil.rmtree(world.config)
    world.config = world.folder
    world.env |= {**QUICK, "FLEET_DATA_DIR": str(world.data)}
    return world


def names(world):
    return {service["name"] for service in world.ask("/status")["services"]}


@pytest.mark.deep
def test_only_what_is_labelled_for_it_is_healed_and_files_continue_the_history(bare, rig):
    _, [healed] = rig.compose("a", replicas=1, labels={"autoheal": "true", f"{WATCHTOWER}monitor-only": "true"})
    _, [followed] = rig.compose("b", replicas=1, labels={"fleetwarden.follow": "digest"})
    rig.compose("c", replicas=1, probe=False, labels={"fleetwarden.follow": "off"})
    assert "cannot reach Docker" in bare.run("up", "--from", "docker", DOCKER_HOST=f"unix://{rig.folder}/x").err
    with serving(Webhook()) as webhook:
        variables = {"FLEET_AUTO": "heal", "FLEET_NOTIFY": webhook.url, "WATCHTOWER_SCHEDULE": "0 0 4 1 * *"}
        plane = bare.up("--from", "docker", until="FLEET_UPDATE_HOURS", **variables)
        assert "Heals unasked: a-web\n" in plane.text
        eventually(lambda: webhook.accepted)
        assert (names(bare), [body["kind"] for _, body in webhook.accepted]) == ({"a-web", "b-web"}, ["test"])
        assert "holds" in bare.run("up", "--from", "docker").err
        before = rig.started(followed)
        for name in (healed, followed):
            rig.make_unhealthy(name)
        eventually(lambda: rig.answers(healed) and "healing is off" in str(bare.ask("/incidents")))
        eventually(lambda: "b-web is down" in str(webhook.accepted))
        assert rig.started(followed) == before
        assert bare.run("restart", "b-web", "--reason", "by hand").code == 0
        eventually(lambda: rig.answers(followed))
        assert bare.run("init", "--from", "docker", "--by-label", **variables).code == 0
    assert plane.ends(signal.SIGTERM) == 0
    assert "would ignore .env, fleet.yml" in bare.run("up", "--from", "docker").err
    del bare.env["FLEET_DATA_DIR"]
    bare.up()
    assert names(bare) == {"a-web", "b-web"} == {each["target"] for each in bare.ask("/executions")["items"]}


@pytest.mark.deep
def test_unlabelled_containers_are_managed_unless_they_are_casual_or_were_stopped_before(bare, rig):
    _, [web] = rig.compose("a", replicas=1, probe=False)
    rig.docker("stop", rig.compose("old", replicas=1, probe=False)[1][0])
    rig.docker("run", "--detach", "--network=none", "--name=shell", IMAGE)
    rig.docker("run", "--detach", "--network=none", "--name=server", "--restart=always", IMAGE)
    variables = {"FLEET_AUTO": "heal", "FLEET_UNLABELLED": "heal", "FLEET_HTTP_TLS_SELF_SIGNED": "true"}
    assert bare.run("init", "unused", "--from", "docker", "--by-label", "--follow", "minor").code == 2
    plane = bare.up("--from", "docker", until="Heals", **variables)
    assert bare.shell(f"{sys.executable} -m fleetwarden._ready").code == 0  # before the API is loaded
    assert {service["name"] for service in bare.json("status")["services"]} == {"a-web", "server"}
    assert bare.json("status")["warnings"] == []
    rig.crash(web)
    eventually(lambda: bare.json("executions")["items"] and rig.inspect(".State.Status", web) == ["running"])
    assert plane.ends(signal.SIGTERM) == 0
    assert bare.shell(f"{sys.executable} -m fleetwarden._ready").code == 1
    assert "add --from" in bare.run("up").err


def test_labels_and_variables_are_taken_as_typed_and_an_unsafe_target_is_left_out(bare, rig):
    for name, protected in {"open": "no", "guarded": "True", "mistyped": "ture"}.items():
        labels = ("--label=fleetwarden.heal=True", f"--label=fleetwarden.protected={protected}")
        rig.docker("run", "--detach", "--network=none", f"--name={name}", *labels, IMAGE)
    with serving(Webhook()) as webhook:
        notify = f"bark://:key@127.0.0.1:1/below, {webhook.url},"
        plane = bare.up("--from", "docker", until="is disabled", FLEET_AUTO='"heal,update"', FLEET_NOTIFY=notify)
        eventually(lambda: webhook.accepted)
    assert "Heals unasked: open\n" in plane.text
    assert names(bare) == {"open", "mistyped"}
    assert "fleetwarden.protected is not honoured" in " ".join(bare.run("status").out.split())


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_each_cautious_label_keeps_its_container_from_an_update(bare, rig, tmp_path):
    labels = {
        "plain": {},
        "monitored": {f"{WATCHTOWER}monitor-only": "true"},
        "unpulled": {f"{WATCHTOWER}no-pull": "true"},
        "delayed": {"fleetwarden.follow.min_age_s": "7d"},
        "off": {"fleetwarden.follow": "false", "autoheal": "true"},
    }
    with real_registry(tmp_path / "registry", rig.folder) as registry:
        login = login_file(tmp_path / "logins", registry.host)
        registry.push("app", "latest", "1")
        rig.docker("--config", login.parent, "pull", image := f"{registry.host}/app:latest")
        for name, own in labels.items():
            given = [f"--label={key}={value}" for key, value in ({f"{WATCHTOWER}enable": "true"} | own).items()]
            rig.docker("run", "--detach", "--network=none", f"--name={name}", *given, image)
        registry.push("app", "latest", "2")
        bare.env["DOCKER_CONFIG"] = str(login.parent)
        bare.up("--from", "docker", FLEET_AUTO="update")
        wanted = {"plain": "updating", "monitored": "available", "unpulled": "held", "delayed": "waiting"}
        eventually(lambda: {each["service"]: each["state"] for each in bare.ask("/updates")["items"]} == wanted)
        eventually(lambda: any(each["ok"] for each in bare.ask("/executions")["items"]))
        assert [rig.version(name) for name in labels] == ["2", "1", "1", "1", "1"]
        login.write_text(json.dumps({}))
        bare.planes[0].ends(signal.SIGTERM)
        bare.up("--from", "docker")
        bare.run("updates", "check")
        eventually(lambda: "the plane has no login" in " ".join(bare.run("doctor").out.split()))


@pytest.mark.deep
def test_the_variables_of_watchtower_and_autoheal_choose_the_same_containers(bare, rig):
    scope = f"{WATCHTOWER}scope"
    labels = {
        "app": f"{scope}=shop",
        "redis": f"{scope}=shop",
        "wiki": "fleetwarden.follow=digest",
        "db": "heal-me=true",
    }
    for name, label in labels.items():
        rig.docker("run", "--detach", "--network=none", "--restart=always", f"--name={name}", f"--label={label}", IMAGE)
    bare.env |= {"FLEET_AUTO": "heal,update", "DOCKER_TLS_VERIFY": "1", "DOCKER_HOST": rig.address}
    scoped = {"WATCHTOWER_SCOPE": "shop", "WATCHTOWER_DISABLE_CONTAINERS": "x, red.*"}
    named = {"FLEET_UPDATE_ONLY": "db wiki", "WATCHTOWER_MONITOR_ONLY": "true"}
    for variables, lines in (
        (scoped | {"AUTOHEAL_CONTAINER_LABEL": "heal-me"}, ["Heals unasked: db", "Updates unasked: app"]),
        (named | {"AUTOHEAL_CONTAINER_LABEL": "all"}, ["Heals unasked: app, db, redis, wiki", "of updates: db, wiki"]),
    ):
        plane = bare.up("--from", "docker", until="FLEET_NOTIFY", **variables)
        for text in (plane.text, bare.run("doctor", **variables).out):
            assert all(f"{line}\n" in text for line in lines), text
        assert plane.ends(signal.SIGTERM) == 0
    assert all(part in bare.planes[0].text for part in ("match nothing: x.", "wiki is excluded from updates"))


@pytest.mark.deep
def test_an_unlabelled_container_gets_its_network_back_after_the_repair_of_its_owner(bare, rig):
    _, [gate] = rig.compose("a", replicas=1, labels={"autoheal": "true"})
    behind = rig.docker("run", "--detach", f"--network=container:{gate}", "--stop-timeout=1", IMAGE, "sleep", "600")
    assert "Heals unasked: a-web\n" in bare.up("--from", "docker", until="Updates", FLEET_AUTO="heal").text
    rig.make_unhealthy(gate)
    eventually(lambda: rig.answers(behind))


@pytest.mark.deep
def test_dependencies_are_observed_and_mistyped_labels_are_named(bare, rig):
    def service(labels=(), **more):
        return {"image": IMAGE, "network_mode": "none", "labels": labels, **more}

    services = {
        "db": service(),
        "pooler": service(depends_on=["db"]),
        "web": service(["fleetwarden.follow=digest"], depends_on=["pooler"]),
        "typo": service(["fleetwarden.heall=true"]),
        "value": service(["autoheal=ture"]),
        "other": service(),
    }
    rig.docker("compose", "-p", "a", "-f", "-", "up", "--detach", stdin=json.dumps({"services": services}))
    text = " ".join(bare.up("--from", "docker", until="Without a health check", FLEET_AUTO="heal").text.split())
    assert names(bare) == {f"a-{name}" for name in services.keys() - {"other"}}
    for part in ("did you mean", "a-value: label autoheal is not", "Heals unasked: none", "Without a health check"):
        assert part in text


@pytest.mark.deep
def test_a_target_that_cannot_be_reached_is_reported(bare, rig):
    _, [name] = rig.compose("a", replicas=1, labels={"autoheal": "true"})
    plane = bare.up(
        "--from", "docker", until="nobody is notified", FLEET_NOTIFY=f"gotify://127.0.0.1:{free_port()}/Token"
    )
    rig.make_unhealthy(name)
    eventually(lambda: "messages to notify-1 are not delivered" in plane.text)
    for command in ("status", "doctor"):
        assert "connect" in bare.run(command).out.lower().partition("are not delivered")[2][:200]


@pytest.mark.deep
def test_another_shell_learns_of_failed_and_disabled_targets_and_of_guards(bare, rig):
    failing = f"gotify://127.0.0.1:{free_port()}/Token"
    variables = {"FLEET_NOTIFY": f"{failing} bark://:key@127.0.0.1/below", "WATCHTOWER_NEW_OPTION": "1"}
    bare.up("--from", "docker", until="disabletls", **variables)
    for command in ("status", "doctor"):
        shown = " ".join(bare.run(command).out.split())
        for warning in ("to notify-1 failed", "entry 2 of FLEET_NOTIFY is disabled", "NEW_OPTION is not honoured"):
            assert shown.count(warning) == 1, (command, shown)


@pytest.mark.deep
def test_swarm_services_are_selected_by_their_labels(bare, rig):
    rig.swarm("api", "--label=autoheal=true", replicas=1)
    rig.swarm("other", "--container-label=autoheal=true", replicas=1, image=NEXT_IMAGE)
    plane = bare.up("--from", "swarm", until="move them under deploy: other")
    assert (names(bare), "since FLEET_AUTO lacks heal: api" in plane.text) == ({"api"}, True)


@pytest.mark.deep
def test_init_keeps_the_labels_that_it_finds(bare, rig):
    rig.compose("a", replicas=1, probe=False, labels={"fleetwarden.follow": "digest"})
    rig.compose("b", replicas=1, probe=False)
    assert bare.run("init", "--from", "docker").code == 0
    bare.up()
    assert {each["name"]: each["mode"] for each in bare.ask("/status")["services"]} == dict.fromkeys(
        ("a-web", "b-web"), "dry_run"
    )
    eventually(lambda: [each["service"] for each in bare.ask("/updates")["items"]] == ["a-web"])
