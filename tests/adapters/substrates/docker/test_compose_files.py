"""New containers have what their Compose files declare, as the Compose CLI resolves them."""

import json
import os
import re
import shutil
import time
from collections import Counter

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.compose import compose_files
from fleetwarden.adapters.substrates.docker.compose.compose_files import RUN_S, ComposeFiles
from fleetwarden.adapters.substrates.docker.observation.events import EventWatcher
from fleetwarden.adapters.substrates.docker.stepper import DockerStepper
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.reconciliation.planner import undecidable
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.test_containers import succeeds
from tests.adapters.substrates.docker.test_revisions import act
from tests.docker_rig import CONFIGURATION, IMAGE, NEXT_IMAGE, PODMAN, PROBE, not_on_podman
from tests.live.recovery.waiting import wait_for

pytestmark = pytest.mark.needs("docker")
HOOKED = {"post_start": [{"command": ["sh", "-c", "echo $$VERSION >/tmp/hooked"]}]}
# It answers 404 for its first 3 s. On SIGTERM it stops listening and finishes its open requests.
SLOW_START = """
httpd -f -p 8080 -h /tmp & listener=$$!
trap 'kill $$listener; while pidof httpd; do sleep 0.2; done; exit 0' TERM
sleep 3; echo $$VERSION >/tmp/page; mv /tmp/page /tmp/index.html; wait
"""
# Like most HTTP libraries, it tries the name's next address if it cannot connect. It never repeats a request.
CLIENT = """
while sleep 0.05; do
  response="no address"
  for address in $$(nslookup -type=a web. | sed -n '/^Name:/,$$ s/^Address: //p'); do
    response=$$(wget -qO- http://$$address:8080/ 2>&1)
    case $$response in *"can't connect"*) ;; *) break ;; esac
  done
  echo "$$response"
done
"""


def up(rig, folder, web, **more):
    web = {"image": IMAGE, "network_mode": "none", "stop_grace_period": "1s", **web}
    web, file = {key: value for key, value in web.items() if value is not None}, folder / "compose.yml"
    file.write_text(json.dumps({**more, "services": {"web": web, **more.get("services", {})}}))
    rig.docker("compose", "-p", "web", "-f", str(file), "up", "-d")
    return file


def read(rig, name, *files):
    return rig.docker("exec", name, "sh", "-c", f"for file in {' '.join(files)}; do cat $file; echo; done").split()


def test_hooks_copied_files_and_settings_equal_to_the_old_default_survive(bench, rig, tmp_path):
    (tmp_path / "base.yml").write_text(json.dumps({"services": {"base": HOOKED}}))
    (tmp_path / ".env").write_text("TOKEN=secret\n")
    web = {"extends": {"file": "base.yml", "service": "base"}, "environment": {"VERSION": "1"}, "configs": ["site"]}
    web |= {"secrets": [{"source": "token", "target": "/etc/token"}], "volumes": ["data:/data"]}
    web |= {"pre_stop": [{"command": ["sh", "-c", "echo drained >/data/drained"]}]}
    shared = {"configs": {"site": {"content": "text"}}, "secrets": {"token": {"environment": "TOKEN"}}}
    up(rig, tmp_path, web, volumes={"data": {}}, **shared)
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    for name in ("web-web-1", "web-web-2"):
        assert rig.inspect(".Config.Image", name) == [NEXT_IMAGE]
        found = read(rig, name, "/tmp/hooked", "/site", "/etc/token", "/data/drained")
        assert found == ["1", "text", "secret", "drained"]
    rig.docker("exec", "web-web-1", "rm", "/tmp/hooked")
    succeeds(bench.act(Kind.RESTART, bench.service(), replica="web-web-1"))
    assert read(rig, "web-web-1", "/tmp/hooked") == ["1"]


@pytest.mark.deep
def test_a_missing_env_file_of_an_unused_profile_is_no_problem_of_another_service(bench, rig, tmp_path):
    (tmp_path / "web.env").write_text("OWN=kept\n")
    tools = {"image": IMAGE, "profiles": ["tools"], "env_file": ["missing.env"]}
    up(rig, tmp_path, HOOKED | {"env_file": ["web.env"]}, services={"tools": tools})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert read(rig, "web-web-1", "/tmp/hooked") == ["2"]  # only a container from the files gets its hook
    assert rig.docker("exec", "web-web-1", "sh", "-c", "echo $OWN") == "kept"
    assert bench.see(bench.service()).unconfirmed == ""


