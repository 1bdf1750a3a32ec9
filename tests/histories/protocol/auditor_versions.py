"""Version invariants: a failed version is quarantined and not started, and a verified one is restored."""

import json
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

__all__ = ["VersionsAuditor"]

VERSIONS = ("deploy_service", "rollback_service")
ROLLBACK = "rollback_service"
ALLOWS = ("allow", "allow_notify", "queue_approval")
ATTEMPTS_MAX = 3
LEFT_ALONE = (  # notification texts of the valid alternatives to a rollback
    "no longer running", "mode is observe", "no longer in the registry", "was not allowed",
    "gave up after", "no rollback is needed",
)  # fmt: skip
Row = Mapping[str, Any]
Rows = Mapping[int, dict[str, Any]]


class VersionsAuditor:
    """`find` records a violation. The main auditor keeps the rows up to date."""

    def __init__(self, find: Callable[[str], None], watches: Rows, records: Rows, decisions: Rows) -> None:
        self._find = find
        self._watches, self._records, self._decisions = watches, records, decisions
        self._declared: dict[str, str] = {}
        self._final: dict[str, set[str]] = {}  # irreversible versions
        self._cleared: Counter[str] = Counter()  # number of cleared quarantines
        self._quarantines: dict[int, dict[str, Any]] = {}
        self._ran: dict[str, list[dict[str, Any]]] = {}  # service → its versions as they were rolled out
        self._rows_of: dict[int, dict[str, Any]] = {}  # action → previous version
        self._states: dict[int, str] = {}  # record → previous state
        self._begun: list[int] = []  # records whose commit 1 is in this transaction
        self._ended: list[int] = []
        self._failed: set[int] = set()  # watches whose verdict has been checked
        self._fresh: set[int] = set()
        self._proposed: dict[int, list[int]] = {}  # failed watch → decisions to roll back
        self._of: dict[int, int] = {}  # decision → its failed watch
        self._back: dict[int, set[str]] = {}  # failed watch → valid rollback targets at its failure
        self._ready: set[tuple[str, str]] = set()  # service and version, once an observation has shown all ready
        self.figures: Counter[str] = Counter()
        self.handlers: dict[str, Callable[[Any], None]] = {
            "versioned": self._on_versioned,
            "ready": self._on_ready,
            "cleared": self._on_cleared,
            "quarantines": self._on_quarantine,
            "ran_versions": self._on_ran,
            "deploy_watches": self._on_watch,
            "decisions": self._on_decision,
            "outbox": self._on_record,
            "commit": self._on_commit,
        }

    # ------------------------------------------------------------------------------------------------- inputs
    def _on_ready(self, event: Any) -> None:
        self._ready.add((event.data["service"], event.data["version"]))

    def _on_versioned(self, event: Any) -> None:
        self._declared[event.data["service"]] = event.data["version"]
        self._final[event.data["service"]] = set(event.data["irreversible"])

    def _on_cleared(self, event: Any) -> None:
        self._cleared[event.data["service"]] += 1

    def _on_quarantine(self, event: Any) -> None:
        row, name = dict(event.data), f"Q-{event.data['seq']}"
        old = self._quarantines.get(row["seq"])
        self._quarantines[row["seq"]] = row
        if event.what == "delete":
            self._find(f"{name} was deleted")
        elif old is None:
            self.figures["quarantine"] += 1
            watch = self._watches.get(row["watch_seq"])
            if watch is None or (watch["status"], watch["version"]) != ("failed", row["version"]):
                self._find(f"{name} sets {row['version']} of {row['service']} aside, and no watch of it failed")
        elif row["cleared_by"] == "deploy_watch":
            later = (each for each in self._watches.values() if each["seq"] > row["watch_seq"] and each["proven"])
            if not any((each["service"], each["version"]) == (row["service"], row["version"]) for each in later):
                self._find(f"{name} was cleared, and its version has not passed a watch since")
        elif not self._cleared[row["service"]] or not row["cleared_by"]:
            self._find(f"{name} was cleared, and nobody asked for that")

    def _on_ran(self, event: Any) -> None:
        row = dict(event.data)
        if event.what != "insert":
            self._find(f"what ran of {row['service']} was {event.what}d")
        self._ran.setdefault(row["service"], []).append(row)
        self._rows_of[row["action_seq"]] = row

    def _on_watch(self, event: Any) -> None:
        self._fresh.add(event.data["seq"])

    def _on_decision(self, event: Any) -> None:
        row = event.data
        first = event.what == "insert" and row["kind"] == ROLLBACK and row["source"] == "deploy_watch"
        if first and row["verdict"] in ALLOWS and "." not in json.loads(row["request"])["key"]:
            self._judge_rollback(row)

    def _on_record(self, event: Any) -> None:
        seq, state = event.data["seq"], event.data["state"]
        before = self._states.get(seq)
        self._states[seq] = state
        if (before, state) == ("prepared", "running"):
            self._begun.append(seq)
        elif before in ("running", "recovery_pending") and state in ("succeeded", "failed"):
            self._ended.append(seq)

    # -------------------------------------------------------------------------------------------- commits
    def _on_commit(self, _: Any) -> None:
        """At a commit: started actions may run their version, and failed versions are quarantined."""
        for seq in self._begun:
            self._judge_begin(self._records[seq])
        for seq in self._ended:
            self._judge_outcome(self._records[seq])
        for seq in sorted(self._fresh):
            self._judge_watch(self._watches[seq])
        self._begun, self._ended, self._fresh = [], [], set()

    def _standing(self, service: str) -> set[str]:
        return {
            quarantine["version"]
            for quarantine in self._quarantines.values()
            if quarantine["service"] == service and quarantine["cleared_at"] is None
        }

    def _judge_watch(self, row: Row) -> None:
        name = f"V-{row['seq']}"
        if row["kind"] == ROLLBACK and row["on_fail"] == "rollback" and not self._lacked_verdict(row):
            self._find(f"{name} would roll back a rollback")
        if row["status"] != "failed" or row["seq"] in self._failed:
            return
        self._failed.add(row["seq"])
        if not row["changes_version"] or not row["version"]:
            return
        self.figures["failed"] += 1
        restored = row["on_fail"] == "escalate"
        if not restored and row["version"] not in self._standing(row["service"]):
            self._find(f"{name} failed, and version {row['version']} of {row['service']} is not set aside")
        self._back[row["seq"]] = self._fit(row)

    def _lacked_verdict(self, watch: Row) -> bool:
        """Whether its version's last deploy did not finish, or the watch of that ended without one."""
        own = (
            each for each in self._records.values() if (each["kind"], each["target"]) == (VERSIONS[0], watch["service"])
        )
        deploys = [each for each in own if json.loads(each["request"])["params"]["version"] == watch["version"]]
        deploys = [each for each in deploys if each["seq"] < (watch["action_seq"] or 0)]
        if deploys and all(each["state"] != "succeeded" for each in deploys):
            return True
        same = (each for each in self._watches.values() if each["changes_version"] and each["seq"] < watch["seq"])
        same = (each for each in same if (each["service"], each["version"]) == (watch["service"], watch["version"]))
        last = max(same, key=lambda each: int(each["seq"]), default=None)
        return last is not None and last["on_fail"] == "rollback" and last["status"] in ("replaced", "unobserved")

    def _allowed(self, watch: Row) -> set[str]:
        """Also those that were only seen ready. The plane need not have made that observation in a pass."""
        service, held = watch["service"], self._final.get(watch["service"], set())
        seen = {version for name, version in self._ready if name == service and watch["version"] not in held}
        return self._fit(watch) | (
            seen - self._standing(service) - held - {watch["version"]} - self._condemned(service)
        )

    def _condemned(self, service: str) -> set[str]:
        """The versions whose release has failed, and that have not been released or verified since."""
        last: dict[str, bool] = {}
        for each in sorted(self._watches.values(), key=lambda entry: int(entry["seq"])):
            if each["service"] == service and (each["proven"] or each["on_fail"] == "rollback"):
                last[each["version"]] = each["status"] == "failed"
        return {version for version, failed in last.items() if failed}

    def _fit(self, watch: Row) -> set[str]:
        """A failed watch's certain rollback targets: those that were fully deployed and ready, and have not failed."""
        service = watch["service"]
        final = self._final.get(service, set())
        if watch["on_fail"] != "rollback" or watch["version"] in final:
            return set()
        newest: dict[str, bool] = {}
        for one in sorted(self._watches.values(), key=lambda entry: -int(entry["seq"])):
            told = one["proven"] or (one["changes_version"] and one["status"] == "failed")
            if one["service"] == service and told and one["seq"] != watch["seq"]:
                newest.setdefault(one["version"], bool(one["proven"]))
        for entry in self._ran.get(service, ()):
            before = json.loads(self._records[entry["action_seq"]]["request"])["evidence"]["facts"]
            if entry["kind"] == "deploy_service" and before["status"] == "up" and before["version"]:
                newest.setdefault(before["version"], True)
        whole = {entry["version"]: bool(entry["complete"]) for entry in self._ran.get(service, ())}
        held = self._standing(service) | final | {watch["version"]}
        return {entry for entry, well in newest.items() if well and whole.get(entry, True)} - held

    def _judge_begin(self, row: Row) -> None:
        """Check commit 1 of an action that starts a version."""
        request, service, name = json.loads(row["request"]), row["target"], f"X-{row['seq']}"
        version = self._declared.get(service, "")
        if row["kind"] in VERSIONS:
            version = request["params"]["version"]
            self.figures[f"{row['kind']} by {request['source']}"] += 1
        elif row["kind"] != "start_service" or row["dry_run"]:
            return
        elif request["revision"] is not None:
            version = request["revision"]["version"]
        if version in self._standing(service):
            self._find(f"{name} ({row['kind']}) starts version {version} of {service}, which is set aside")
        if request["source"] == "reconciler" and row["kind"] == "deploy_service":
            if version != self._declared[service]:
                self._find(f"{name} deploys {version} of {service}, {self._declared[service]} is declared")
            self._judge_again(name, service, version)
        if request["source"] == "deploy_watch" and row["kind"] == ROLLBACK:
            self._judge_once(name, row)

    def _judge_again(self, name: str, service: str, version: str) -> None:
        """Only an operator redeploys a version that was rolled back."""
        last = self._ran[service][-1] if self._ran.get(service) else None
        if last is None or last["kind"] != ROLLBACK or version == last["version"]:
            return
        forgiven = any(
            (quarantine["service"], quarantine["version"]) == (service, version)
            and (quarantine["cleared_at"] or -1) >= last["at"]
            for quarantine in self._quarantines.values()
        )
        manual = json.loads(self._records[last["action_seq"]]["request"])["source"] != "deploy_watch"
        left = version in last["before"].split(", ") and (manual or version in self._condemned(service))
        if left and not forgiven:
            self._find(f"{name} deploys {version} of {service}, which was rolled back by X-{last['action_seq']}")

    # ------------------------------------------------------------------------------------------- rollbacks
    def _judge_rollback(self, row: Row) -> None:
        """A rollback is requested only after a failed watch, and only to a stable version."""
        service, name = row["target"], f"D-{row['seq']}"
        version = json.loads(row["request"])["params"]["version"]
        changes = [
            watch for watch in self._watches.values() if watch["service"] == service and watch["changes_version"]
        ]
        last = max(changes, key=lambda entry: int(entry["seq"])) if changes else None
        if last is None or (last["status"], last["on_fail"]) != ("failed", "rollback"):
            self._find(f"{name} rolls {service} back, and its last change of version has not failed")
            return
        self._of[row["seq"]] = last["seq"]
        asked = self._proposed.setdefault(last["seq"], [])
        asked.append(row["seq"])
        if len(asked) > ATTEMPTS_MAX:
            self._find(f"{name} is the {len(asked)}th rollback after V-{last['seq']}")
        fit = self._allowed(last)
        if version not in fit:
            self._find(f"{name} rolls {service} back to {version}, and {sorted(fit) or 'nothing'} was well here")

    def _judge_once(self, name: str, row: Row) -> None:
        """No other rollback of the same watch was, or may have been, executed."""
        first = self._first(row["decision_seq"], row["approval_seq"])
        watch = self._of.get(first)
        if watch is None:
            self._find(f"{name} rolls {row['target']} back, and no failed watch asked for it")
            return
        for other in self._records.values():
            mine = self._of.get(self._first(other["decision_seq"], other["approval_seq"])) == watch
            lost = other["state"] == "abandoned" or (other["state"] == "failed" and other["settled_by"])
            if mine and other["seq"] != row["seq"] and not lost:
                self._find(f"{name} is one more rollback after V-{watch}, beside X-{other['seq']} ({other['state']})")

    def _first(self, decision: int, approval: int | None) -> int:
        """The original decision, if this one belongs to a grant."""
        if approval is None:
            return decision
        asked = [decision["seq"] for decision in self._decisions.values() if decision["approval_seq"] == approval]
        return min([decision, *asked])

    def _judge_outcome(self, row: Row) -> None:
        """A complete or partial rollout is recorded as such."""
        if row["kind"] not in VERSIONS or row["dry_run"]:
            return
        code, done = json.loads(row["outcome"] or "{}").get("code", ""), row["state"] == "succeeded"
        ran, version = self._rows_of.get(row["seq"]), json.loads(row["request"])["params"]["version"]
        if ran is None:
            if done or code == "partial":
                self._find(f"X-{row['seq']} rolled {version} of {row['target']} out, and it is not on record")
        elif (ran["version"], bool(ran["complete"])) != (version, done):
            self._find(f"X-{row['seq']} rolled {version} out, on record is {ran['version']} ({ran['complete']})")

    # --------------------------------------------------------------------------------------- final state
    def finish(self) -> None:
        """Every failure with a valid target led to a rollback request, unless it was superseded."""
        for seq, fit in self._back.items():
            watch = self._watches[seq]
            later = any(
                entry["service"] == watch["service"] and entry["seq"] > seq and entry["changes_version"]
                for entry in self._watches.values()
            )
            if watch["on_fail"] != "rollback" or later or not fit - self._standing(watch["service"]):
                continue
            alone = any(words in watch["follow_up"] for words in LEFT_ALONE)
            if not self._proposed.get(seq) and not alone:
                self._find(f"V-{seq} failed, {sorted(fit)} was well, and nobody went back ({watch['follow_up']!r})")
