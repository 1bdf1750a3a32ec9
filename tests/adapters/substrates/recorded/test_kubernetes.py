"""The judgement of Deployments, from the replies of a real cluster."""

import json
import time
from contextlib import closing

import msgspec
import pytest

from fleetwarden.adapters.substrates.kubernetes.objects import Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.adapters.substrates.kubernetes.status import observation
from fleetwarden.domain.availability.allowance import with_allowance
from fleetwarden.domain.availability.judgement import judge
from fleetwarden.domain.availability.outages import Shortage, is_overdue
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from tests.adapters.substrates.kubernetes.bench import KubernetesBench
from tests.adapters.substrates.recorded import replies
from tests.kubernetes_rig.cluster import until, workload_spec

FAILS = {"tcpSocket": {"port": 81}}
MOUNTED = {"readinessProbe": FAILS, "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
DISK = {"volumes": [{"name": "data", "hostPath": {"path": "/mnt"}}]}
CASES = {  # container and pod fields; the judgement, whether a run is starting, and whether it is protected
    "ready": ({}, {}, ("serving", False, False)),
    "never-ready": (MOUNTED, {"volumes": [{"name": "data", "emptyDir": {}}]}, ("starting", True, False)),
    "recovering": (MOUNTED, DISK, ("starting", True, True)),
    "crash-loop": (MOUNTED | {"command": ["false"]}, DISK, ("down", False, False)),
    "no-secret": (
        MOUNTED,
        {"volumes": [{"name": "data", "secret": {"secretName": "absent"}}]},
        ("starting", False, False),
    ),
    "no-node": ({}, {"nodeSelector": {"absent": "1"}}, ("down", False, False)),
    "startup-probe": ({"startupProbe": FAILS | {"failureThreshold": 60}}, {}, ("starting", True, False)),
}
EXPECTED = {name: case[-1] for name, case in CASES.items()}


def observed(recording, name):
    spec = KubernetesSpec(cluster="test", context="test", namespace="test", workload_kind="Deployment", name=name)
    service = Service(name=name, spec=spec)
    workload, pods = msgspec.json.decode(json.dumps(recording[name]), type=tuple[Workload, list[Pod]])
    return service, with_allowance(service, observation(service, workload, pods, recording["at"] * SECOND), (), ())


def judgements(recording):
    def judged(service, seen):
        pods = seen.instances
        return judge(service, seen), any(each.starting_since for each in pods), any(each.protected for each in pods)

    return {name: judged(*observed(recording, name)) for name in CASES}


def test_recorded_replies_are_judged():
    assert judgements(replies.load("kubernetes")) == EXPECTED


@pytest.mark.parametrize(
    ("name", "due_s"), [("never-ready", 60), ("no-secret", 60), ("recovering", 60), ("startup-probe", 600)]
)
def test_an_outage_is_overdue_after_a_minute_or_its_startup_probe(name, due_s):
    service, seen = observed(replies.load("kubernetes"), name)
    since = seen.instances[0].starting_since or seen.observed_at
    shortages = (Shortage(since=since, seen_at=since + each * SECOND, outage=True) for each in (due_s - 1, due_s))
    assert [is_overdue(each, service, seen, 60 * SECOND) for each in shortages] == [False, True]


@pytest.mark.needs("kubernetes")
def test_a_deleted_workload_is_removed(kube, tmp_path):
    kube.create(replicas=0)
    kube.delete()
    with closing(KubernetesBench(tmp_path, kube)) as bench:
        assert judge(bench.service(), bench.see(bench.service())) == "removed"


@pytest.mark.deep
@pytest.mark.needs("kubernetes")
def test_a_cluster_still_replies_as_recorded(kube):
    def record():
        return {name: [kube.get(name), kube.pods(name)] for name in CASES} | {"at": int(time.time())}

    for name, (container, pod, _) in CASES.items():
        template = workload_spec(name, 1, container)["template"]
        template["spec"] |= pod
        kube.create(name, 1, wait=False, template=template)
    recording = until(lambda: judgements(found := record()) == EXPECTED and found, lambda: judgements(record()))
    replies.save("kubernetes", recording)
