"""Earlier pod templates of a workload, which Kubernetes keeps in its ReplicaSets or ControllerRevisions."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import (
    ACTION,
    RESTARTED_AT,
    WORKLOADS,
    Fields,
    Object,
    Resource,
    Template,
    Workload,
    shares_image,
)
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import RestorePoint
from fleetwarden.domain.images import unpinned
from fleetwarden.domain.releases.differences import RevisionSettings, flattened
from fleetwarden.domain.sentences import listed

_CONFIGURATION_MARK = re.compile("checksum|hash|reloader", re.IGNORECASE)
_RESTART = ("annotations", RESTARTED_AT)
_CONFIGURATION: Mapping[tuple[str, ...], str] = {  # the fields of a pod that name such an object
    **{(field, "name"): "ConfigMap" for field in ("configMap", "configMapRef", "configMapKeyRef")},
    **{(field, "name"): "Secret" for field in ("secret", "secretRef", "secretKeyRef")},
    ("secret", "secretName"): "Secret",
}
_ESCAPED_BY_GO = {ord(char): f"\\u{ord(char):04x}" for char in "&<>\u2028\u2029"}


class _Spec(Fields):
    template: dict[str, Any]


class _ReplicaSet(Object):
    spec: _Spec


class _Data(Fields):
    spec: _Spec


class _ControllerRevision(Object):
    data: _Data


_REPLICA_SETS = Resource("ReplicaSet", "/apis/apps/v1", "replicasets", _ReplicaSet)
_CONTROLLER_REVISIONS = Resource("ControllerRevision", "/apis/apps/v1", "controllerrevisions", _ControllerRevision)


def template_patch(
    api: Api, spec: KubernetesSpec, workload: Workload, digest: str, image_patch: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Return the patch that gives the pod template this digest: `image_patch` if that is enough.

    The server renders each candidate in a dry run, because it stores the same template in several forms. Raises Refused
    if the template is no longer kept or may not be read.
    """

    def restores(template: Mapping[str, Any]) -> bool:
        return _rendered_digest(api, spec, template) == digest

    name, wanted = workload.container(spec.container), image_patch["spec"]["containers"][0]["image"]
    spellings = dict.fromkeys((wanted, unpinned(wanted)))  # a rollback may pin the template's tag
    if any(restores(_with_image(image_patch, name, image)) for image in spellings):
        return image_patch

    def has_image(template: Mapping[str, Any]) -> bool:
        return any(each["name"] == name and each["image"] in spellings for each in template["spec"]["containers"])

    return _with_image(kept_template(api, spec, workload, digest, has_image), name, wanted)


def kept_template(
    api: Api,
    spec: KubernetesSpec,
    workload: Workload,
    digest: str,
    may_match: Callable[[Mapping[str, Any]], bool] = bool,
) -> Mapping[str, Any]:
    """Return the patch that replaces the whole pod template with the earlier template of this digest.

    Raises like `template_patch`.
    """
    for template in filter(may_match, _templates(api, spec, workload)):
        template["metadata"].get("labels", {}).pop("pod-template-hash", None)
        if _rendered_digest(api, spec, whole := {**template, "$patch": "replace"}) == digest:
            return whole
    raise Refused("Kubernetes no longer keeps that revision")


def _rendered_digest(api: Api, spec: KubernetesSpec, template: Mapping[str, Any]) -> str:
    """The digest that the workload's template would have after this patch of it."""
    patch = {"spec": {"template": template}}
    return api.patch(WORKLOADS[spec.workload_kind], spec.namespace, spec.name, patch, dry_run=True).spec.template.digest


def kept_settings(
    api: Api, spec: KubernetesSpec, workload: Workload, revisions: Collection[Revision]
) -> dict[Revision, RevisionSettings]:
    """The fields of the pod templates of these revisions, as far as Kubernetes keeps them. Raises FleetError."""
    found = _kept_settings_by_digest(api, spec, workload, {each.version for each in revisions})
    return {each: found[each.definition] for each in revisions if each.definition in found}


