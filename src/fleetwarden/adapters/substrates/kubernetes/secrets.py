"""Read the Secrets that a pod uses, where the plane may, so that their values can be masked in its output."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.kubernetes.objects import PODS
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.secret_values import FILES_MAX, file_variables

__all__ = ["PodSecrets"]


class PodSecrets:
    """For one capture in one namespace. `read` gets a path from the API server."""

    def __init__(self, read: Callable[[str], bytes], namespace: str) -> None:
        self._read, self._namespace = read, namespace
        self._objects: dict[str, dict[str, Any]] = {}

    def of(self, pod: str) -> dict[str, str]:
        """Their contents as variables. Informers do not keep these references, so the pod is read again."""
        variables = {}
        for name in sorted(set(_references(self._get(PODS.path(self._namespace, pod)).get("spec"))))[:FILES_MAX]:
            data = self._get(f"/api/v1/namespaces/{self._namespace}/secrets/{name}").get("data") or {}
            for key, encoded in data.items():
                content = base64.b64decode(encoded or "")
                if b"\n" not in content.strip():
                    variables[f"{name}/{key}"] = content.decode(errors="replace")
                variables |= {f"{name}/{field}": value for field, value in file_variables(key, content).items()}
        return variables

    def _get(self, path: str) -> dict[str, Any]:
        if path not in self._objects:
            try:
                self._objects[path] = msgspec.json.decode(self._read(path))
            except FleetError:  # it is gone, or not granted
                self._objects[path] = {}
        return self._objects[path]


def _references(node: object) -> Iterator[str]:
    """The Secrets of `env`, `envFrom`, and plain or projected volumes."""
    if isinstance(node, list):
        for item in node:
            yield from _references(item)
    elif isinstance(node, dict):
        for key in ("secretKeyRef", "secretRef", "secret"):
            if key in node:
                yield from filter(None, map(node[key].get, ("name", "secretName")))
        for key in ("containers", "initContainers", "env", "envFrom", "valueFrom", "volumes", "projected", "sources"):
            yield from _references(node.get(key))