@pytest.mark.deep
def test_a_failing_start_hook_keeps_the_old_container(bench, rig, tmp_path):
    up(rig, tmp_path, {"post_start": [{"command": ["sh", "-c", "test $$VERSION = 1"]}]})
    before = rig.inspect(".Id", "web-web-1")
    outcome = bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE)
    assert (outcome.ok, "post_start" in outcome.detail) == (False, True)
    assert (rig.names(), rig.inspect(".Id", "web-web-1"), rig.version("web-web-1")) == (["web-web-1"], before, "1")


@pytest.mark.deep
@pytest.mark.skipif(CONFIGURATION.compose.startswith("2"), reason="Compose 2 has no pre_start")
def test_the_advice_for_a_skipped_pre_start_hook_runs_it(bench, rig, tmp_path):
    web = {"pre_start": [{"command": ["sh", "-c", "echo $$VERSION >>/data/runs"]}], "volumes": ["data:/data"]}
    file = up(rig, tmp_path, web | {"environment": {"EDITED": "never"}}, volumes={"data": {}})
    file.write_text(file.read_text().replace("never", "once"))
    eventually(lambda: "pre_start hook cannot run" in bench.see(bench.service()).unconfirmed, "the hold")
    reason = bench.see(bench.service()).unconfirmed
    assert ("docker compose up instead" in reason, "JOB" in reason) == (True, False)
    up(rig, tmp_path, web | {"image": NEXT_IMAGE}, volumes={"data": {}})
    assert read(rig, "web-web-1", "/data/runs") == ["1", "2"]


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_a_job_with_another_tag_holds_a_deploy_and_the_advised_command_runs_it_alone(bench, rig, tmp_path):
    with rig.registry() as host:
        old, new = (rig.publish(f"{host}/shop:migrate-{tag}", f"ENV VERSION={tag}") for tag in "78")
        job = {"image": old, "network_mode": "none", "command": ["sh", "-c", "echo $$VERSION >>/data/runs"]}
        web = {"image": rig.build(f"{host}/shop:7", ""), "volumes": ["data:/data"]}
        web |= {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
        file = up(rig, tmp_path, web, services={"migrate": job | {"volumes": web["volumes"]}}, volumes={"data": {}})
        eventually(lambda: "migrate has another tag" in bench.see(bench.service()).unconfirmed, "the hold")
        advised = re.search(r"run docker compose (.*) JOB", bench.see(bench.service()).unconfirmed)[1]
        started = rig.started("web-web-1")
        rig.docker("rmi", new)
        file.write_text(file.read_text().replace(old, new))
        # Detached, because on Podman an attached Compose can miss the end of so short a job.
        rig.docker("compose", "-p", "web", "-f", str(file), *advised.split(), "--detach", "migrate")
    assert rig.docker("wait", "web-migrate-1") == "0"
    assert (read(rig, "web-web-1", "/data/runs"), rig.started("web-web-1")) == (["7", "8"], started)


@pytest.mark.deep
def test_only_the_declared_fields_of_a_health_check_are_kept(bench, rig, tmp_path):
    old, new = (
        rig.build(f"localhost/checked:{tag}", f"HEALTHCHECK --interval={tag}s --retries={tag} CMD echo {tag}")
        for tag in "12"
    )
    up(rig, tmp_path, {"image": old, "healthcheck": {"interval": "1s"}})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=new))
    found = json.loads(rig.docker("inspect", "--format={{json .Config.Healthcheck}}", "web-web-1"))
    timing = {"Interval": 2 * 10**9, "Timeout": 30 * 10**9} if PODMAN else {"Interval": 10**9}  # it merges no fields
    assert found == {"Test": ["CMD-SHELL", "echo 2"], "Retries": 2, **timing}


def test_a_deploy_waits_until_compose_has_answered(bench, rig, tmp_path, monkeypatch):
    up(rig, tmp_path, {})
    request = bench.call(Kind.DEPLOY, service := bench.service(), version=NEXT_IMAGE).request
    with monkeypatch.context() as slow:
        slow.setattr(compose_files.ComposeFiles, "declared", lambda *_: compose_files._PENDING)
        assert "are being read" in undecidable(request, bench.see(service))
    eventually(lambda: undecidable(request, bench.see(service)) is None)  # as by a pass of the reconciler
    assert bench.see(service).unconfirmed == ""


