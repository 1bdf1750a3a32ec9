"""The interface that routes need from a running plane: operations and authentication.

It is a Protocol so that importing the routes does not import all of `app.bootstrap`. It must never expose a store:
routes read only through operations that check roles.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from starlette.requests import Request

from fleetwarden.app.actions.administration import Administration
from fleetwarden.app.actions.approvals import ApprovalOperations
from fleetwarden.app.actions.budgets import Budgets
from fleetwarden.app.actions.proposals import ProposalOperations
from fleetwarden.app.actions.rulings import RulingExplainer
from fleetwarden.app.assembly.components import Components
from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.auth.sessions import Sessions
from fleetwarden.app.auth.sso.service import SingleSignOn
from fleetwarden.app.autoscaling.intents import Lineages
from fleetwarden.app.autoscaling.shadow import ShadowReports
from fleetwarden.app.autoscaling.signals import Signals
from fleetwarden.app.console.activity import Activity
from fleetwarden.app.console.releases import FleetReleases
from fleetwarden.app.console.stories import Stories
from fleetwarden.app.diagnostics.checks import Diagnosis
from fleetwarden.app.events.operations import EventOperations
from fleetwarden.app.fleet.explain import Explainer
from fleetwarden.app.fleet.handover import HandoverOperations
from fleetwarden.app.fleet.logs import ReplicaLogs
from fleetwarden.app.fleet.overrides import OverrideOperations
from fleetwarden.app.fleet.plan import PlanOperations
from fleetwarden.app.fleet.replicas import Replicas
from fleetwarden.app.fleet.shutdown import FleetShutdown
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.app.fleet.strips import Strips
from fleetwarden.app.fleet.trends import Trends
from fleetwarden.app.fleet.versions import VersionViews
from fleetwarden.app.ledger.export import LedgerExport
from fleetwarden.app.ledger.history import History
from fleetwarden.app.listing import Lists
from fleetwarden.app.notifications.operations import NotificationOperations
from fleetwarden.app.storage.operations import EpochOperations
from fleetwarden.ports.system import Clock
lazy from fleetwarden.app.diagnostics.metrics import Metrics

PREFIX = "/api/fleet"
BODY_LIMIT_BYTES = 256 * 1024
BODY_TIMEOUT_S = 30.0


class ServedPlane(Protocol):
    """A running plane as the routes see it."""

    clock: Clock
    acting: frozenset[str]
    lists: Lists
    ledger: LedgerExport
    administration: Administration
    approving: ApprovalOperations
    proposing: ProposalOperations
    fleet: FleetViews
    explaining: Explainer
    rulings: RulingExplainer
    trends: Trends
    strips: Strips
    activity: Activity
    stories: Stories
    releases: FleetReleases
    budgets: Budgets
    replicas: Replicas
    sessions: Sessions
    sso: SingleSignOn
    public_url: str
    versions: VersionViews
    logs: ReplicaLogs
    stopping: FleetShutdown
    overrides: OverrideOperations
    handovers: HandoverOperations
    history: History
    planning: PlanOperations
    epochs: EpochOperations
    lineages: Lineages
    signals: Signals
    shadows: ShadowReports
    events: EventOperations
    diagnosis: Diagnosis
    components: Components
    messages: NotificationOperations

    @property
    def metrics(self) -> Metrics: ...

    def authenticate(self, secret: str) -> Caller:
        """Authenticate by a token's secret.  Raises Unauthenticated, StoreUnavailable."""

    def recognise(self, digest: str) -> Caller:
        """Authenticate by a token's digest.  Raises Unauthenticated, StoreUnavailable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Serving:
    """One served plane and the limits under which it is served.

    `on_shutdown` asks the process to end and returns at once; `body_limit_bytes` bounds every request body, and
    `body_timeout_s` how long one may take to arrive.
    """

    plane: ServedPlane
    on_shutdown: Callable[[], None]
    body_limit_bytes: int = BODY_LIMIT_BYTES
    body_timeout_s: float = BODY_TIMEOUT_S


def root_of(plane: ServedPlane) -> str:
    """The path of the plane's public URL, such as `/fleet`, or ""."""
    return "".join(f"/{part}" for part in urlsplit(plane.public_url).path.split("/") if part)


def serving(request: Request) -> Serving:
    found = request.app.state.serving
    assert isinstance(found, Serving)
    return found


def plane_of(request: Request) -> ServedPlane:
    return serving(request).plane
