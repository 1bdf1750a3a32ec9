"""The `kubernetes:` block and kubeconfig files."""

import base64
import json
import shutil
import ssl
import subprocess
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.kubeconfig import Context, Kubeconfig
from fleetwarden.adapters.substrates.kubernetes.provider import KubernetesProvider
from fleetwarden.domain.errors import FleetError, Refused, Retryable
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.registry.parser import read_fleet

BLOCK = {"cluster": "prod", "context": "prod", "namespace": "shop", "workload_kind": "Deployment", "name": "web"}
SCALING = {"min": 1, "max": 5, "signal": "cpu", "target": 50}


def read(*entries):
    registry = located({"version": 1, "services": list(entries)}, "fleet.yml", 1)
    return read_fleet(registry, None, "/", "", parsers={"kubernetes": KubernetesProvider()})


@pytest.mark.parametrize(
    ("block", "entry", "message"),
    [
        ({"workload_kind": "DaemonSet"}, {}, "expected Deployment or StatefulSet"),
        ({"name": "../secrets"}, {}, "invalid kubernetes name"),
        ({"namespace": ""}, {}, "namespace"),
        ({"namepsace": "x"}, {}, "did you mean"),
        ({"controller_mode": "auto"}, {}, "external_hpa"),
        ({"quorum": 2}, {}, "StatefulSets only"),
        ({"workload_kind": "StatefulSet", "quorum": 2}, {"scaling": SCALING}, "scaled manually"),
        ({"workload_kind": "StatefulSet", "quorum": 2, "controller_mode": "hpa"}, {}, "scaled manually"),
        ({"controller_mode": "hpa"}, {"scaling": {**SCALING, "controller_mode": "native"}}, "keep one"),
        ({}, {"version": "1.2"}, "only a tag"),
    ],
)
def test_an_invalid_entry_is_rejected(block, entry, message):
    fleet = read({"name": "web", "kubernetes": BLOCK | block, **entry})
    assert fleet.rejected == ("web",)
    assert message in fleet.problems[0].reason


def test_a_workload_belongs_to_one_service():
    assert read({"name": "a", "kubernetes": BLOCK}, {"name": "b", "kubernetes": BLOCK}).rejected == ("b",)


def test_the_scaling_block_inherits_the_controller_mode():
    fleet = read({"name": "web", "kubernetes": BLOCK | {"controller_mode": "hpa"}, "scaling": SCALING})
    assert (
        fleet.services["web"].scaling.controller_mode == fleet.catalogue.units["web"].controller_mode == "external_hpa"
    )


