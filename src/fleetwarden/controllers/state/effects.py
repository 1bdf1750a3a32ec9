"""Compute the effect of a request from the stored releases and overrides."""

from msgspec.structs import replace

from fleetwarden.controllers.state.application_reports import record_of
from fleetwarden.controllers.state.overrides import may_pin, replaced_by_pin
from fleetwarden.controllers.state.update_holds import choices_against
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.reconciliation.effect import Effect, of_rollout, with_effect, with_later_updates
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.data_outcomes import of_deploy
from fleetwarden.domain.releases.edits import with_release
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.ports.stores import Tx


def effect_of(tx: Tx, request: ActionRequest, service: Service | None) -> Effect | None:
    """Return None for a request that can do no more than its kind and parameters say."""
    if service is None:
        return None
    if request.kind in ROLLOUTS:
        application = application_of(request)
        histories = tx.releases.these(application.names if application else [request.target])
        if request.kind == Kind.ROLLBACK:
            histories = {name: _with_open_copy(tx, history) for name, history in histories.items()}
        effect = of_rollout(request, histories)
        effect = replace(effect, overrules=_overruled(tx, request))
        return with_later_updates(effect, request, tx.releases.these(None).values()) if effect.copied_at else effect
    if not may_pin(request):
        return None
    override = replaced_by_pin(tx, request, service)
    return Effect(ends_override_of="" if override is None or override.by == request.requested_by else override.by)


def _with_open_copy(tx: Tx, history: History) -> History:
    """Add the snapshot of a deploy that is still ending, which its release gets only at the end."""
    release = history.rolling
    if release is None or not release.is_deploy or (record := record_of(tx, release)) is None:
        return history
    return with_release(history, of_deploy(release, record.rollout, has_halted=False))


def _overruled(tx: Tx, request: ActionRequest) -> tuple[str, ...]:
    """Return the other people whose choice would stop this deploy if it were automatic."""
    holds = choices_against(tx, request) if request.kind == Kind.DEPLOY and request.is_manual else ()
    return tuple(sorted({each.author for each in holds} - {"", request.requested_by}))


def with_present_effect(tx: Tx, request: ActionRequest, service: Service | None) -> ActionRequest:
    effect = effect_of(tx, request, service)
    return request if effect is None else with_effect(request, effect)