def test_a_project_is_resolved_once_until_its_files_change(rig, tmp_path, monkeypatch):
    worker = {"image": IMAGE, "network_mode": "none", "environment": {"PASSWORD": "not-for-the-cache"}}
    file, runs, run = up(rig, tmp_path, {}, services={"worker": worker}), [], ComposeFiles._run_for
    found = list(map(Container.from_inspection, json.loads(rig.docker("inspect", "web-web-1", "web-worker-1"))))
    monkeypatch.setattr(ComposeFiles, "_run_for", lambda *given: runs.append(given) or run(*given))

    def resolve(*, writes):
        files = ComposeFiles(os.environ | rig.client, tmp_path / "cache", writes=writes)
        eventually(lambda: not any(files.declared(each).pending for each in found))
        assert [files.declared(each).problem for each in found] == ["", ""]
        return len(runs)

    assert (resolve(writes=True), resolve(writes=False)) == (1, 1)
    assert not any(b"not-for-the-cache" in each.read_bytes() for each in (tmp_path / "cache").iterdir())
    file.write_text(file.read_text() + "\n")
    assert resolve(writes=False) == 2


@pytest.mark.deep
def test_one_slow_compose_command_does_not_leave_the_old_hash(rig, tmp_path, monkeypatch):
    up(rig, tmp_path, {})
    container = Container.from_inspection(json.loads(rig.docker("inspect", "web-web-1"))[0])
    environment = os.environ | rig.client
    real, wrapper = shutil.which("docker", path=environment["PATH"]), tmp_path / "docker"
    wrapper.write_text(f'#!/bin/sh\nrm {tmp_path}/slow && sleep 5\nexec {real} "$@"\n')
    wrapper.chmod(0o755)
    files = ComposeFiles(environment | {"PATH": f"{tmp_path}:{environment['PATH']}"})
    wanted = files.hash_with(container, NEXT_IMAGE)
    monkeypatch.setattr(compose_files, "RUN_S", RUN_S)
    (tmp_path / "slow").touch()
    assert files.hash_with(container, NEXT_IMAGE) == wanted != container.labels["com.docker.compose.config-hash"]


@pytest.mark.deep
def test_a_stop_of_a_replaced_replica_is_no_crash_although_its_event_is_late(bench, rig, tmp_path, monkeypatch):
    handle, view = EventWatcher._handle, DockerStepper.view

    def late(watcher, event):
        time.sleep(2 * (event["Action"] == "kill"))
        handle(watcher, event)

    def after_a_stop(stepper, call, rollout):
        for name in rollout.replaced:
            monkeypatch.setattr(EventWatcher, "_handle", late)
            rig.docker("stop", name)
        return view(stepper, call, rollout)

    up(rig, tmp_path, {"scale": 2})
    monkeypatch.setattr(DockerStepper, "view", after_a_stop)
    assert "stopped or recreated outside" in bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE).detail


@pytest.mark.deep
def test_a_fixed_address_survives_a_deploy_and_a_rollback(bench, rig, tmp_path):
    web = {"network_mode": None, "networks": {"lan": {"ipv4_address": "10.98.0.77"}}}
    up(rig, tmp_path, web, networks={"lan": {"ipam": {"config": [{"subnet": "10.98.0.0/24"}]}}})
    for kind, version in ((Kind.DEPLOY, NEXT_IMAGE), (Kind.ROLLBACK, IMAGE)):
        succeeds(act(bench, kind, bench.service(), version=version))
        assert rig.inspect(".NetworkSettings.Networks.web_lan.IPAddress", "web-web-1") == ["10.98.0.77"]


@pytest.mark.deep
def test_a_plane_in_a_container_resolves_the_home_folder_of_the_host(bench, rig, tmp_path, monkeypatch):
    monkeypatch.setattr(compose_files, "own_container_id", lambda: "a" * 64)
    monkeypatch.setattr(compose_files, "_HOME", re.compile(f"{tmp_path}/home/[^/]+"))
    (tmp_path / "home/ann/data").mkdir(parents=True)
    with monkeypatch.context() as user:
        user.setenv("HOME", f"{tmp_path}/home/ann")
        up(rig, tmp_path, {"volumes": ["~/data:/a", "${HOME}/data:/b"], **HOOKED})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert read(rig, "web-web-1", "/tmp/hooked") == ["2"]


