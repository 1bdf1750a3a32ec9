"""Pure rules for how long a pending scale approval stays valid.

An approval is useful only while load still justifies its count. One noisy tick does not withdraw it. Sustained contrary
evidence does, and so does a longer period without data.
"""

from enum import StrEnum

from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339, seconds
from fleetwarden.domain.records import Record

MARK_EVERY: Micros = 60 * SECOND  # minimum interval between writes of an unchanged result


class ApprovalValidity(Record):
    """Time limits in seconds, all at least 0.

    A request is withdrawn after `absent_s` of contrary evidence or `silent_s` without data. `floor_s` is the minimum
    interval between replacement requests.
    """

    absent_s: float = 180.0
    silent_s: float = 600.0
    floor_s: float = 300.0


class Want(Record):
    """Revalidation state of a pending scale request.

    `wanted_at` is when load last justified it, accurate to a minute. `against_since` is when contrary evidence began.
    `too_far` means that the latest tick recommends a smaller scale-down than requested. `why` is the latest reason.
    """

    wanted_at: Micros
    against_since: Micros | None = None
    why: str = ""
    too_far: bool = False


class Says(StrEnum):
    """One tick's support for a pending scale request."""

    WANTED = "wanted"
    TOO_FAR = "too_far"  # right direction, but the requested scale-down is too large
    AGAINST = "against"  # the evidence does not support this direction
    SILENT = "silent"  # no evidence either way


def closed(service: Service | None) -> str | None:
    """Return why the service is no longer autoscaled, or None if it still is."""
    if service is None:
        return "it is no longer in the registry"
    if service.desired is DesiredState.STOPPED:
        return "its desired state is stopped"
    if service.count_origin is not None:
        return f"its count is pinned by {service.count_origin.words}"
    if service.mode is Mode.OBSERVE:
        return "its mode is observe"
    block = service.scaling
    if block is None or service.scaling_error is not None:
        return "it no longer has a valid scaling block"
    if block.controller_mode != NATIVE:
        return f"{block.controller_mode} manages its replica count"
    return "its scaling is paused" if block.paused else None


def heard(want: Want, says: Says, why: str, at: Micros, validity: ApprovalValidity) -> tuple[Want, str | None]:
    """Update the state for a tick at `at`. Also return the reason for withdrawal, if any.

    Missing data does not reset a period of contrary evidence; only a supporting tick does.
    """
    if says in (Says.WANTED, Says.TOO_FAR):
        far = says is Says.TOO_FAR
        same = (want.against_since, want.too_far, want.why) == (None, far, why)
        unchanged = same and at - want.wanted_at < MARK_EVERY
        return (want if unchanged else Want(wanted_at=max(at, want.wanted_at), why=why, too_far=far)), None
    since = want.against_since
    if says is Says.AGAINST and since is None:
        since = at
    kept = says is Says.SILENT and (since is not None or want.too_far)  # keep the last reason while data is missing
    updated = Want(wanted_at=want.wanted_at, against_since=since, why=want.why if kept else why, too_far=want.too_far)
    if says is Says.AGAINST and since is not None and at - since >= int(validity.absent_s * SECOND):
        return updated, f"no longer recommended for {seconds(at - since):.0f} s: {why}"
    if at - want.wanted_at >= int(validity.silent_s * SECOND):
        return updated, f"no evaluation has recommended it for {seconds(at - want.wanted_at):.0f} s: {why}"
    return updated, None


def unfit(want: Want, now: Micros, validity: ApprovalValidity) -> str | None:
    """Return why the latest evidence no longer supports executing the request, or None."""
    if want.against_since is not None:
        return f"the load has not required it since {rfc3339(want.against_since)}: {want.why}"
    if want.too_far:
        return f"it removes more replicas than the load now allows: {want.why}"
    if now - want.wanted_at >= int(validity.silent_s * SECOND):
        detail = f": {want.why}" if want.why else ""
        return f"no tick has recommended it since {rfc3339(want.wanted_at)}{detail}"
    return None
