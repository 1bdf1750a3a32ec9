"""A real cluster, set up and inspected as its administrator and never through the product.

The product gets the service account and roles of the Helm chart.  The default kubeconfig is never read.
"""

import base64
import json
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path

import httpx2
import yaml

ROOT = Path(__file__).resolve().parents[2]
SCRIPT, CHART = ROOT / "scripts/rigs/kubernetes.sh", ROOT / "deploy/helm/fleetwarden"
TOOLS = os.environ.get("RIG_TOOLS", f"{sys.prefix}/rig-tools")
ENV = {**os.environ, "RIG_TOOLS": TOOLS, "PATH": f"{TOOLS}/kubernetes/bin:{os.environ['PATH']}"}
V1, V2, MISSING = "localhost/busybox:1", "localhost/busybox:2", "localhost/busybox:missing"
VERSIONS = {
    **dict.fromkeys(("Deployment", "StatefulSet", "ReplicaSet", "DaemonSet"), "apps/v1"),
    **dict.fromkeys(("Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"), "rbac.authorization.k8s.io/v1"),
    "HorizontalPodAutoscaler": "autoscaling/v2",
    "PodDisruptionBudget": "policy/v1",
    "EndpointSlice": "discovery.k8s.io/v1",
    "APIService": "apiregistration.k8s.io/v1",
    "ScaledObject": "keda.sh/v1alpha1",
    "CustomResourceDefinition": "apiextensions.k8s.io/v1",
}
CLUSTER_SCOPED = {
    "Namespace",
    "PersistentVolume",
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "APIService",
}


def until(condition, describe=lambda: "", patience_s=120):
    """Wait for a true value and return it."""
    deadline = time.monotonic() + patience_s
    while not (value := condition()):
        assert time.monotonic() < deadline, describe()
        time.sleep(0.1)
    return value


def run(*command, check=True, **options):
    done = subprocess.run(command, env=ENV, capture_output=True, text=True, timeout=900, check=False, **options)
    assert not (check and done.returncode), (command, done.stdout, done.stderr)
    return done.stdout if check else done


def render(*options, check=True):
    common = ["--kubeconfig", os.devnull, "--set", "image.repository=localhost/fleetwarden", "-n", "placeholder"]
    return run("helm", "template", "plane", CHART, *common, *options, check=check)


@cache
def chart_rbac(settings):
    return render("--show-only", "templates/rbac.yaml", "--set", settings)


class Cluster:
    def __init__(self, kubeconfig, folder, *, private):
        self.kubeconfig, self.folder, self.private = kubeconfig, folder, private
        view = json.loads(self.kubectl("config", "view", "--minify", "--flatten", "-o", "json"))
        self.entry, self.admin = view["clusters"][0]["cluster"], view["users"][0]["user"]
        pem = folder / "admin.pem"
        pem.write_bytes(
            b"".join(base64.b64decode(self.admin[f"client-{part}-data"]) for part in ("certificate", "key"))
        )
        tls = self.tls()
        tls.load_cert_chain(pem)
        self.http = httpx2.Client(base_url=self.entry["server"], verify=tls, timeout=120, trust_env=False)

    def tls(self):
        return ssl.create_default_context(cadata=base64.b64decode(self.entry["certificate-authority-data"]).decode())

    def kubectl(self, *words, **options):
        return run("kubectl", "--kubeconfig", self.kubeconfig, "--cache-dir", self.folder / "cache", *words, **options)

    @contextmanager
    def namespace(self, folder):
        namespace = Namespace(self, folder)
        try:
            yield namespace
        finally:
            for kind in ("Deployment", "StatefulSet"):  # the namespace controller would wait 5 s
                self.http.delete(namespace.path(kind))
            for path in namespace.cluster_objects:
                self.http.delete(path)


