"""0025: the flags of each stored rollout become a data state, a typed wait, and a record of the replica in progress.

The documents are plain JSON, in the format of this schema.
"""

from __future__ import annotations

import json
import re
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0025"
down_revision = "0024"

Json = dict[str, Any]
ROLLBACK = "rollback_service"
_NEXT_BATCH = sa.text(
    "SELECT seq, kind, rollout FROM outbox WHERE rollout IS NOT NULL AND seq > :after ORDER BY seq LIMIT 500"
)
_FLAGS = (
    *("resumed", "restoring", "restored", "one_way", "overruled", "persists", "refused"),
    *("waiting", "until", "needs_person", "unapproved", "unconfirmed", "notified"),
    *("replica", "start_first", "done_at", "drained_old", "stopped_old", "reverting", "blind", "protected"),
)
_TIMERS = {"recovering": "old_copy_recovers", "retrying": "outage", "pulling": "image", "target_changed": "other_tool"}
_ROLLOUT_VERBS = ("back_up", "start_job", "stop_all", "run_task", "start_all")
_STALLS = {  # by reason: the text of schema 0022, with a group for each part of the detail
    "approval": r"it now requires approval \((.*)\)",
    "held_after_job": r"(.*), although its job has run: .*",
    "step_stalled": r"a step has failed, and is retried: (.*)",
    "job_overdue": r"its job (.*) has run for more than (.*) s",
    "stop_failed": r"the stop before its restore has failed, and is retried; (.*)",
    "restore_failed": r"its restore has failed, and is retried; (.*)",
    "restore_overdue": r"waiting for the restore of its data",
    "no_signal": r"the new replicas cannot be judged: (.*)",
    "replica_overdue": r"replacing (.*?): waiting for (.*)",
}


def upgrade() -> None:
    bind, after = op.get_bind(), 0
    while rows := bind.execute(_NEXT_BATCH, {"after": after}).all():
        changed = [{"seq": seq, "rollout": json.dumps(converted(json.loads(old), kind))} for seq, kind, old in rows]
        bind.execute(sa.text("UPDATE outbox SET rollout = :rollout WHERE seq = :seq"), changed)
        after = rows[-1].seq


def converted(old: Json, kind: str) -> Json:
    done_at = old.get("done_at", {})
    new = {name: value for name, value in old.items() if name not in _FLAGS}
    new |= {"kind": kind, "data": _data(old, kind), "wait": _wait(old), "replacement": _replacement(old)}
    new["waiting_since"] = {reason: done_at[timer] for timer, reason in _TIMERS.items() if timer in done_at}
    new["begun_at"] = {verb: at for verb, at in done_at.items() if verb in _ROLLOUT_VERBS}
    new["restore"] = {"refusal": old.get("refused", "")}
    if old.get("restoring"):  # one counter served replacements and restores
        new["restore"]["retries"], new["retries"] = old.get("retries", 0), 0
    return new


def _data(old: Json, kind: str) -> str:
    if old.get("overruled"):
        return "overruled"
    if old.get("restoring"):
        return "restoring"
    if "restore" in old.get("tasks", ()):
        accepted = any(note.startswith("its restore was ended by") for note in old.get("notes", ()))
        return "accepted" if accepted else "restored" if old.get("restored") else "not_restored"
    if old.get("release"):
        return _data_of_release(old)
    if kind != ROLLBACK:
        return "unchanged"
    if old.get("stopped_at") and old.get("replacing"):
        return "restored"
    return "awaiting_restore" if old.get("one_way") else "in_use"


def _data_of_release(old: Json) -> str:
    has_new_copy = old.get("replica") and not old.get("reverting")
    if old.get("replaced") or old.get("one_way") or (old.get("resumed") and has_new_copy):
        return "in_use"
    if old.get("resumed"):
        return "resumed"
    if old.get("jobs") or old.get("replacing"):
        return "changed"
    return "copied" if "copy" in old.get("tasks", ()) else "unchanged"


def _wait(old: Json) -> Json | None:
    """Keep what a person can act on. The rollout's next turn works out any other wait again."""
    text = old.get("waiting", "")
    if old.get("unconfirmed"):
        return {"reason": "risks", "detail": old["unconfirmed"]}
    if old.get("until"):
        counts = [str(old.get("updated", 0)), str(old.get("total", 0))]
        return {"reason": "step_pause", "detail": counts, "until": old["until"]}
    for reason, pattern in _STALLS.items():
        if old.get("needs_person") and (match := re.fullmatch(pattern, text, re.DOTALL)):
            return {"reason": reason, "detail": list(match.groups())}
    return {"reason": "held", "detail": [text]} if text else None


def _replacement(old: Json) -> Json | None:
    if not old.get("replica"):
        return None
    done_at = {name: at for name, at in old.get("done_at", {}).items() if name not in (*_TIMERS, *_ROLLOUT_VERBS)}
    return {
        "replica": old["replica"],
        "order": "start_first" if old.get("start_first") else "stop_first",
        "direction": "reverting" if old.get("reverting") or "restore" in done_at else "forward",
        "old": "stopped" if old.get("stopped_old") else "drained" if old.get("drained_old") else "serving",
        "done_at": done_at,
        "unreachable": old.get("blind", False),
        "protected": old.get("protected", False),
    }
