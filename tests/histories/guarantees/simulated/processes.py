"""Local processes: the stepped substrate of the protocol's simulation, running the simulated application."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.rollout_state import Verb
from fleetwarden.domain.rollouts.views import Life
from fleetwarden.ports.evidence import InstanceEvidence
from tests.histories.guarantees.world import Build, Run
from tests.histories.protocol.stepped_substrate import SteppedSubstrate


class Processes(SteppedSubstrate):
    def __init__(self, clock, applications):
        super().__init__(clock)
        self.applications, self.on_change = applications, lambda _: None
        self._processes, self._living, self._served = {}, [], set()

    def open(self, context):
        self.on_change = context.on_change
        return self

    def capture(self, service, only, **_):
        replicas = self._observed(service.name, self.clock.now()).instances
        chosen = (each for each in replicas if only is None or each.id in only)
        return [InstanceEvidence(id=each.id, status=each.status.value, lines=("the last line",)) for each in chosen]

    def block(self, shape):
        health = {"tcp": 8000, "start_grace_s": shape.start_period_s}
        return {"process": {"command": [shape.name, "{version}"]} | ({"health": health} if shape.probed_by else {})}

    def up(self, shape, build):
        for index in range(shape.replicas):
            self.launch(shape.name, index, Revision(version=build.tag))

    def tick(self):
        for process in [each for each in self._living if not each.alive]:
            self._living.remove(process)
            self.on_change(process.application.shape.name)

    def runs(self, name):
        copies = (copy for slot in self.slots[name].values() for copy in slot.copies if self.is_alive(copy))
        return [Run(self._processes[copy].build, copy.started_at / 1e6, self.is_ready(copy)) for copy in copies]

    def is_alive(self, copy):
        return self._processes[copy].alive

    def is_ready(self, copy):
        process = self._processes[copy]
        return process.responds if process.application.shape.probed_by else process.alive

    def launch(self, name, index, revision, key=""):
        for copy in self.slots[name][index].copies if index in self.slots[name] else ():
            self._processes[copy].interrupt()
        super().launch(name, index, revision, key)

    def actuate(self, call):
        before, outcome = dict(self.slots[call.request.target]), super().actuate(call)
        for index in before.keys() - self.slots[call.request.target].keys():
            self._processes[before[index].main].interrupt()
        return outcome

    def view(self, call, rollout):
        return replace(super().view(call, rollout), ready_within_s=call.service.start_grace_s)

    def _run(self, name, index, copy):
        self._processes[copy] = self.applications[name].start(Build.of(copy.revision.version))
        self._living.append(self._processes[copy])
        return super()._run(name, index, copy)

    def _life(self, copy):
        process = self._processes[copy]
        if not process.alive:
            return Life.EXITED
        if self.is_ready(copy):
            self._served.add(process)
            return Life.READY
        early = process.application.now() - process.started_at < process.application.shape.start_period_s
        return Life.STARTING if early and process not in self._served else Life.UNHEALTHY

    def _change(self, call, rollout, slot):
        if rollout.step.verb in (Verb.STOP, Verb.KILL):
            self._processes[self.copies_of(slot, call.key)[rollout.step.new]].interrupt()
        super()._change(call, rollout, slot)
