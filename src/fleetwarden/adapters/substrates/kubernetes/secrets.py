"""Read the Secrets that a pod uses, where the plane may, so that their values can be masked in its output."""

import base64
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import PODS, Pod
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.secrets.redaction import OUTPUT_LABEL, withheld
from fleetwarden.domain.secrets.values import FILES_MAX, argument_variables, file_variables

WITHHELD = withheld("set rbac.readSecrets")


class PodSecrets:
    """Reads and caches the Secrets of pods, for one capture in one namespace."""

    def __init__(self, api: Api, namespace: str) -> None:
        self._api, self._namespace = api, namespace
        self._secrets: dict[str, dict[str, str]] = {}

    def of(self, pod: Pod) -> dict[str, str] | None:
        """Return the pod's Secrets and secret arguments as variables to mask.

        Returns None if a Secret or the pod cannot be read, unless the pod's label allows output. Informers do not keep
        these references, so the pod is read again: by a list, which every role may request.
        """
        variables: dict[str, str] = {}
        with suppress(FleetError):
            listed = self._get(PODS.path(self._namespace), fieldSelector=f"metadata.name={pod.metadata.name}")
            if found := next(iter(listed["items"]), None):
                containers = (*found["spec"].get("initContainers", ()), *found["spec"]["containers"])
                variables |= argument_variables(*(words for each in containers for words in _commands(each)))
                for name in sorted(set(_referenced_secret_names(found["spec"])))[:FILES_MAX]:
                    variables |= self._secret_variables(name)
                return variables
        return variables if as_boolean(pod.metadata.labels.get(OUTPUT_LABEL)) else None

    def _secret_variables(self, name: str) -> dict[str, str]:
        if name not in self._secrets:
            try:
                data = self._get(f"/api/v1/namespaces/{self._namespace}/secrets/{name}").get("data") or {}
            except NotFound:  # it is optional
                data = {}
            variables = self._secrets[name] = {}
            for key, encoded in data.items():
                content = base64.b64decode(encoded or "")
                if b"\n" not in content.strip():
                    variables[f"{name}/{key}"] = content.decode(errors="replace")
                variables |= {f"{name}/{field}": value for field, value in file_variables(key, content).items()}
        return self._secrets[name]

    def _get(self, path: str, **params: str) -> Any:
        return msgspec.json.decode(self._api.request("GET", path, params=params, timeout=2).content)


def _commands(container: Any) -> Iterator[list[str]]:
    """Yield the commands of a container, its probes and its lifecycle hooks.

    An HTTP request is written as a curl command.
    """
    yield [*container.get("command", ()), *container.get("args", ())]
    probes = (container.get(name, {}) for name in ("startupProbe", "readinessProbe", "livenessProbe"))
    for handler in (*probes, *container.get("lifecycle", {}).values()):
        if "exec" in handler:
            yield handler["exec"].get("command", [])
        elif "httpGet" in handler:
            headers = (f"{each['name']}: {each['value']}" for each in handler["httpGet"].get("httpHeaders", ()))
            yield ["curl", handler["httpGet"].get("path", "/"), *headers]


def _referenced_secret_names(node: object) -> Iterator[str]:
    """Yield the names of the Secrets in `env`, `envFrom`, and plain or projected volumes."""
    if isinstance(node, list):
        for item in node:
            yield from _referenced_secret_names(item)
    elif isinstance(node, dict):
        for key in ("secretKeyRef", "secretRef", "secret"):
            if key in node:
                yield from filter(None, map(node[key].get, ("name", "secretName")))
        for key in ("containers", "initContainers", "env", "envFrom", "valueFrom", "volumes", "projected", "sources"):
            yield from _referenced_secret_names(node.get(key))
