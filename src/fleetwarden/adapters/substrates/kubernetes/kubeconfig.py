"""Resolve a kubeconfig context, or the pod's service account, to an HTTP client.

lightkube provides TLS and authentication.  This module adds what kubectl has beyond that: merged files, `proxy-url`,
`tls-server-name`, and exec plugins of API version v1 or with client certificates.
"""

import base64
import json
import os
import re
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from importlib.util import find_spec
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import httpx2
import msgspec
import yaml
lazy from lightkube import ConfigError
lazy from lightkube.config.client_adapter import user_auth, verify_cluster
lazy from lightkube.config.models import Cluster, User

from fleetwarden._secret_files import read_token
from fleetwarden.adapters.tls import accept_older_ca, for_threads
from fleetwarden.domain.errors import Misconfigured, Refused, Retryable

IN_CLUSTER = "in-cluster"
SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
EXEC_TIMEOUT_S = 20
_TOKEN = re.compile(r"[!-~]+")
_PATHS = ("certificate-authority", "client-certificate", "client-key", "tokenFile")


def require_client() -> None:
    if find_spec("lightkube") is None:
        raise Misconfigured("the Kubernetes client is not installed", hint="pip install 'fleetwarden[kubernetes]'")


@dataclass(frozen=True, repr=False)
class Context:
    """A context with its cluster and user entries."""

    name: str
    cluster_name: str
    namespace: str
    cluster: Mapping[str, Any]
    user: Mapping[str, Any]

    def connect(self, environment: Mapping[str, str]) -> httpx2.Client:
        """Build a client, running the exec plugin if there is one."""
        require_client()
        try:
            if "as" in self.user:
                raise ValueError("impersonation is not supported")
            issued = self._run_credential_plugin(environment) if self.user.get("exec") else {}
            if token_file := self.user.get("tokenFile"):
                issued["token"] = self._read_token_file(Path(token_file))
            fields = {**self.user, "token": self.user.get("token") or None, **issued, "exec": None, "tokenFile": None}
            user = msgspec.convert(fields, User)
            if user.token is not None and not _TOKEN.fullmatch(user.token):
                # The server would never see it, so no 401 would ever replace this client.
                raise Retryable(
                    f"the token of context {self.name!r} is empty or malformed", hint="renew the credentials"
                )
            verify = verify_cluster(msgspec.convert(self.cluster, Cluster), user, Path)
            if self.cluster.keys() & {"certificate-authority", "certificate-authority-data"}:
                accept_older_ca(verify)
            return httpx2.Client(
                base_url=self.cluster["server"],
                verify=for_threads(verify),
                auth=user_auth(user),
                proxy=self.cluster.get("proxy-url"),
                trust_env=not _bypasses_proxy(httpx2.URL(self.cluster["server"]).host, environment),
                headers={"User-Agent": "fleetwarden"},
                limits=httpx2.Limits(max_connections=None),  # every watch occupies one
            )
        except ImportError as error:  # for a SOCKS proxy
            raise _invalid(f"the proxy-url of context {self.name!r} needs the package socksio: install it") from error
        except (ConfigError, OSError, ValueError, LookupError, TypeError, httpx2.InvalidURL) as error:
            raise _invalid(f"cannot use context {self.name!r}: {error}") from error

    def _read_token_file(self, file: Path) -> str:
        try:
            return read_token(file)
        except ValueError as error:  # also while the file is being replaced
            message = f"the token of context {self.name!r} is empty or malformed: {error}"
            raise Retryable(message, hint="renew the credentials") from error

    def _run_credential_plugin(self, environment: Mapping[str, str]) -> dict[str, str]:
        plugin = self.user["exec"]
        spec = {"interactive": False, **({"cluster": self.cluster} if plugin.get("provideClusterInfo") else {})}
        info = {"apiVersion": plugin["apiVersion"], "kind": "ExecCredential", "spec": spec}
        variables = {variable["name"]: variable["value"] for variable in plugin.get("env") or ()}
        failed = f"credential plugin {plugin['command']} of context {self.name!r}"
        try:
            done = subprocess.run(  # noqa: S603 -- the kubeconfig is trusted configuration
                [plugin["command"], *(plugin.get("args") or ())],
                env={**environment, **variables, "KUBERNETES_EXEC_INFO": json.dumps(info)},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=EXEC_TIMEOUT_S,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise Retryable(f"{failed} timed out after {EXEC_TIMEOUT_S} s") from None
        if done.returncode:
            raise Retryable(f"{failed} exited with code {done.returncode}: {done.stderr.strip()[-300:]}")
        try:
            status = json.loads(done.stdout)["status"]
            if status.get("token"):
                return {"token": status["token"]}
            return {
                "client-certificate-data": base64.b64encode(status["clientCertificateData"].encode()).decode(),
                "client-key-data": base64.b64encode(status["clientKeyData"].encode()).decode(),
            }
        except ValueError, LookupError, TypeError, AttributeError:
            raise ValueError(f"its credential plugin {plugin['command']} printed no valid ExecCredential") from None


class Kubeconfig:
    """The files in KUBECONFIG, else ~/.kube/config.  The first definition of a name wins."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        names = environment.get("KUBECONFIG") or f"{environment.get('HOME', '~')}/.kube/config"
        self._paths = [Path(name).expanduser().absolute() for name in names.split(os.pathsep) if name]
        self._cached: tuple[dict[Path, bytes], dict[str, Any]] = ({}, _merge_kubeconfigs({}))

    def context(self, name: str) -> Context:
        """Resolve a context from the files as they are now; "" is the current context.  Raises Refused."""
        config = self._read_merged_files()
        host = self._environment.get("KUBERNETES_SERVICE_HOST")
        name = name or config["current"] or (IN_CLUSTER if host else "")
        if name == IN_CLUSTER and host and name not in config["context"]:
            port = int(self._environment.get("KUBERNETES_SERVICE_PORT", "443"))
            server = str(httpx2.URL(scheme="https", host=host, port=port))
            cluster = {"server": server, "certificate-authority": str(SERVICE_ACCOUNT / "ca.crt")}
            return Context(name, IN_CLUSTER, "", cluster, {"tokenFile": str(SERVICE_ACCOUNT / "token")})
        if (entry := config["context"].get(name)) is None:
            known = ", ".join([*config["context"], *([IN_CLUSTER] if host else [])]) or "none"
            raise Refused(
                f"no {f'context {name!r}' if name else 'current context'} in {', '.join(map(str, self._paths))}",
                code="unknown_context",
                hint=f"set KUBECONFIG, or name another context; available: {known}",
            )
        cluster_name, user_name = str(entry.get("cluster")), str(entry.get("user") or "")
        if cluster_name not in config["cluster"] or (user_name and user_name not in config["user"]):
            raise _invalid(f"context {name!r} refers to an undefined cluster or user")
        user = config["user"].get(user_name, {})
        return Context(name, cluster_name, str(entry.get("namespace") or ""), config["cluster"][cluster_name], user)

    def _read_merged_files(self) -> dict[str, Any]:
        try:
            contents = {path: path.read_bytes() for path in self._paths if path.exists()}
        except OSError as error:
            raise _invalid(f"cannot read {error.filename}: {error.strerror}") from error
        if contents != self._cached[0]:
            self._cached = contents, _merge_kubeconfigs(contents)
        return self._cached[1]


def _bypasses_proxy(host: str, environment: Mapping[str, str]) -> bool:
    """Whether kubectl would bypass the proxy for this host.

    Unlike the HTTP client, kubectl never proxies loopback, and accepts networks in NO_PROXY.
    """
    try:
        address = ip_address(host)
    except ValueError:
        return host == "localhost"
    for entry in (environment.get("NO_PROXY") or environment.get("no_proxy", "")).split(","):
        with suppress(ValueError):
            if address in ip_network(entry.strip(), strict=False):
                return True
    return address.is_loopback


def _merge_kubeconfigs(contents: Mapping[Path, bytes]) -> dict[str, Any]:
    merged: dict[str, Any] = {"current": "", "context": {}, "cluster": {}, "user": {}}
    for path, content in contents.items():
        try:
            document = yaml.safe_load(content) or {}
            merged["current"] = merged["current"] or str(document.get("current-context") or "")
            for section in ("context", "cluster", "user"):
                for item in document.get(f"{section}s") or ():
                    entry = dict(item.get(section) or {})
                    entry |= {key: str(path.parent / entry[key]) for key in _PATHS if entry.get(key)}
                    if (plugin := entry.get("exec")) and "/" in plugin["command"]:
                        plugin["command"] = str(path.parent / plugin["command"])
                    merged[section].setdefault(str(item["name"]), entry)
        except (yaml.YAMLError, AttributeError, LookupError, TypeError, ValueError) as error:
            mark = getattr(error, "problem_mark", None)  # the parser's own message could quote a credential
            raise _invalid(f"invalid kubeconfig {path}{f':{mark.line + 1}' if mark else ''}") from None
    return merged


def _invalid(message: str) -> Refused:
    return Refused(message, code="invalid_kubeconfig", hint="check it with `kubectl config view`")
