"""The kinds of a request, derived from the difference between the states before and after it.

Kinds overlap in what they change. A request must be allowed under the kind of each difference that it makes, or the
choice of kind would be a way around a rule.
"""

from collections.abc import Iterator, Mapping
from enum import Enum, auto

import msgspec

from fleetwarden.domain.actions import ActionRequest, Kind, Revision, Source, Verdict, stands_for_intent
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.policy.approvers import Approvers, each_of, plain
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.validation import may_ask
from fleetwarden.domain.records import Record

IMPLIED_KIND = "implied_kind"  # in `Ruling.numbers`, where the ruling of an implied kind was the stricter one
IMPLIES = "implies"  # in `Ruling.numbers`: every implied kind, which are those that its approval covers


class State(Record, gc=False):
    """A service's state before or after a request, as policy compares it.

    A stopped service keeps its count. A revision of None is unknown or unchanged.
    """

    running: bool
    count: int | None = None
    revision: Revision | None = None
    failed: bool = False  # it has failed replicas that the request would replace


class Exemption(Enum):
    """The approvals that an effect does without. Nothing exempts it from a freeze or a denial."""

    NONE = auto()
    EVERY_APPROVAL = auto()  # and it uses no budget


class ImpliedRequest(Record):
    """A request restated as another kind."""

    request: ActionRequest
    description: str
    exemption: Exemption = Exemption.NONE

    @property
    def waives(self) -> frozenset[str]:
        """The checks that its exemption waives."""
        return frozenset({"tier", "blast", "window"} if self.exemption is Exemption.EVERY_APPROVAL else ())


def effects(request: ActionRequest, before: State, after: State, *, returns: bool = False) -> Iterator[ImpliedRequest]:
    """Yield the requests of other kinds that the change from `before` to `after` implies.

    `returns` says that the new revision has run here and is chosen for that reason.
    """
    name, by_scaling = request.target, request.kind == Kind.SCALE

    def effect(
        kind: Kind, params: Mapping[str, JsonValue], text: str, exemption: Exemption = Exemption.NONE
    ) -> Iterator[ImpliedRequest]:
        up = (after.count or 0) > (before.count or 0) if kind == Kind.SCALE else after.running
        direction = "" if kind in (Kind.DEPLOY, Kind.ROLLBACK, Kind.RESTART) else "up" if up else "down"
        if kind != request.kind or (request.direction, direction) == ("up", "down"):  # fewer than before the stop
            yield ImpliedRequest(
                request=restated(request, kind, params, direction), description=text, exemption=exemption
            )

    if before.running != after.running and not stands_for_intent(request):
        if after.running:
            yield from effect(Kind.START, {"replicas": after.count or 1}, f"it starts {name}")
        else:
            yield from effect(Kind.STOP, {}, f"it stops {name}")
    if before.failed and not after.failed:
        yield from effect(Kind.RESTART, {}, f"it replaces failed replicas of {name}")
    if after.running and after.count != before.count and not stands_for_intent(request):
        text = f"it changes the count of {name} from {before.count} to {after.count}"
        yield from effect(Kind.SCALE, {"replicas": after.count}, text)
    if after.revision is None or before.revision is None or after.revision.matches(before.revision):
        return
    version = {"version": after.revision.version or "unversioned"}
    if returns:  # stable replicas beside those of a failed revision replace none of them
        exemption = Exemption.EVERY_APPROVAL if by_scaling and before.running else Exemption.NONE
        yield from effect(Kind.ROLLBACK, version, f"it starts the stable version {version['version']}", exemption)
    elif request.kind == Kind.ROLLBACK:
        text = f"version {after.revision.version} of {name} is not known to have run here as it is now declared"
        yield from effect(Kind.DEPLOY, version, text)
    elif before.revision.version in ("", after.revision.version):
        yield from effect(Kind.DEPLOY, version, f"it applies an edited definition of {name}")
    else:
        text = f"it replaces version {before.revision.version} of {name} by {version['version']}"
        yield from effect(Kind.DEPLOY, version, text)


def restated(request: ActionRequest, kind: Kind, params: Mapping[str, JsonValue], direction: str = "") -> ActionRequest:
    """Return the request as one of a kind that it implies, from the controller that usually requests that kind."""
    other = Source.DEPLOY_WATCH if kind == Kind.ROLLBACK else Source.RECONCILER
    is_usual = kind == Kind.RESTART if request.source == Source.PLAYBOOK else may_ask(request.source, kind)
    source = request.source if is_usual else other
    return msgspec.structs.replace(request, kind=kind, params=params, direction=direction, source=source)


def strictest(own: Ruling, implied: Ruling, effect: ImpliedRequest) -> Ruling:
    """Combine a request's ruling with that of an implied request, keeping the stricter verdict.

    One approval covers the checks of both, and needs the quorum of each.
    """
    if own.verdict is Verdict.DENY or implied.verdict is Verdict.ALLOW:
        return own
    if implied.verdict is Verdict.ALLOW_NOTIFY:
        return (
            msgspec.structs.replace(own, verdict=implied.verdict, notify=True) if own.verdict is Verdict.ALLOW else own
        )
    if own.verdict is implied.verdict:
        checks = tuple(sorted({*own.queued_by, *implied.queued_by}))
        if own.approvers == implied.approvers:
            return msgspec.structs.replace(own.explained(f"{effect.description}; "), queued_by=checks)
        both = each_of(ruling.approvers or Approvers() for ruling in (own, implied)) or Approvers()
        numbers = {**implied.numbers, "approvers": plain(both)}
        implied = msgspec.structs.replace(implied, queued_by=checks, approvers=both, numbers=numbers)
    return msgspec.structs.replace(
        implied.explained(f"{effect.description}, so the rules of {effect.request.kind} apply: "),
        numbers={**implied.numbers, IMPLIED_KIND: str(effect.request.kind)},
    )