@pytest.mark.deep
def test_no_replica_is_added_without_its_start_hook(bench, rig, tmp_path):
    file = up(rig, tmp_path, HOOKED)
    file.write_text(file.read_text().replace('"1s"', '"2s"'))
    outcome = bench.act(Kind.SCALE, bench.service(), replicas=2)
    assert (outcome.code, rig.names()) == ("not_scalable", ["web-web-1"])
    assert "have changed since it was created" in outcome.detail


@pytest.mark.deep
@pytest.mark.parametrize("shared", ["pid", "ipc"])
def test_an_owner_of_a_shared_namespace_is_not_recreated(bench, rig, tmp_path, shared):
    sidecar = {"image": IMAGE, "network_mode": "none", "stop_grace_period": "1s", shared: "service:web"}
    up(rig, tmp_path, {"ipc": "shareable"}, services={"sidecar": sidecar})
    before = rig.started("web-web-1", "web-sidecar-1")
    outcome = bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE)
    assert (outcome.code, rig.started("web-web-1", "web-sidecar-1")) == ("unsupported", before)


@pytest.mark.deep
def test_the_files_of_a_container_in_a_shared_namespace_are_resolved(bench, rig, tmp_path):
    owner = {"image": IMAGE, "network_mode": "none", "command": ["sleep", "600"], "stop_grace_period": "1s"}
    up(rig, tmp_path, {"network_mode": "service:owner", **HOOKED}, services={"owner": owner})
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert read(rig, "web-web-1", "/tmp/hooked") == ["2"]


@pytest.mark.deep
def test_a_fixed_mac_address_of_a_second_network_is_kept(bench, rig, tmp_path):
    mac = "02:00:00:00:00:09"
    web = {"network_mode": "", "networks": {"a": {"priority": 2}, "b": {"mac_address": mac}}}
    up(rig, tmp_path, web, networks={"a": {}, "b": {}})
    before = mac in read(rig, "web-web-1", "/sys/class/net/*/address")  # an engine before 25 ignores it
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert (mac in read(rig, "web-web-1", "/sys/class/net/*/address")) == before


def test_compose_up_keeps_a_deploy_that_the_override_file_names(bench, rig, tmp_path):
    file, override = up(rig, tmp_path, {}), tmp_path / "deployed.yml"
    docker = {"compose": {"project": "web", "service": "web"}, "override_file": os.fspath(override)}
    succeeds(bench.act(Kind.DEPLOY, bench.service(docker=docker), version=NEXT_IMAGE))
    deployed = rig.inspect(".Id", "web-web-1")
    rig.docker("compose", "-p", "web", "-f", str(file), "-f", str(override), "up", "-d")
    assert (rig.inspect(".Id", "web-web-1"), rig.version("web-web-1")) == (deployed, "2")


@pytest.mark.deep
@pytest.mark.parametrize(
    ("web", "reason"),
    [({"network_mode": "bridge", "ports": ["8099:8080"]}, "8099"), ({"volumes": ["/data"]}, "share_volumes")],
)
def test_start_first_is_refused_where_two_copies_cannot_coexist(bench, rig, tmp_path, web, reason):
    up(rig, tmp_path, web)
    before = rig.started("web-web-1")
    outcome = bench.act(Kind.DEPLOY, bench.service(rollout={"order": "start-first"}), version=NEXT_IMAGE)
    assert (outcome.code, reason in outcome.detail, rig.started("web-web-1")) == ("start_first_unsafe", True, before)


