"""Return the fields that a rollback or an update has written to the tool that applies the workload.

A patch makes the plane their manager, so the next server-side apply by Helm, the one with the fix, would conflict.
"""

from typing import Any

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import ACTION, FIELD_MANAGER, WORKLOADS
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec

Fields = dict[str, Any]


def return_template(api: Api, spec: KubernetesSpec, generation: int) -> str:
    """Give the plane's pod template fields back to the field manager that applies the workload.

    Returns that manager, or "" if nothing was moved. Only `managedFields` is written. Raises FleetError.
    """
    resource = WORKLOADS[spec.workload_kind]
    metadata = api.request("GET", resource.path(spec.namespace, spec.name)).json()["metadata"]
    entries = [each for each in metadata.get("managedFields") or () if _template(each)]
    own = next((each for each in entries if each["manager"] == FIELD_MANAGER), None)
    appliers = (each for each in entries if each["operation"] == "Apply")
    applier = max(appliers, key=lambda each: len(str(_template(each))), default=None)
    if own is None or applier is None or metadata["generation"] != generation:
        return ""
    moved = own["fieldsV1"]["f:spec"].pop("f:template")
    moved.get("f:metadata", {}).get("f:annotations", {}).pop(f"f:{ACTION}", None)  # its removal would restart the pods
    _merge(_template(applier), moved)
    if not own["fieldsV1"]["f:spec"]:
        del own["fieldsV1"]["f:spec"]
    patch = {name: metadata[name] for name in ("uid", "resourceVersion", "managedFields")}
    api.patch(resource, spec.namespace, spec.name, {"metadata": patch})
    return str(applier["manager"])


def _template(entry: Fields) -> Fields:
    found: Fields = entry.get("fieldsV1", {}).get("f:spec", {}).get("f:template", {})
    return found


def _merge(into: Fields, more: Fields) -> None:
    for name, below in more.items():
        _merge(into.setdefault(name, {}), below)
