"""Watching a service after a change: beginning a watch of your own, and doing the steps of watches by hand.

Thin names over the layers.
"""

from fleetwarden.app.embedding.watch import run_deploy_watch, watch_deploy
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail, Probe, WatchStatus

__all__ = ["DeployWatch", "OnFail", "Probe", "WatchStatus", "run_deploy_watch", "watch_deploy"]