@pytest.mark.deep
@pytest.mark.parametrize("replicas", [1, 3])
def test_no_request_to_the_service_name_fails_in_a_start_first_deploy(bench, rig, tmp_path, replicas):
    web = {"network_mode": None, "command": ["sh", "-c", SLOW_START]}
    web["healthcheck"] = {"test": PROBE, "interval": "1s", "start_period": "60s"}
    web["deploy"] = {"replicas": replicas, "update_config": {"order": "start-first"}}
    client = {"image": IMAGE, "command": ["sh", "-c", CLIENT], "depends_on": {"web": {"condition": "service_healthy"}}}
    up(rig, tmp_path, web, services={"client": client})

    def responses():
        return rig.docker("logs", "web-client-1").splitlines()

    eventually(lambda: bench.see(bench.service()).unconfirmed == "")  # Compose can time out on a busy machine
    eventually(responses)
    succeeds(outcome := bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE, left_s=600))
    assert ("has another IP address" in outcome.detail, "side_effect" in outcome.evidence) == (True, False)
    wait_for(lambda: responses()[-20:] == ["2"] * 20, lambda: f"{responses()[-9:]} {rig.docker('top', 'web-client-1')}")
    counts = Counter(responses())
    assert counts.keys() == {"1", "2"}, counts


@pytest.mark.deep
def test_a_deploy_that_runs_a_migration_requires_approval_unless_that_has_run(bench, rig, tmp_path):
    web = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    job = {"image": IMAGE, "network_mode": "none", "command": ["true"]}
    file = up(rig, tmp_path, web, services={"migrate": job})
    assert "it runs its job migrate" in bench.see(bench.service()).unconfirmed
    file.write_text(file.read_text().replace(json.dumps(job), json.dumps(job | {"image": NEXT_IMAGE})))
    rig.docker("compose", "-p", "web", "-f", str(file), "up", "migrate")
    assert bench.see(bench.service()).unconfirmed == ""
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert "it runs its job migrate" in bench.see(bench.service()).unconfirmed


@pytest.mark.deep
def test_a_migration_that_was_pruned_is_found_in_the_files_or_else_in_the_labels(bench, rig, tmp_path):
    job = {"image": IMAGE, "network_mode": "none", "command": ["true"]}
    app = {"image": IMAGE, "network_mode": "none", "stop_grace_period": "1s"}
    app["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    file = up(rig, tmp_path, {}, services={"migrate": job, "app": app})
    rig.docker("container", "prune", "--force")
    eventually(lambda: "it runs its job migrate" in bench.see(bench.service()).unconfirmed)
    file.unlink()
    awaiting = bench.service(docker={"compose": {"project": "web", "service": "app"}, "trust_clone": True})
    assert "its job migrate was removed, and may have the same image" in bench.see(awaiting).unconfirmed


@pytest.mark.deep
@not_on_podman("does not show which volumes an image has added")
def test_a_rollback_leaves_out_only_the_volume_that_the_release_added(bench, rig, tmp_path):
    old, new = rig.build("localhost/data:1", "VOLUME /kept"), rig.build("localhost/data:2", "VOLUME /added")
    up(rig, tmp_path, {"image": old})
    before = rig.inspect("range .Mounts}}{{.Name}}:{{.Destination}} {{end", "web-web-1")
    bench.see(bench.service())
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=new))
    succeeds(bench.act(Kind.ROLLBACK, bench.service(), version=old))
    assert rig.inspect("range .Mounts}}{{.Name}}:{{.Destination}} {{end", "web-web-1") == before


@pytest.mark.deep
def test_a_rollback_restores_the_hooks_and_inline_configs_that_a_release_has_changed(bench, rig, tmp_path):
    def release(word):
        hooks = [{"command": ["sh", "-c", f"echo {word} >/tmp/hooked"]}]
        up(rig, tmp_path, {"post_start": hooks, "configs": ["site"]}, configs={"site": {"content": word}})
        return bench.see(service).instances[0].definition

    service = bench.service()
    good = release("good")
    served = bench.substrate.observer.endpoint(service.spec).served
    eventually(lambda: served.get(service.spec.selector, Revision(version=IMAGE, definition=good)).files)
    assert release("bad") != good
    succeeds(act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=good))
    assert read(rig, "web-web-1", "/tmp/hooked", "/site") == ["good", "good"]
    started = rig.started("web-web-1")
    assert (release("good"), rig.started("web-web-1")) == (good, started)


@pytest.mark.deep
def test_compose_up_restores_a_name_that_a_rollback_could_not(bench, rig, tmp_path):
    service = bench.service()
    up(rig, tmp_path, {"container_name": "shop"})
    good = bench.see(service).instances[0].definition
    up(rig, tmp_path, {"container_name": "renamed"})
    assert "restore the file" in act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=good).detail
    up(rig, tmp_path, {"container_name": "shop"})
    assert rig.names() == ["shop"]


