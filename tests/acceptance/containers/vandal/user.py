"""The user of a plane: approves whatever it asks, and keeps what it has said about each application."""

import json
import time
import urllib.request
from collections import defaultdict
from dataclasses import dataclass, field

STALLED_S = 100  # without any change, the plane is taken to have finished with what is left
CALM_POLLS = 3  # an incident follows its action by a moment
UNFINISHED = ("rolling_out", "watching", "failed")  # a release that has `failed` still runs


@dataclass
class Account:
    """What the plane has said about one application.

    `questions` were approved before its release. `last_message` has the outcomes of its actions and its incidents.
    `effects` has the kind and the shown effect of each action, and `outcomes` the outcome of each incident.
    """

    state: str = ""
    outcome: str = ""
    questions: list[str] = field(default_factory=list)
    has_approved_restore: bool = False
    last_message: str = ""
    copies: list[str] = field(default_factory=list)
    effects: list[tuple[str, dict]] = field(default_factory=list)
    outcomes: list[dict] = field(default_factory=list)


class User:
    def __init__(self, world, projects):
        self._world = world
        self.accounts = {project: Account() for project in projects}

    def post(self, path, **body):
        token = (self._world.data / "admin.token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        url = f"{self._world.planes[-1].url}/api/fleet{path}"
        urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=60).close()

    def _items(self, path):
        return self._world.ask(f"{path}?limit=200")["items"]

    def sit_through_the_night(self):
        """Return once every update has ended or is held, or nothing moves any more."""
        seen, changed_at, calm_polls = None, time.monotonic(), 0
        while calm_polls < CALM_POLLS and time.monotonic() < changed_at + STALLED_S:
            time.sleep(1.5)
            pending = self._world.ask("/approvals?state=pending")["items"]
            for approval in pending:
                self._approve(approval)
            updates, actions = self._world.ask("/updates"), self._items("/actions")
            states = {each["service"]: each["state"] for each in updates["items"]}
            outcomes = {each["service"]: each["outcome"] for each in reversed(updates["recent"])}
            if seen != (now := (states, outcomes, [each["state"] for each in actions])):
                seen, changed_at, calm_polls = now, time.monotonic(), 0
            has_ended = all(_has_ended(state, outcomes.get(service)) for service, state in states.items())
            calm_polls += has_ended and not pending and all(each["finished_at"] for each in actions)
        for update in updates["items"]:
            project, _, service = update["service"].partition("-")
            if service == "web":
                self.accounts[project].state = f"{update['state']}: {update['reason']}"
                self.accounts[project].outcome = outcomes.get(update["service"], "")
        self._read_messages(actions)
        self._read_accounts(actions)
        self._list_copies(states)

    def _approve(self, approval):
        account = self.accounts[approval["target"].partition("-")[0]]
        if approval["kind"] == "deploy_service":
            account.questions.append(f"{approval['reason']} {approval['request_reason']}")
        else:
            account.has_approved_restore = True
        self.post("/approvals/grant", job_id=approval["job_id"], decision="approved")

    def _read_messages(self, actions):
        lines = defaultdict(list)
        for service, detail in {each["target"]: each["detail"] for each in reversed(actions)}.items():
            lines[service.partition("-")[0]].append(detail)
        for incident in self._items("/incidents"):
            steps = (f"{each['label']}: {each['command']}" for each in incident["next_steps"])
            parts = (incident[name] for name in ("title", "impact", "cause", "blocked_by", "progress"))
            subject = incident["service"] or incident["cause"]  # a group of failures names one as its cause
            lines[subject.partition("-")[0]] += [*parts, *steps]
        for project, account in self.accounts.items():
            account.last_message = "\n".join(filter(None, lines[project]))

    def _read_accounts(self, actions):
        """An approval shows the effect for its whole application, so the other members' decisions do not count."""
        approved = {(each["target"].partition("-")[0], each["kind"]) for each in actions if each["approval_id"]}
        for action in actions:
            project = action["target"].partition("-")[0]
            if action["approval_id"]:
                record = self._world.ask(f"/approvals/{action['approval_id']}")
            elif (project, action["kind"]) not in approved or action["kind"] == "deploy_service":
                record = self._world.ask(f"/decisions/{action['decision_id']}")
            else:
                continue
            effect = {"moves": [action["target"]]} | record["evidence"].get("effect", {})
            self.accounts[project].effects.append((action["kind"], effect))
        for incident in self._items("/incidents"):
            if outcome := self._world.ask(f"/incidents/{incident['id']}")["outcome"]:
                self.accounts[outcome["service"].partition("-")[0]].outcomes.append(outcome)

    def _list_copies(self, services):
        for service in services:
            copies = self._world.ask(f"/services/{service}/snapshots")["items"]
            self.accounts[service.partition("-")[0]].copies += [each["id"] for each in copies if each["complete"]]


def _has_ended(state, outcome):
    if outcome is None:
        return state in ("held", "failed", "error")
    return outcome not in UNFINISHED and state not in ("waiting", "updating")
