"""Event invariants: an acknowledged alert is stored once, and each playbook step runs once."""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from itertools import takewhile
from typing import Any

__all__ = ["EventsAuditor"]

SECOND = 1_000_000
TRIAGE = "fleet_event_triage"
FLAPPING_WINDOW_S = 1800
FLAPPING_FROM = 3
SAME_WITHIN_S = 300  # for this long after a resolution, an earlier firing counts as a late delivery
RESOLVE_WITHIN_S = 180
GAP_FROM = 3  # consecutive outages without a successful repair
HEALED = ("succeeded", "recovered", "resolved")
GRAVE = ("critical", "error")
ALLOWS = ("allow", "allow_notify")
FIXED = ("at", "key", "source", "severity", "phase", "class", "service", "body", "flap", "late")
Statement = tuple[str, str, int | None]  # alert, phase and start time
Rows = Mapping[int, dict[str, Any]]


class EventsAuditor:
    """`find` records a violation. `age_s`: the maximum age of an event that may cause an action."""

    def __init__(self, find: Callable[[str], None], age_s: int) -> None:
        self._find = find
        self._age = age_s * SECOND
        self.rows: dict[int, dict[str, Any]] = {}
        self._stored: dict[Statement, int] = {}
        self._batches: dict[int, list[tuple[Statement, str]]] = {}
        self._meant: dict[Statement, str] = {}
        self._sent: Counter[Statement] = Counter()
        self._kept: Counter[Statement] = Counter()
        self._new_to: Counter[int] = Counter()  # by event: how often it was acknowledged as new
        self._born: list[int] = []  # events of this transaction
        self._work: list[str] = []  # work items enqueued in it
        self._logged: list[tuple[int, list[Any]]] = []  # log lines added in it
        self._told: Counter[tuple[str, str]] = Counter()  # by event and playbook: notices
        self._lines: Counter[tuple[str, str]] = Counter()  # by event and playbook: notifying steps
        self._asked: dict[tuple[str, str], int] = {}  # by event and step: the decision
        self.answered: Counter[str] = Counter()  # by playbook

    # ----------------------------------------------------------------------------------------------- sender events
    def on_sent(self, data: Mapping[str, Any]) -> None:
        batch = []
        for alert, phase, begun, meant in data["told"]:
            statement = (alert, phase, begun)
            self._sent[statement] += 1
            self._meant[statement] = meant
            batch.append((statement, meant))
        self._batches[data["batch"]] = batch

    def on_kept(self, data: Mapping[str, Any]) -> None:
        """A sender received the acknowledgement of a body."""
        batch = self._batches[data["batch"]]
        if len(batch) != len(data["receipts"]):
            self._find(f"{len(batch)} alerts were sent, and {len(data['receipts'])} acknowledged")
        for (statement, _), (seq, doubled) in zip(batch, data["receipts"], strict=False):
            self._kept[statement] += 1
            row = self.rows.get(seq)
            if row is None:
                self._find(f"{statement} was acknowledged as E-{seq}, and nothing is kept")
            elif _statement(row)[:2] != statement[:2] or (statement[2] and _statement(row)[2] != statement[2]):
                self._find(f"{statement} was acknowledged as E-{seq}, which says {_statement(row)}")
            if not doubled:
                self._new_to[seq] += 1
                if self._new_to[seq] > 1:
                    self._find(f"E-{seq} was acknowledged as new twice")

    # ------------------------------------------------------------------------------------------- rows
    def on_event(self, what: str, row: dict[str, Any]) -> None:
        name, old = f"E-{row['seq']}", self.rows.get(row["seq"])
        if what == "delete":
            self._find(f"{name} was deleted")
            return
        self.rows[row["seq"]] = row
        if old is None:
            self._judge_new(name, row)
            return
        if moved := [field for field in FIXED if old[field] != row[field]]:
            self._find(f"{name} has another {', '.join(moved)} than when it was kept")
        if row["repeats"] not in (old["repeats"], old["repeats"] + 1):
            self._find(f"{name} was delivered {old['repeats']} times more, and now {row['repeats']}")
        if old["ended_at"] is not None and old["ended_at"] != row["ended_at"]:
            self._find(f"{name} ended twice")
        self._judge_log(name, old, row)

    def _judge_new(self, name: str, row: dict[str, Any]) -> None:
        statement = _statement(row)
        if row["repeats"] or row["remediation_status"] or json.loads(row["remediation_log"]):
            self._find(f"{name} begins with a past")
        if statement[2] is not None and statement in self._stored and not self._goes_on(statement, row):
            self._find(f"{name} is E-{self._stored[statement]} once more: {statement}")
        if not self._sent[statement]:
            self._find(f"{name} says {statement}, which nobody sent")
        if row["service"] != self._meant.get(statement, row["service"]):
            self._find(f"{name} is about {row['service'] or 'nothing'}, its sender meant {self._meant[statement]!r}")
        self._stored[statement] = row["seq"]
        self._born.append(row["seq"])

    def _goes_on(self, statement: Statement, row: Mapping[str, Any]) -> bool:
        """Whether a duplicate is legitimate: a resolved alert fires again much later, or that recurrence resolves."""
        alert, phase, begun = statement
        other = self._stored.get((alert, "resolved" if phase == "firing" else "firing", begun), 0)
        if other < self._stored[statement]:
            return False
        return phase == "resolved" or row["at"] - self.rows[other]["at"] > SAME_WITHIN_S * SECOND

    def on_work(self, row: Mapping[str, Any]) -> None:
        if row["kind"] == TRIAGE:
            self._work.append(row["key"])

    def on_notice(self, row: Mapping[str, Any]) -> None:
        detail = json.loads(row["detail"])
        if "event" in detail:
            self._told[detail["event"], detail.get("playbook", "")] += 1

    # ----------------------------------------------------------------------------------- remediation log
    def _judge_log(self, name: str, old: dict[str, Any], row: dict[str, Any]) -> None:
        if (old["remediation_status"], old["remediation_log"]) == (row["remediation_status"], row["remediation_log"]):
            return
        before, after = json.loads(old["remediation_log"]), json.loads(row["remediation_log"])
        if after[: len(before)] != before:
            self._find(f"what was done about {name} was rewritten")
        fresh = after[len(before) :]
        same_status = old["remediation_status"] == row["remediation_status"]
        if same_status and [line["kind"] for line in fresh] == ["still_firing"]:
            self._judge_still_firing(name, before[-1], fresh[0])
        elif old["remediation_status"] not in ("", "running"):
            self._find(f"{name} had ended as {old['remediation_status']}, and became {row['remediation_status']}")
        for line in fresh:
            if before and line["at"] < before[-1]["at"]:
                self._find(f"time went back in the log of {name}")
            again = [entry for entry in before if "step" in line and entry.get("step", -1) >= line["step"]]
            if again:
                self._find(f"{name} took its step {line['step']} ({line['kind']}) again")
            if line["kind"] == "notify":
                self._lines[name, line["playbook"]] += 1
        if not before and row["remediation_status"] == "running":
            self._judge_answered(name, row, fresh[0])
        self._logged.append((row["seq"], fresh))

    def _judge_still_firing(self, name: str, last: Mapping[str, Any], line: Mapping[str, Any]) -> None:
        """An alert that outlasts its playbook is reported once, after it has had time to resolve."""
        if last["kind"] != "end" or _micros(line["at"]) - _micros(last["at"]) < RESOLVE_WITHIN_S * SECOND:
            self._find(f"{name} is reported as still firing at {line['at']}, after {last['kind']} at {last['at']}")

    def _judge_answered(self, name: str, row: dict[str, Any], line: Mapping[str, Any]) -> None:
        """A playbook handles only a firing, severe, open and recent alert about a service."""
        at = _micros(line["at"])
        why = {
            f"it is {row['phase']}": row["phase"] != "firing",
            f"it is {row['severity']}": row["severity"] not in GRAVE,
            "it came too late": row["late"],
            f"E-{row['repeat_of']} is the same outage": row["repeat_of"] is not None,
            "it has ended": row["ended_at"] is not None,
            "it is about no service": not row["service"],
            f"it is {(at - row['at']) / SECOND:.0f} s old": at - row["at"] > self._age,
        }
        for reason in [reason for reason, holds in why.items() if holds]:
            self._find(f"{name} is answered, and {reason}")
        by, wanted = line["answered_by"], self._playbook_for(row, at)
        if by != wanted:
            self._find(f"{name} ({row['class']}) is answered by {by}, it is one for {wanted}")
        self.answered[by] += 1

    def _playbook_for(self, row: Mapping[str, Any], at: int) -> str:
        outages = self._outages(row["service"], at - FLAPPING_WINDOW_S * SECOND)
        if row["class"] == "pressure":
            return "resource_pressure"
        count, current = 0, []  # alerts of one body, and different alerts that overlap, are one outage
        for outage in sorted(outages, key=lambda entry: (entry["at"], entry["seq"])):
            if json.loads(outage["body"])["labels"].get("severity") in ("warning", "info"):
                continue
            overlaps = any(other["ended_by"] is None or other["ended_by"] > outage["seq"] for other in current)
            again = any(_statement(other)[0] == _statement(outage)[0] for other in current)
            if not current or (current[-1]["at"] != outage["at"] and (again or not overlaps)):
                count, current = count + 1, []
            current.append(outage)
        if row["class"] == "flapping" or (row["class"] == "down" and count >= FLAPPING_FROM):
            return "service_flapping"
        return "service_down" if row["class"] == "down" else "tell"

    # ------------------------------------------------------------------------------------------ resulting actions
    def on_decision(self, row: Mapping[str, Any]) -> None:
        if row["source"] != "playbook":
            return
        name, key = f"D-{row['seq']}", row["key"].partition(".")  # a suffix after a dot marks a grant
        event, place, what = _parts(key[0])
        about = self.rows.get(event)
        if about is None:
            self._find(f"{name} is for no event ({row['key']})")
            return
        if not about["service"] or about["service"] != row["target"]:
            self._find(f"{name} is about {row['target']}, E-{event} about {about['service'] or 'nothing'}")
        if key[1]:
            return
        if about["remediation_status"] != "running":
            self._find(f"{name} is asked for E-{event}, which is {about['remediation_status'] or 'not answered'}")
        if row["verdict"] in ALLOWS and what != "decide":
            self._find(f"{name} allows {row['kind']}, which a person was to be asked about")
        if (other := self._asked.setdefault((f"E-{event}", place), row["seq"])) != row["seq"]:
            self._find(f"D-{other} and {name} both ask for step {place} of E-{event}")
        if what == "decide":
            self._judge_asked(name, row, about)
        elif what == "gap":
            self._judge_gap(name, row["target"])

    def _judge_asked(self, name: str, row: Mapping[str, Any], about: Mapping[str, Any]) -> None:
        evidence = json.loads(row["request"]).get("evidence", {})
        by = json.loads(about["remediation_log"])[0].get("answered_by")
        if by != "service_down":
            self._find(f"{name} asks for {row['kind']}, and E-{about['seq']} is one for {by}")
        if evidence.get("facts", {}).get("status") == "up":
            self._find(f"{name} asks to restart {row['target']}, which its own evidence calls up")
        if evidence["observed_at"] - about["at"] > self._age + SECOND:
            old = (evidence["observed_at"] - about["at"]) / SECOND
            self._find(f"{name} is asked for E-{about['seq']}, {old:.0f} s old, {self._age / SECOND:.0f} s are allowed")

    def _judge_gap(self, name: str, service: str) -> None:
        """A failure_gap approval is requested only after several consecutive unrepaired outages."""
        newest = sorted(self._outages(service, 0), key=lambda entry: (entry["at"], entry["seq"]), reverse=True)
        ill = list(takewhile(lambda outage: outage["remediation_status"] not in HEALED, newest))
        times = {outage["at"] for outage in ill if outage["severity"] in GRAVE}
        if len(times) < GAP_FROM:
            healed = f", before them E-{newest[len(ill)]['seq']} was healed" if len(ill) < len(newest) else ""
            self._find(f"{name} says that {service} is never healed, there are {len(times)} outages{healed}")

    def _outages(self, service: str, since: int) -> list[dict[str, Any]]:
        """The timely events that began an outage of the service."""
        return [
            row
            for row in self.rows.values()
            if (row["service"], row["class"], row["phase"]) == (service, "down", "firing")
            and not row["late"]
            and row["repeat_of"] is None
            and row["at"] > since
        ]

    # -------------------------------------------------------------------------------------------- commits
    def on_commit(self, records: Rows, approvals: Rows) -> None:
        born, self._born = self._born, []
        work, self._work = self._work, []
        logged, self._logged = self._logged, []
        if sorted(work) != sorted(f"event:E-{seq}" for seq in born):
            self._find(f"{born} are new, and the steps {work} follow")
        for seq, fresh in logged:
            for line in fresh:
                self._judge_line(f"E-{seq}", line, records, approvals)
        if self._told or self._lines:
            for (name, playbook), count in self._told.items():
                said = self._lines[name, playbook] if playbook else 1
                if count > said:
                    self._find(f"people were told {count} times of {name} ({playbook or 'its end'}), {said} is due")

    def _judge_line(self, name: str, line: Mapping[str, Any], records: Rows, approvals: Rows) -> None:
        if line["kind"] == "notify" and self._told[name, line["playbook"]] < self._lines[name, line["playbook"]]:
            self._find(f"{name} says that people were told, and nobody was")
        if line["kind"] == "decide" and line["outcome"] == "authorised":
            decided = self._asked.get((name, str(line["step"])))
            shared = records.get(int(str(line["action"])[2:]), {})
            restarted = ("restart_service", self.rows[int(name[2:])]["service"], "succeeded")
            if decided is None and tuple(map(shared.get, ("kind", "target", "state"))) == restarted:
                decided = shared["decision_seq"]  # the alerts of one outage share its restart
            if line["decision"] != f"D-{decided}":
                self._find(f"{name} says that {line['decision']} authorised its step {line['step']}")
            row = records.get(int(str(line["action"])[2:]))
            if row is None or row["decision_seq"] != decided:
                self._find(f"{name} says that {line['action']} is what was authorised")
        if line["kind"] == "escalate" and line.get("approval") and int(str(line["approval"])[2:]) not in approvals:
            self._find(f"{name} was put before a person as {line['approval']}, which is not there")

    # --------------------------------------------------------------------------------------- final state
    def finish(self, work: Iterable[Mapping[str, Any]], records: Iterable[Mapping[str, Any]]) -> None:
        for item in work:
            if item["kind"] == TRIAGE and item["state"] != "done":
                self._find(f"at the end W-{item['seq']} ({item['key']}) is {item['state']}")
        kept: Counter[Statement] = Counter()
        for row in self.rows.values():
            kept[_statement(row)] += 1 + row["repeats"]
            if row["remediation_status"] in ("", "running"):
                self._find(f"at the end E-{row['seq']} is still {row['remediation_status'] or 'not answered'}")
        for statement, sent in self._sent.items():
            if not self._kept[statement] <= kept[statement] <= sent:
                self._find(
                    f"{statement} was sent {sent} times, acknowledged {self._kept[statement]} times,"
                    f" and counted {kept[statement]} times"
                )
        self._judge_records(records)

    def _judge_records(self, records: Iterable[Mapping[str, Any]]) -> None:
        """Each decide step led to at most one action, despite crashes."""
        done: dict[tuple[int, str, str], list[str]] = {}
        for row in records:
            if row["key"].startswith("playbook:") and row["state"] != "abandoned":
                done.setdefault(_parts(row["key"].partition(".")[0]), []).append(f"X-{row['seq']}")
        for (event, place, _), ones in done.items():
            if len(ones) > 1:
                self._find(f"step {place} of E-{event} was carried out as {', '.join(ones)}")


def _parts(key: str) -> tuple[int, str, str]:
    """Split a key such as `playbook:E-7:1:decide` or `failure_gap:E-7` into event, step number and step."""
    if key.startswith("failure_gap:"):
        return int(key.partition(":E-")[2]), "end", "gap"
    _, event, place, what = key.split(":", 3)
    return int(event[2:]), place, what.partition(":")[0]


def _statement(row: Mapping[str, Any]) -> Statement:
    body = json.loads(row["body"])
    return f"{row['source']}:{body['fingerprint']}", row["phase"], body.get("starts_at")


def _micros(text: str) -> int:
    at = datetime.fromisoformat(text)
    return int(at.timestamp()) * SECOND + at.microsecond