class Namespace:
    def __init__(self, cluster, folder):
        self.cluster, self.name, self.cluster_objects = cluster, f"fw-{uuid.uuid4().hex[:8]}", []
        self.kubeconfig = folder / f"{self.name}.kubeconfig"
        self.environment = {"KUBECONFIG": str(self.kubeconfig)}
        self.apply("Namespace", self.name)
        self.grant("rbac.mode=act,rbac.readNodes=true")
        self.token = self.new_token()
        self.write_kubeconfig()

    def path(self, kind, name=""):
        api = f"/apis/{VERSIONS[kind]}" if kind in VERSIONS else "/api/v1"
        scope = "" if kind in CLUSTER_SCOPED else f"/namespaces/{self.name}"
        return f"{api}{scope}/{kind.lower()}s/{name}".rstrip("/")

    def send(self, method, kind, name="", **options):
        response = self.cluster.http.request(method, self.path(kind, name), **options)
        assert response.is_success, response.text
        return response.json()

    def apply(self, kind, name, /, metadata=None, **fields):
        body = {"apiVersion": VERSIONS.get(kind, "v1"), "kind": kind, "metadata": {"name": name, **(metadata or {})}}
        if kind in CLUSTER_SCOPED - {"CustomResourceDefinition"}:
            self.cluster_objects.append(self.path(kind, name))
        params, headers = {"fieldManager": "test", "force": True}, {"Content-Type": "application/apply-patch+yaml"}
        return self.send("PATCH", kind, name, json=body | fields, params=params, headers=headers)

    def get(self, name="web", kind="Deployment"):
        return self.send("GET", kind, name)

    def patch(self, body, name="web", kind="Deployment"):
        return self.send("PATCH", kind, name, json=body, headers={"Content-Type": "application/merge-patch+json"})

    def delete(self, name="web", kind="Deployment"):
        self.send("DELETE", kind, name)

    def kubectl(self, *words, **options):
        return self.cluster.kubectl("-n", self.name, *words, **options)

    def helm(self, *words, **options):
        return run("helm", "--kubeconfig", self.cluster.kubeconfig, "-n", self.name, *words, **options)

    def grant(self, settings):
        for manifest in yaml.safe_load_all(chart_rbac(settings).replace("placeholder", self.name)):
            self.apply(manifest["kind"], manifest["metadata"]["name"], **manifest)
        until(lambda: self.allowed("list") and self.allowed("patch") == ("mode=act" in settings))

    def allow_proxy(self):
        """A plane outside the cluster reaches its pods through the API server."""
        self.apply("Role", "proxy", rules=[{"apiGroups": [""], "resources": ["pods/proxy"], "verbs": ["get"]}])
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "proxy"}
        self.apply("RoleBinding", "proxy", roleRef=role, subjects=[{"kind": "ServiceAccount", "name": "plane"}])

    def allowed(self, verb):
        attributes = {"verb": verb, "group": "apps", "resource": "deployments", "namespace": self.name}
        review = {"spec": {"user": f"system:serviceaccount:{self.name}:plane", "resourceAttributes": attributes}}
        response = self.cluster.http.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", json=review)
        return response.json()["status"]["allowed"]

    def new_token(self):
        return self.send("POST", "ServiceAccount", "plane/token", json={"spec": {}})["status"]["token"]

    def write_kubeconfig(self, *, server=None, user=None, cluster="test"):
        config = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": cluster, "user": "plane"}}],
            "clusters": [{"name": cluster, "cluster": {"server": server} if server else self.cluster.entry}],
            "users": [{"name": "plane", "user": user or {"token": self.token}}],
        }
        self.kubeconfig.with_suffix(".new").write_text(json.dumps(config))
        self.kubeconfig.with_suffix(".new").replace(self.kubeconfig)

    def block(self, name="web", kind="Deployment", **fields):
        """The `kubernetes:` block of a workload."""
        identity = {"cluster": "test", "context": "test", "namespace": self.name, "workload_kind": kind, "name": name}
        return {**identity, "stable_s": 0, **fields}

    def create(self, name="web", replicas=2, kind="Deployment", *, wait=True, container=None, sidecar=False, **spec):
        until(lambda: self.cluster.http.get(self.path("ServiceAccount", "default")).is_success)
        self.apply(kind, name, spec=workload_spec(name, replicas, container, sidecar=sidecar) | spec)
        return self.settle(name, kind) if wait else None

    def settle(self, name="web", kind="Deployment"):
        """Wait for the rollout to finish, and return the workload."""

        def finished():
            found = self.get(name, kind)
            counts = {found["status"].get(field, 0) for field in ("replicas", "updatedReplicas", "readyReplicas")}
            current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
            return current and counts == {found["spec"]["replicas"]} == {len(self.pods(name))} and found

        return until(finished, lambda: self.kubectl("describe", f"{kind},pods"))

    def pods(self, name="web"):
        items = self.send("GET", "Pod", params={"labelSelector": f"app={name}"})["items"]
        return [pod for pod in items if "deletionTimestamp" not in pod["metadata"]]

    def replicas(self, name="web", kind="Deployment"):
        return self.get(name, kind)["spec"]["replicas"]

    def image(self, name="web", kind="Deployment"):
        return self.get(name, kind)["spec"]["template"]["spec"]["containers"][-1]["image"]

    def generation(self, name="web", kind="Deployment"):
        return self.get(name, kind)["metadata"]["generation"]

    def hpa(self, name="web", minimum=1):
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
        spec = {"scaleTargetRef": target, "minReplicas": minimum, "maxReplicas": 6}
        self.apply("HorizontalPodAutoscaler", f"{name}-hpa", spec=spec)

    def scaled_object(self, name="web"):
        """A KEDA object under a schemaless definition.  KEDA itself does not run."""
        if not self.cluster.http.get(self.path("ScaledObject")).is_success:
            schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
            names = {"plural": "scaledobjects", "kind": "ScaledObject"}
            spec = {"group": "keda.sh", "scope": "Namespaced", "names": names, "versions": versions}
            self.apply("CustomResourceDefinition", "scaledobjects.keda.sh", spec=spec)
            until(lambda: self.cluster.http.get(self.path("ScaledObject")).is_success)
        triggers = [{"type": "cpu", "metricType": "Utilization", "metadata": {"value": "60"}}]
        self.apply("ScaledObject", f"{name}-keda", spec={"scaleTargetRef": {"name": name}, "triggers": triggers})


