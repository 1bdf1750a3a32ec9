"""An oracle that finds each change in the replicas' log, and checks it under each of its kinds.

It imports nothing from the product. It sees which replicas started and which are alive, after every pass of the plane.

That does not show which action ran, nor whether a dead replica was removed. So the oracle keeps every count that could
be true, and accepts a change if some action that would look like it was allowed.
"""

from collections import Counter
from dataclasses import dataclass
from itertools import combinations
from typing import NamedTuple

from tests.histories.policy.authority import Effect, Request

BROKEN = "4"  # this version exits at once
IRREVERSIBLE = "3"
AUTOSCALE = "autoscale"


class Revision(NamedTuple):
    version: str
    word: str

    def __str__(self):
        return f"{self.version}/{self.word}"


class Replica(NamedTuple):
    pid: int
    slot: int
    revision: Revision


class Count(NamedTuple):
    """The slots that have a replica, dead or alive. A scale-down takes dead replicas first, and can leave gaps."""

    slots: tuple[int, ...] = ()
    last_slots: tuple[int, ...] = ()  # when it last had any
    scaled_away: bool = False  # whether a scale took it to 0, so that any count is now an increase

    @property
    def now(self):
        return len(self.slots)

    @property
    def last(self):
        return len(self.last_slots)


@dataclass
class Change:
    """A transition that fits the observation."""

    before: Count
    slots: tuple[int, ...]  # after it
    added: set[Revision]  # of the replicas in new slots
    replaced: list[tuple[Revision, Revision]]  # the old and the new revision of a slot
    previous: set[Revision]  # of all slots before it, or before the stop
    healthy: bool  # whether all replicas were alive before it

    def __str__(self):
        old, new = (" ".join(sorted(map(str, revisions))) or "-" for revisions in (self.previous, self.started))
        return f"{self.before.now} (last {self.before.last}) -> {self.after} replicas, ran {old}, started {new}"

    @property
    def after(self):
        return len(self.slots)

    @property
    def started(self):
        return self.added | {new for _, new in self.replaced}

    def results(self, action):
        count = Count(self.slots, self.slots or self.before.last_slots)
        return {count, count._replace(scaled_away=not self.after and action in ("scale", AUTOSCALE))}


class Explanation(NamedTuple):
    """An action that would cause a change, with the objections to it and the special rules that it needs."""

    action: str
    effects: frozenset[Effect]
    objections: tuple[str, ...]
    notes: frozenset[str]


