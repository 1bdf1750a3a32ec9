"""Updates in the terminal."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.releases.names import short
from fleetwarden.domain.sentences import listed
from fleetwarden.wording.help_entries import help_commands
from fleetwarden.wording.labels import SETTINGS_IN_RETRY, UPDATE_OUTCOMES, UPDATE_TONES, update_state, version_pair
from fleetwarden.wording.times import localised, shown, since

Item = Mapping[str, Any]
ALIKE_MAX = 5  # more services with one reason share a line


def show_updates(screen: Screen, body: Item, now: datetime | None, words: Callable[[object], str]) -> None:
    """Print the services' update status. `words` adapts the commands in a text to this invocation."""
    items = body["items"]
    if not items:
        screen.line("no service follows a registry: add follow: digest, patch, minor or major to its entry")
        return
    rows = [
        [each["service"], update_state(each), each["track"], since(each["checked_at"], now), _name(each, "running")]
        for each in items
    ]
    screen.table(("SERVICE", "STATE", "TRACK", "CHECKED", "RUNNING"), rows, tones=UPDATE_TONES)
    alike = defaultdict[str, list[Item]](list)
    for each in items:
        alike[each["reason"]].append(each)
    common = {reason: same for reason, same in alike.items() if reason and len(same) > ALIKE_MAX}
    for reason, same in common.items():
        screen.line()
        names = listed([each["service"] for each in same])
        screen.line(f"{len(same)} services ({names}): {words(localised(reason, now))}", indent=2)
        if commands := help_commands(reason):
            screen.line(f"  {'Help':<9}{words(commands)}", indent=11)
    for each in (each for each in items if each["reason"] and each["reason"] not in common):
        until = f"; {'next try' if each['state'] == 'error' else 'until'} {shown(each['until'], now)}"
        screen.line()
        adds_time = each["until"] and each["until"] not in each["reason"]
        reason = localised(each["reason"], now) + (until if adds_time else "")
        screen.line(f"{each['service']}: {words(reason)}", indent=2, tone=UPDATE_TONES.get(update_state(each), ""))
        retries = each.get("verb") in (Verb.CHECK_UPDATES, Verb.CLEAR_QUARANTINE)
        facts = {
            "New": (new := _name(each, "available")),
            "Version": each["version_label"] != new and each["version_label"],
            "Notes": each.get("notes"),
            "Source": not each.get("notes") and each["source_label"],
            "To retry" if retries else "Command": words(each["command"]),
            "Holds": words(_holds(each)),
            "Note": each.get("verb") == Verb.CLEAR_QUARANTINE and SETTINGS_IN_RETRY,
            "Help": words(help_commands(each["reason"])),
        }
        for name, value in facts.items():
            if value:
                screen.line(f"  {name:<9}{value}", indent=11)
    _show_recent(screen, body.get("recent", ()), now)
    if body["checking"]:
        screen.line()
        screen.line("a registry has not answered yet")


def _show_recent(screen: Screen, recent: Sequence[Item], now: datetime | None) -> None:
    if not recent:
        return
    rows = [
        [
            each["service"],
            version_pair(each),
            UPDATE_OUTCOMES[each["outcome"]][0],
            shown(each["at"], now),
            each["notes"],
        ]
        for each in recent
    ]
    screen.line()
    screen.table(("RECENT", "CHANGE", "OUTCOME", "WHEN", "NOTES"), rows, tones=dict(UPDATE_OUTCOMES.values()))


def _holds(update: Item) -> str:
    """Return the causes of the update's holds, with the command that lifts them all."""
    causes = ", ".join(dict.fromkeys(each["cause"].replace("_", " ") for each in update.get("holds", ())))
    return causes and f"{causes}; to lift: fleetwarden updates unhold {update['service']}"


def _name(update: Item, field: str) -> str:
    return short(update[field], update.get("version_names", {}))
