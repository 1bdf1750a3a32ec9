"""Name the other tools that apply a workload."""

from fleetwarden.adapters.substrates.kubernetes.objects import Workload

_ARGO_CD, _FLUX = "Argo CD", "Flux"
_OWNER_LABELS = {
    "argocd.argoproj.io/instance": _ARGO_CD,
    "kustomize.toolkit.fluxcd.io/name": _FLUX,
    "helm.toolkit.fluxcd.io/name": _FLUX,
}
_FIELD_MANAGERS = {
    "argocd-controller": _ARGO_CD,
    "argocd-application-controller": _ARGO_CD,
    "kustomize-controller": _FLUX,
    "helm-controller": _FLUX,
    "helm": "Helm",
    "kubectl-client-side-apply": "kubectl apply",
    "kubectl-create": "kubectl create",
    "kubectl-edit": "kubectl edit",
    "kubectl-patch": "kubectl patch",
    "kubectl-rollout": "kubectl rollout",
    "kubectl-set": "kubectl set",
}
_NAME_MAX = 100


def released_by(workload: Workload) -> str:
    """Return the tool that has last changed the pod template, or else the name of its field manager."""
    manager = workload.template_manager
    return _FIELD_MANAGERS.get(manager, manager[:_NAME_MAX])


def synced_by(workload: Workload) -> str:
    """Return the GitOps controller that has marked the workload as its own, or ""."""
    metadata = workload.metadata
    if metadata.annotations.argo_tracking_id:
        return _ARGO_CD
    return next((tool for label, tool in _OWNER_LABELS.items() if label in metadata.labels), "")