def workload_spec(name, replicas, container=None, *, sidecar=False):
    main = {"name": "main", "image": V1, "imagePullPolicy": "Never", **(container or {})}
    others = [{"name": "sidecar", "image": V1, "command": ["sleep", "9999"]}] if sidecar else []
    pod = {"containers": [*others, main], "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": False}
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": pod}
    return {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}


@contextmanager
def running_cluster():
    """The cluster of FLEETWARDEN_TEST_KUBECONFIG, else a private one behind a loopback port."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fw-kube-", dir="/tmp")))
        kubeconfig = chosen = os.environ.get("FLEETWARDEN_TEST_KUBECONFIG")
        if not chosen:
            stack.callback(run, SCRIPT, "down", folder)
            run(SCRIPT, "up", folder)
            listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            relay = [
                SCRIPT,
                "run",
                folder,
                sys.executable,
                Path(__file__).with_name("relay.py"),
                str(listener.fileno()),
            ]
            stack.enter_context(subprocess.Popen(relay, stdin=subprocess.PIPE, pass_fds=[listener.fileno()]))
            kubeconfig = folder / "admin.conf"
            inside = (folder / "state/admin.conf").read_text()
            kubeconfig.write_text(inside.replace(":6443", f":{listener.getsockname()[1]}"))
        cluster = Cluster(kubeconfig, folder, private=not chosen)
        with cluster.http:
            yield cluster