def test_kubeconfigs_are_merged_and_paths_are_relative_to_their_file(tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    first.write_text("{current-context: a, users: null, contexts: [{name: a, context: {cluster: c}}]}")
    second.write_text(
        "{current-context: b, contexts: [{name: a, context: {cluster: other}}],"
        " clusters: [{name: c, cluster: {certificate-authority: ca.pem}}]}"
    )
    config = Kubeconfig({"KUBECONFIG": f"{first}:{tmp_path}/absent:{second}"})
    assert config.context("").cluster == {"certificate-authority": f"{tmp_path}/ca.pem"}
    with pytest.raises(Refused, match=r"no context 'in-cluster'.*available: a"):
        config.context("in-cluster")


@pytest.mark.parametrize("text", ["users: [{token: s3cret", "- s3cret", "users: s3cret", "contexts: [{s3cret: 1}]"])
def test_a_malformed_kubeconfig_is_named_but_not_quoted(tmp_path, text):
    (tmp_path / "config").write_text(text)
    with pytest.raises(Refused, match=r"invalid kubeconfig .*/config") as caught:
        Kubeconfig({"KUBECONFIG": f"{tmp_path}/config"}).context("")
    assert "s3cret" not in str(caught.value).replace(str(tmp_path), "")


@pytest.mark.needs("kubernetes")
def test_exec_plugins_may_issue_certificates_and_their_failures_are_reported(kube):
    parts = {
        part: base64.b64decode(kube.cluster.admin[f"client-{part}-data"]).decode() for part in ("certificate", "key")
    }
    issued = json.dumps({"status": {f"client{part.title()}Data": pem for part, pem in parts.items()}})

    def request(script):
        plugin = {"apiVersion": "client.authentication.k8s.io/v1", "command": "sh", "args": ["-c", script]}
        kube.write_kubeconfig(user={"exec": {**plugin, "env": [{"name": "ISSUED", "value": issued}]}})
        with closing(Api(kube.environment)) as api:
            return api.request("GET", "/api/v1/nodes").json()

    assert request('test -n "$KUBERNETES_EXEC_INFO" && printenv ISSUED')["kind"] == "NodeList"
    with pytest.raises(FleetError, match="exited with code 1: log in first"):
        request("echo log in first >&2; exit 1")
    for output in ("", "{}", "[]", '{"status": null}', '{"status": {}}'):
        with pytest.raises(FleetError, match="cannot use context 'test': its credential plugin sh printed no valid"):
            request(f"echo '{output}'")


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_a_ca_that_plain_openssl_made_is_trusted(tmp_path):
    def openssl(words):
        subprocess.run(["openssl", *words.split()], cwd=tmp_path, check=True, capture_output=True)

    key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    (tmp_path / "names").write_text("subjectAltName=IP:127.0.0.1")
    openssl(f"req -x509 {key} -keyout ca.key -out ca.pem -subj /CN=ca")
    openssl(f"req {key} -keyout server.key -out server.csr -subj /CN=server")
    openssl("x509 -req -in server.csr -CA ca.pem -CAkey ca.key -extfile names -out server.pem")
    served = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    served.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        server.socket = served.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        cluster = {
            "server": f"https://127.0.0.1:{server.server_port}",
            "certificate-authority": str(tmp_path / "ca.pem"),
        }
        config = {
            "contexts": [{"name": "old", "context": {"cluster": "old", "user": "old"}}],
            "clusters": [{"name": "old", "cluster": cluster}],
            "users": [{"name": "old", "user": {"token": "x"}}],
        }
        (tmp_path / "config").write_text(json.dumps(config))
        with Kubeconfig({"KUBECONFIG": str(tmp_path / "config")}).context("old").connect({}) as client:
            assert client.get("/").status_code == 501


@pytest.mark.parametrize(
    ("server", "proxied"), [("127.0.0.1", False), ("localhost", False), ("10.96.0.1", False), ("192.0.2.1", True)]
)
def test_loopback_and_the_networks_in_no_proxy_bypass_a_proxy(monkeypatch, server, proxied):
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:9")
    context = Context("c", "c", "", {"server": f"https://{server}:6443"}, {"token": "t"})
    with context.connect({"NO_PROXY": ".svc, 10.96.0.0/12"}) as client:  # it sends nothing
        assert client.trust_env is proxied


def test_a_socks_proxy_names_the_missing_package(monkeypatch):
    monkeypatch.setitem(sys.modules, "socksio", None)
    context = Context("c", "c", "", {"server": "https://127.0.0.1:6443", "proxy-url": "socks5://127.0.0.1:9"}, {})
    with pytest.raises(Refused, match="needs the package socksio"):
        context.connect({})


@pytest.mark.parametrize("content", ["", "two\nlines"])
def test_a_token_file_that_is_being_rewritten_is_read_again(tmp_path, content):
    (tmp_path / "token").write_text(content)
    context = Context("c", "c", "", {"server": "https://127.0.0.1:6443"}, {"tokenFile": str(tmp_path / "token")})
    with pytest.raises(Retryable, match="the token of context 'c' is empty or malformed"):
        context.connect({})
    (tmp_path / "token").write_text("renewed\n")
    context.connect({}).close()
