"""Public API for deploy watches: start a watch after your own change, or run due watch steps manually."""

from fleetwarden.app.embedding.watch import run_deploy_watch, watch_deploy
from fleetwarden.domain.watches.watch import DeployWatch, OnFail, Probe, WatchStatus

__all__ = ["DeployWatch", "OnFail", "Probe", "WatchStatus", "run_deploy_watch", "watch_deploy"]