def _kept_settings_by_digest(
    api: Api, spec: KubernetesSpec, workload: Workload, versions: Collection[str]
) -> dict[str, RevisionSettings]:
    """Return the fields of the pod templates that Kubernetes keeps, by digest.

    Only templates with an image in `versions` are included, unless `versions` contains "".
    """
    found = {}
    for template in _templates(api, spec, workload):
        if "" not in versions and not any(each["image"] in versions for each in template["spec"]["containers"]):
            continue
        template["metadata"].get("labels", {}).pop("pod-template-hash", None)
        template["metadata"].get("annotations", {}).pop(ACTION, None)
        template.pop("$patch", None)
        if spec.workload_kind == STATEFUL_SET:  # a ControllerRevision has the fields in another order
            digest = _rendered_digest(api, spec, {**template, "$patch": "replace"})
        else:
            digest = msgspec.json.decode(_encode_like_server(template), type=Template).digest
        found[digest] = flattened({**template["metadata"], **template["spec"]})
    return found


def _encode_like_server(template: Mapping[str, Any]) -> bytes:
    """Encode a template as the API server does, because a digest covers the server's own bytes.

    Go escapes more characters in JSON than it has to.
    """
    return msgspec.json.encode(template).decode().translate(_ESCAPED_BY_GO).encode()


def restore_points(api: Api, spec: KubernetesSpec, workload: Workload) -> tuple[RestorePoint, ...] | None:
    """Return the earlier revisions, if any differs from the current template only by a restart.

    Returns None while Kubernetes has not recorded the current template. Raises FleetError.
    """
    kept, template = _kept_settings_by_digest(api, spec, workload, ("",)), workload.spec.template
    if (current := kept.pop(template.digest, None)) is None:
        return None
    container = workload.container(spec.container)
    points = []
    for digest, settings in kept.items():
        is_futile = {**settings, _RESTART: ""} == {**current, _RESTART: ""}
        revision = Revision(version=str(settings.get(("containers", container, "image"), "")), definition=digest)
        points.append(
            RestorePoint(revision=revision, obstacle=_outside_cause_message(current) * is_futile, is_futile=is_futile)
        )
    return tuple(points) if any(each.is_futile for each in points) else ()


def _outside_cause_message(settings: RevisionSettings) -> str:
    named = (
        f"the {_CONFIGURATION[path[-2:]]} {name}" for path, name in settings.items() if path[-2:] in _CONFIGURATION
    )
    suspects = listed(sorted(set(named))) or "what a new pod needs in order to start"
    return f"only a restart has changed its pod template, so the cause lies outside it; check {suspects}"


def _with_image(template: Mapping[str, Any], name: str, image: str) -> Mapping[str, Any]:
    pod = template["spec"]
    main = next(each["image"] for each in pod["containers"] if each["name"] == name)
    changed = {
        key: [each | {"image": image} if shares_image(each["image"], main) else each for each in pod[key]]
        for key in pod.keys() & {"initContainers", "containers"}
    }
    return {**template, "spec": pod | changed}


def unrestored(before: Workload, after: Workload) -> str:
    """Return a warning if a rollback left a changed ConfigMap or Secret unrestored, or "".

    The sign is a reverted annotation that stands for a change outside the template.
    """
    old, new = (each.spec.template.metadata.annotations for each in (before, after))
    marks = sorted({name for name, _ in old.items() ^ new.items() if _CONFIGURATION_MARK.search(name)})
    if not marks:
        return ""
    return (
        f"the release also changed a ConfigMap or Secret (see the annotation {marks[0]}), which was not restored, "
        "so the next new pod may fail: restore it, as with helm rollback"
    )


def _templates(api: Api, spec: KubernetesSpec, workload: Workload) -> Iterator[dict[str, Any]]:
    selector = str(workload.spec.selector)
    if spec.workload_kind == STATEFUL_SET:
        return (each.data.spec.template for each in api.list(_CONTROLLER_REVISIONS, spec.namespace, selector)[0])
    return (each.spec.template for each in api.list(_REPLICA_SETS, spec.namespace, selector)[0])
