"""Read the requests for healing and updates in a workload's labels, also in those of autoheal and Watchtower."""

from collections.abc import Collection, Mapping

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.registry.labels import HEAL, UPDATE, LabelRequests, invalid_switches, is_protected
from fleetwarden.domain.secrets.redaction import OUTPUT_LABEL

WATCHTOWER = "com.centurylinklabs.watchtower."
_AUTOHEAL, _AUTOHEAL_RESTARTS = "autoheal", "autoheal.restart.enable"
_ENABLE, _MONITOR_ONLY, _NO_PULL = (WATCHTOWER + name for name in ("enable", "monitor-only", "no-pull"))
_HONOURED = (_AUTOHEAL, labels.AUTOHEAL_TIMEOUT, labels.PRE_UPDATE)
_PRE_UPDATE_TIMEOUT = f"{labels.PRE_UPDATE}-timeout"
_FLAGS = (_ENABLE, _MONITOR_ONLY, _NO_PULL)
_WITHOUT_EFFECT = {  # on whether an update is safe; any other label of Watchtower may guard one
    "depends-on": "use Compose's depends_on with restart: true",
    "scope": "no scope is selected; set WATCHTOWER_SCOPE, or update_scope in a selector",
    "lifecycle.post-check": "no command runs at a poll",
    "lifecycle.pre-update-timeout": "expected a whole number of minutes",
}
_SUBSTITUTES = {
    "no-pull": "an update is always pulled",
    "lifecycle.pre-check": "use lifecycle.pre-update",
    "lifecycle.post-update": "use Compose's post_start",
    "stop-signal": "use Compose's stop_signal",
}


def heals(found: Mapping[str, str], opt_in: Collection[str] | None) -> bool:
    """Whether a workload's labels allow healing.

    `opt_in` lists the features that the selector enables only by label. Without it, autoheal's labels only select.
    """
    if is_protected(found):
        return False
    if labels.HEAL in found or opt_in is None:
        return as_boolean(found.get(labels.HEAL, "true")) is True
    wanted = as_boolean(found.get(_AUTOHEAL, str(HEAL not in opt_in)))
    return wanted is True and as_boolean(found.get(_AUTOHEAL_RESTARTS)) is not False


def requests_of(
    found: Mapping[str, str], opt_in: Collection[str] | None, selected_by: Collection[str]
) -> LabelRequests:
    """Read the requests for healing and updates from a workload's labels.

    `selected_by` names the labels that the selector requires, and has therefore already taken into account.
    """
    own = {name: value for name, value in found.items() if name.startswith((WATCHTOWER, f"{_AUTOHEAL}."))}
    asks_update = next((name for name in (_ENABLE, _MONITOR_ONLY) if as_boolean(found.get(name))), "")
    refuses = as_boolean(found.get(_ENABLE)) is False and _ENABLE not in selected_by
    notes = {
        name: _label_warning(name, value, opt_in) for name, value in sorted(own.items()) if name not in selected_by
    }
    notes |= _invalid_values(found, opt_in)
    if opt_in is None and as_boolean(found.get(_AUTOHEAL)) is False and heals(found, None):
        notes[_AUTOHEAL] = f"use {labels.HEAL}=false" * (_AUTOHEAL not in selected_by)
    unhonoured = {name: note for name, note in notes.items() if note}
    return LabelRequests(
        heal=next((name for name in (labels.HEAL, _AUTOHEAL) if as_boolean(found.get(name))), ""),
        update=asks_update,
        no_update=refuses or (not asks_update and UPDATE in (opt_in or ())),
        notify_only=as_boolean(found.get(_MONITOR_ONLY)) is True,
        unhonoured=unhonoured,
        guards=tuple(filter(_may_guard_updates, unhonoured)),
        hook=labels.PRE_UPDATE if found.get(labels.PRE_UPDATE) else "",
    )


def _may_guard_updates(name: str) -> bool:
    if name.startswith(WATCHTOWER):
        return name.removeprefix(WATCHTOWER) not in _WITHOUT_EFFECT
    return name == labels.PROTECTED


def _invalid_values(found: Mapping[str, str], opt_in: Collection[str] | None) -> dict[str, str]:
    """A warning for each known label whose value cannot be read."""
    of_autoheal = () if opt_in is None else (_AUTOHEAL, _AUTOHEAL_RESTARTS)
    notes = invalid_switches(found, labels.PROTECTED, labels.HEAL, labels.JOB, OUTPUT_LABEL, *of_autoheal)
    if labels.HEAL in notes:
        notes[labels.HEAL] += ", so it is not healed"
    if found.get(labels.AUTOHEAL_TIMEOUT) and labels.repair_timeout_s(found) is None:
        notes[labels.AUTOHEAL_TIMEOUT] = "expected seconds, or a duration such as 2m"
    if (minutes := found.get(_PRE_UPDATE_TIMEOUT)) and not minutes.isdecimal():
        notes[_PRE_UPDATE_TIMEOUT] = _WITHOUT_EFFECT[_PRE_UPDATE_TIMEOUT.removeprefix(WATCHTOWER)]
    return notes


def _label_warning(name: str, value: str, opt_in: Collection[str] | None) -> str:
    """The warning for a label without effect, or "" if it is honoured or requests nothing."""
    short = name.removeprefix(WATCHTOWER)
    if name in _HONOURED or not value or (short.startswith("lifecycle.") and short.endswith("-timeout")):
        return ""
    if name == _AUTOHEAL_RESTARTS:
        return f"use {labels.HEAL}=false" * (opt_in is None and as_boolean(value) is False)
    if name in _FLAGS and as_boolean(value) is None:
        return "expected true or false"
    if name in _FLAGS and not (name == _NO_PULL and as_boolean(value)):
        return ""
    return (_WITHOUT_EFFECT | _SUBSTITUTES).get(short, "fleetwarden does not know it")