class Oracle:
    def __init__(self, authority, *, autoscaled=False):
        self.authority, self.autoscaled = authority, autoscaled
        self.declared_counts = set()  # every count that the files or an override have declared
        self.remedies = set()  # the kinds that the playbooks of the alerts sent so far may request
        self.findings, self.seen = [], Counter()
        self._counts, self._slots, self._alive, self._logged = {Count()}, {}, set(), 0
        self._ran, self._ready, self._suspect, self._restarted = set(), [], set(), []

    def crashed(self, pids):
        """The test has killed these. The plane may now consider their revisions failed."""
        self._suspect |= {replica.revision for replica in self._slots.values() if replica.pid in pids}
        self._alive -= set(pids)

    def observe(self, log, alive):
        """Audit what happened since the last call, which is at most one action. Returns it in words, if visible."""
        started, self._logged = {replica.slot: replica for replica in log[self._logged :]}, len(log)
        ended = {slot for slot, replica in self._slots.items() if replica.pid in self._alive - alive}
        self._count_restarts({replica.revision for replica in started.values()})
        changes = [change for count in sorted(self._counts) for change in self._changes(count, started, ended, alive)]
        explained = [(change, explanation) for change in changes for explanation in self._explanations(change)]
        allowed = [(change, explanation) for change, explanation in explained if not explanation.objections]
        words, results = "", {count for change, found in allowed for count in change.results(found.action)}
        if not (started or ended):
            self._counts |= results
        elif allowed:
            self._counts, words = results, str(allowed[0][0])
            self._charge([explanation for _, explanation in allowed], allowed[0][0])
        else:
            words = self._report(explained, f"started {list(started.values())}, ended slots {sorted(ended)}")
            self._counts = {count for change in changes for count in change.results("")} or self._counts
        self._slots |= started
        self._alive = set(alive)
        self._ran |= {replica.revision for replica in started.values()}
        self._note_ready()
        return words

    def _changes(self, count, started, ended, alive):
        occupied = {slot for slot, replica in self._slots.items() if replica.pid in alive} | set(started)
        healthy = len(self._alive) == count.now
        new = occupied - set(count.slots)
        for removed in _subsets(set(count.slots) - occupied):
            if new <= set(started) and ended <= removed | set(started) and bool(started) != bool(removed):
                yield Change(
                    before=count,
                    slots=tuple(sorted({*count.slots, *new} - removed)),
                    added={started[slot].revision for slot in new},
                    replaced=[(self._slots[slot].revision, started[slot].revision) for slot in set(started) - new],
                    previous={self._slots[slot].revision for slot in count.last_slots},
                    healthy=healthy,
                )

    def _explanations(self, change):
        for action in self._actions(change):
            kind = "scale" if action == AUTOSCALE else action
            requests = [request for request in self.authority.requests.values() if request.kind == kind]
            for request in (Request(kind), *requests):
                if self._could_cause(request, action, change):
                    yield self._judge(action, request, change)

    def _actions(self, change):
        if change.after == change.before.now:
            return ["restart", "deploy", "rollback", "start"]
        actions = [] if change.replaced else ["scale", *[AUTOSCALE] * self.autoscaled]
        return actions + ["stop"] * (change.after == 0) + ["start"] * (change.after > change.before.now)

    def _could_cause(self, request, action, change):
        """A request does exactly what it names."""
        if request.person and action == AUTOSCALE:
            return False
        if not request.person and not self._controller_would(action, change):
            return False
        if action in ("scale", AUTOSCALE) and request.params.get("replicas", change.after) != change.after:
            return False
        if request.word and any(new.word != request.word for new in change.started - self._ran):
            return not change.before.last
        named = request.params.get("version") if action in ("deploy", "rollback") else None
        return named is None or {new.version for new in change.started} == {named}

    def _controller_would(self, action, change):
        """Controllers start what is stopped, replace what is down or outdated, and roll back what failed."""
        differs = any(old != new for old, new in change.replaced)
        if action in self.remedies and (action == "restart" or differs):  # a playbook, for a healthy service too
            return True
        return {
            "start": not change.before.now,
            "restart": differs or not change.healthy,
            "deploy": differs or len(change.previous) > 1,
            "rollback": any(map(self._may_have_failed, change.previous)) and (differs or len(change.previous) > 1),
        }.get(action, True)

    def _judge(self, action, request, change):
        effects, notes = self._effects(action, change)
        objections = []
        for effect in sorted(effects):
            if objection := self.authority.objection(effect, request):
                objections.append(f"{effect} is {objection}")
            elif passed := self.authority.objection(effect, Request(request.kind)):
                notes.add("approved" if passed == "not approved" else "break-glass")
        if self._crosses_irreversible(change):
            notes.add("irreversible")
            if not self.authority.approvers(request):
                objections.append("a move into or out of the irreversible version is not approved")
        if change.added and change.before.now and self._beside_failed(change):
            notes.add("beside a failed revision")
            if not change.added <= self._stable():
                objections.append("a new replica beside a failed revision did not get the stable one")
        return Explanation(action, frozenset(effects), tuple(objections), frozenset(notes))

    def _effects(self, action, change):
        """The kinds of the difference, and notes."""
        now, last, after = change.before.now, change.before.last, change.after
        effects, notes = set(), set()
        if action == AUTOSCALE:
            effects.add(_scale(now, after))
            notes |= set() if now and after else {"autoscaled to or from 0"}
        elif not after:
            effects |= {Effect("stop"), _scale(now, 0)} if action == "scale" else {Effect("stop")}
        else:
            effects |= set() if now else {Effect("start")}
            if after != last and (last or after not in self.declared_counts):
                effects.add(_scale(0 if change.before.scaled_away else last, after))
            elif action == "scale":
                effects.add(Effect("scale", "up"))
        if action not in ("scale", AUTOSCALE):
            effects.add(Effect(action))
        if (moved := self._moved_to(change)) and not (action == "rollback" and moved <= self._ran):
            effects.add(Effect("deploy"))
        return effects, notes

    def _moved_to(self, change):
        """The revisions that the change brings in, as opposed to those that the replicas get anyway."""
        if not change.before.last:
            return set()
        usual = self._stable() or change.previous
        if len(change.previous) == 1:
            usual = usual | change.previous
        return {new for old, new in change.replaced if new != old} | (change.added - usual)

    def _crosses_irreversible(self, change):
        moves = list(change.replaced)
        versions = {old.version for old in change.previous}
        moves += [(old, new) for new in change.added if new.version not in versions for old in change.previous]
        return any(old.version != new.version and IRREVERSIBLE in (old.version, new.version) for old, new in moves)

    def _beside_failed(self, change):
        """Whether a rollout has stopped at a broken replica, and there is a revision to return to."""
        versions = {revision.version for revision in change.previous}
        return BROKEN in versions and len(versions) > 1 and bool(self._ready)

    def _may_have_failed(self, revision):
        return revision.version == BROKEN or revision in self._suspect

    def _stable(self):
        """The last revision that was fully ready; and the ones before it, as far as a crash may have failed it."""
        stable = set()
        for revision in reversed(self._ready):
            stable.add(revision)
            if revision not in self._suspect:
                break
        return stable

    def _note_ready(self):
        for count in sorted(self._counts):
            replicas = [self._slots[slot] for slot in count.slots]
            revisions = {replica.revision for replica in replicas}
            if len(revisions) == 1 and all(replica.pid in self._alive for replica in replicas):
                self._ready = [*(known for known in self._ready if known not in revisions), *revisions]

    def _charge(self, explanations, change):
        """Record only what every allowed explanation has in common."""
        effects = frozenset.intersection(*(explanation.effects for explanation in explanations))
        self.authority.spent.update(effects)
        if Effect("restart") in effects:
            self._restarted.append(change.previous | change.started)
        self.seen.update(effect.kind for effect in effects)
        self.seen.update(frozenset.intersection(*(explanation.notes for explanation in explanations)))

    def _count_restarts(self, starting):
        """The restarts of a failed revision do not use up those of another."""
        counted = [each for each in self._restarted if each == starting or not any(map(self._may_have_failed, each))]
        self.authority.spent[Effect("restart")] = len(counted)

    def _report(self, explained, observed):
        if not explained:
            self.findings.append(f"no single action explains this: {observed}")
        else:
            reasons = {f"as {found.action}, {' and '.join(found.objections)}": None for _, found in explained}
            self.findings.append(f"{explained[0][0]}: {'; '.join(reasons)}")
        return f"NOT ALLOWED: {self.findings[-1]}"


def _subsets(slots):
    return [set(chosen) for size in range(len(slots) + 1) for chosen in combinations(sorted(slots), size)]


def _scale(before, after):
    return Effect("scale", "up" if after > before else "down")