@pytest.mark.deep
def test_a_rollback_to_a_removed_network_stops_nothing(bench, rig, tmp_path):
    service = bench.service()
    up(rig, tmp_path, {"network_mode": None, "networks": ["old"]}, networks={"old": {}})
    good = bench.see(service).instances[0].definition
    up(rig, tmp_path, {"network_mode": None, "networks": ["new"]}, networks={"new": {}})
    rig.docker("network", "rm", "web_old")
    started = rig.started("web-web-1")
    outcome = act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=good)
    assert (outcome.code, rig.started("web-web-1")) == ("configuration_changed", started)


@pytest.mark.deep
def test_a_starting_container_reports_the_time_that_its_health_check_allows(bench, rig, tmp_path):
    up(rig, tmp_path, {"healthcheck": {"test": "false", "start_period": "900s"}})
    assert bench.see(bench.service()).instances[0].start_grace_s >= 900


@pytest.mark.deep
def test_a_container_that_compose_gave_up_on_is_down_and_started_only_on_request(bench, rig, tmp_path):
    db = {"image": IMAGE, "network_mode": "none", "healthcheck": {"test": "false", "interval": "500ms", "retries": 1}}
    with pytest.raises(AssertionError, match="unhealthy"):
        up(rig, tmp_path, {"depends_on": {"db": {"condition": "service_healthy"}}}, services={"db": db})
    service = bench.service()
    eventually(lambda: "did not start it" in bench.see(service).instances[0].detail)
    assert bench.see(service).status is ServiceStatus.DOWN
    call = bench.call(Kind.RESTART, service)
    automatic = bench.actuator.refusal(replace(call.request, source="reconciler"), service)
    assert "Compose gave up on one of its dependencies" in str(automatic)
    succeeds(bench.actuator.actuate(replace(call, request=replace(call.request, source="operator"))))
    assert rig.answers("web-web-1")


@pytest.mark.deep
def test_a_failed_job_is_rolled_back_only_on_request_and_is_never_run_again(bench, rig, tmp_path):
    job = {"entrypoint": ["sh", "-c", "echo $$VERSION; exit 1"], "labels": {"fleetwarden.job": "true"}}
    up(rig, tmp_path, job)
    service = bench.service()
    eventually(lambda: "job failed" in bench.see(service).instances[0].detail)
    first = bench.see(service).instances[0].definition
    up(rig, tmp_path, job | {"image": NEXT_IMAGE})
    eventually(lambda: "job failed" in bench.see(service).instances[0].detail)
    call = bench.call(Kind.ROLLBACK, service, version=IMAGE, definition=first)
    request = replace(call.request, revision=Revision(version=IMAGE, definition=first))
    assert "runs only on request" in str(bench.actuator.refusal(replace(request, source="deploy_watch"), service))
    assert not bench.actuator.actuate(replace(call, request=replace(request, source="operator"))).ok
    assert rig.docker("logs", "web-web-1").split() == ["2"]


@pytest.mark.deep
def test_a_requested_deploy_of_a_job_succeeds_when_it_completes(bench, rig, tmp_path):
    up(rig, tmp_path, {"entrypoint": ["sh", "-c", "test $$VERSION = 2"], "labels": {"fleetwarden.job": "true"}})
    service = bench.service()
    eventually(lambda: "job failed" in bench.see(service).instances[0].detail)
    call = bench.call(Kind.DEPLOY, service, version=NEXT_IMAGE)
    succeeds(bench.actuator.actuate(replace(call, request=replace(call.request, source="operator"))))
    assert (rig.names(), rig.inspect(".State.ExitCode", "web-web-1")) == (["web-web-1"], ["0"])


@pytest.mark.parametrize("policy", ["always", "no"])
@pytest.mark.deep
def test_a_failed_deploy_restarts_an_old_container_that_looks_like_a_job_once_it_is_stopped(
    bench, rig, tmp_path, policy
):
    other = {"image": IMAGE, "network_mode": "none", "restart": "always", "stop_grace_period": "1s"}
    up(rig, tmp_path, {"restart": policy}, services={"other": other})
    assert not bench.act(Kind.DEPLOY, bench.service(), version=rig.broken_image()).ok
    assert rig.version("web-web-1") == "1"
