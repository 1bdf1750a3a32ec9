"""Public API for gating a pipeline's merge on policy, approvals and freezes."""

from fleetwarden.adapters.actions_client import ActionsOverHttp
from fleetwarden.app.embedding.promotion import Actions, GovernedAutoMerger, MergeState, PlaneActions, Promotion

__all__ = ["Actions", "ActionsOverHttp", "GovernedAutoMerger", "MergeState", "PlaneActions", "Promotion"]
