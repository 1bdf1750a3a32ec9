"""List workloads as registry entries, and fetch autoscaler manifests for `import hpa`."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress

import msgspec

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import (
    ACTION,
    SCALERS,
    USED_VERSION,
    WORKLOADS,
    ZEROED,
    Metadata,
    Object,
    Resource,
    Workload,
)
from fleetwarden.adapters.substrates.kubernetes.spec import OBJECT_NAME
from fleetwarden.domain.errors import Misconfigured, NotFound, Refused
from fleetwarden.domain.identifiers import digest, name_problem
from fleetwarden.domain.parsing.spellings import as_boolean, as_list
from fleetwarden.domain.registry.labels import PROTECTED, LabelRequests, invalid_switches, settings_among
from fleetwarden.domain.secrets.redaction import OUTPUT_LABEL
from fleetwarden.ports.substrates import Discovery

ALL, ANNOTATED = "*", "fleetwarden/*"  # selectors beside those of Kubernetes; the second needs a setting of ours
_DAEMON_SETS = Resource("DaemonSet", "/apis/apps/v1", "daemonsets", Object)
_RESERVED = frozenset((ACTION, ZEROED, USED_VERSION, PROTECTED, OUTPUT_LABEL))


class _AnnotatedMetadata(Metadata):
    """Object metadata with all of its annotations, which no cache should keep."""

    annotations: dict[str, str] = msgspec.field(default_factory=dict)  # type: ignore[assignment]


class _Annotated(Workload):
    metadata: _AnnotatedMetadata

    @property
    def settings(self) -> dict[str, str]:
        """The workload's settings. Its own annotations override its labels and its pod template's annotations."""
        found = {**self.spec.template.metadata.annotations, **self.metadata.labels, **self.metadata.annotations}
        return settings_among(found, _RESERVED)

    @property
    def requests(self) -> LabelRequests:
        """The warnings about its yes-or-no labels."""
        own = invalid_switches(self.metadata.labels, PROTECTED)
        of_pods = invalid_switches(self.spec.template.metadata.labels, OUTPUT_LABEL)
        return LabelRequests(unhonoured=own | of_pods, guards=tuple(own))


_WORKLOADS = {kind: Resource(kind, each.api, each.plural, _Annotated) for kind, each in WORKLOADS.items()}


def discover(environment: Mapping[str, str], options: Mapping[str, str]) -> Discovery:
    """List workloads as registry entries without `replicas` or `version`, so loading them changes nothing."""
    if "endpoint" in options:
        raise Misconfigured("--endpoint does not apply to Kubernetes", hint="use --context")
    given = options.get("namespace") or environment.get("FLEET_ACTUATOR_K8S_NAMESPACE", "")
    namespaces = list(dict.fromkeys(as_list(given) or filter(None, [given])))
    for namespace in namespaces:
        if not OBJECT_NAME.fullmatch(namespace):
            raise Misconfigured(f"invalid namespace: {namespace!r}; expected lowercase letters, digits and '-'")
    with closing(Api(environment, options.get("context", ""))) as api:
        try:
            return _discover(api, namespaces, options.get("selector", ""))
        except Refused as error:
            if namespaces or error.code != "missing_permission":
                raise
            raise Refused(error.message, code=error.code, hint="select one namespace with --namespace") from error


def _discover(api: Api, namespaces: Sequence[str], selector: str) -> Discovery:
    """List the workloads in the namespaces, or else in all namespaces but those of the system."""
    context, scopes = api.context(), namespaces or [""]
    needs_settings, selector = selector == ANNOTATED, "" if selector in (ALL, ANNOTATED) else selector
    modes = {
        (scaler.metadata.namespace, *scaler.index): mode
        for mode, resource in reversed(SCALERS.items())  # a ScaledObject outranks the HPA that KEDA creates for it
        for namespace in scopes
        for scaler in api.list(resource, namespace)[0]
    }
    listed = [
        (kind, item)
        for kind, found in _WORKLOADS.items()
        for namespace in scopes
        for item in api.list(found, namespace, selector)[0]
        if not needs_settings or item.settings
    ]
    names = Counter(workload.metadata.name for _, workload in listed)
    services: dict[str, Mapping[str, object]] = {}
    notes, ids, unprobed, labels, images = [], {}, [], {}, {}
    requests = {}
    for kind, workload in listed:
        found = workload.metadata
        label = f"{kind} {found.namespace}/{found.name}"
        name = found.name if names[found.name] == 1 else f"{found.name}.{found.namespace}"
        while name in services:
            name += f".{kind.lower()}"
        if name_problem(name) and not name_problem(found.name):  # too long with its namespace
            name = f"{name[:54]}-{digest(label)[-8:]}"
        if reason := _skip_reason(workload, namespaces) or name_problem(name):
            notes.append(f"skipped {label}: {reason}")
            continue
        block = {"cluster": context.cluster_name, "context": context.name, "namespace": found.namespace}
        block |= {"workload_kind": kind, "name": found.name}
        if mode := modes.get((found.namespace, kind, found.name)):
            block["controller_mode"] = mode
        if main := workload.container(""):
            images[name] = workload.spec.template.images[main]
        else:
            notes.append(f"{label} has several containers: set kubernetes.container before deploying an image")
        services[name] = {"name": name, "kubernetes": block}
        ids[name], labels[name] = f"{context.cluster_name} {label}", workload.settings
        if workload.requests.unhonoured:
            requests[name] = workload.requests
        unprobed += [] if workload.spec.template.probed else [name]
    if unprobed:
        notes.append(f"without a probe, a hang goes unnoticed; add a readinessProbe to: {', '.join(sorted(unprobed))}")
    with suppress(Refused):  # the roles that we ship cannot list them
        notes += [
            f"skipped DaemonSet {item.metadata.namespace}/{item.metadata.name}: unsupported kind"
            for namespace in scopes
            for item in api.list(_DAEMON_SETS, namespace, selector)[0]
        ]
    return Discovery(
        services=tuple(services[name] for name in sorted(services)),
        notes=tuple(notes),
        ids=ids,
        labels=labels,
        images=images,
        requests=requests,
        all_selector={
            "selector": ALL,
            "context": context.name,
            **({"namespace": ",".join(namespaces)} if namespaces else {}),
        },
    )


def _skip_reason(workload: Workload, namespaces: Sequence[str]) -> str:
    found = workload.metadata
    if not namespaces and found.namespace.startswith("kube-"):
        return "system namespace; select it with --namespace"
    if found.owner_references:
        return f"managed by {found.owner_references[0].kind} {found.owner_references[0].name}"
    own = found.labels.get("app.kubernetes.io/name") == "fleetwarden" or as_boolean(found.labels.get(PROTECTED))
    return "it is part of a fleetwarden plane" if own else ""


def autoscaler_manifest(environment: Mapping[str, str], context: str, namespace: str, name: str) -> bytes:
    """The HorizontalPodAutoscaler of that name as JSON, else the ScaledObject."""
    with closing(Api(environment, context)) as api:
        for resource in reversed(SCALERS.values()):
            try:
                return api.request("GET", resource.path(namespace, name)).content
            except Refused as error:
                if not (isinstance(error, NotFound) or api.not_installed(resource, error)):
                    raise
        raise NotFound(
            f"no HorizontalPodAutoscaler or ScaledObject {namespace}/{name} in context {api.context().name!r}",
            hint="list them with kubectl get hpa --all-namespaces",
        )
