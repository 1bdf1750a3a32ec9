"""Recognise the workloads that the plane depends on: its own, and that of its store."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from urllib.parse import parse_qs, urlsplit

from fleetwarden.adapters.substrates.kubernetes import kubeconfig
from fleetwarden.adapters.substrates.kubernetes.objects import Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.registry.labels import PROTECTED, is_protected


class SelfTarget:
    """The plane's own pod, and the cluster DNS name of its store.  Outside a cluster, only the label counts."""

    def __init__(self, environment: Mapping[str, str], store_url: str) -> None:
        self._pod = self._namespace = ""
        if environment.get("KUBERNETES_SERVICE_HOST"):
            with suppress(OSError):
                self._namespace = (kubeconfig.SERVICE_ACCOUNT / "namespace").read_text().strip()
                self._pod = environment.get("HOSTNAME", "")
        self._store: list[str] = []  # [POD.]SERVICE[.NAMESPACE[.svc…]]
        with suppress(ValueError):
            parts = urlsplit(store_url)
            self._store = parse_qs(parts.query).get("host", [parts.hostname or ""])[0].split(".")

    def check(self, spec: KubernetesSpec, workload: Workload, pods: Collection[Pod]) -> None:
        """Raise Refused if the workload is part of the plane."""
        names = {pod.metadata.name for pod in pods}
        beside = spec.namespace == self._namespace
        if is_protected(workload.metadata.labels):
            role = f"labelled {PROTECTED}"
        elif beside and self._pod in names:
            role = "this plane"
        elif self._namespace and self._serves_store(spec, names, beside=beside):
            role = "the plane's store"
        else:
            return
        raise Refused(f"{spec} is {role}", code="self_target", hint="change it with kubectl or Helm")

    def _serves_store(self, spec: KubernetesSpec, pods: Collection[str], *, beside: bool) -> bool:
        """Whether the store's host name refers to this workload or one of its pods.

        The plane may not read Services, so it relies on the convention that a Service is named after its workload.
        """
        for names, length in (({spec.name}, 1), (pods, 2)):
            if self._store[:1] and self._store[0] in names:
                namespace = self._store[length : length + 1]
                return namespace == [spec.namespace] if namespace else beside
        return False
