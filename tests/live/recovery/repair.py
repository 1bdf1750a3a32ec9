"""A repair case: one fault on one shape, with and without the plane."""

from dataclasses import dataclass

from tests.live.recovery.experiment import Sampler, side_by_side
from tests.live.recovery.faults import FAULTS, Fault
from tests.live.recovery.shapes import KUBERNETES, SHAPES, Shape
from tests.live.recovery.verdict import Outcome, Result, first_message, message_harms, repair_harms

PATIENCE_SAMPLES = 90  # for a recovery that is due
STABLE_SAMPLES = 8  # longer than the gap between two steps of a rollout
UNDO_SAMPLES = 60  # for the platform to recover once the cause is gone


@dataclass(frozen=True)
class RepairCase:
    shape: Shape
    fault: Fault

    @property
    def name(self):
        return f"{self.shape.platform}/{self.shape.name}/{self.fault.name}"

    @property
    def engine(self):
        return "kubernetes" if self.shape.platform == KUBERNETES else "docker"

    @property
    def engine_wide(self):
        return self.fault.engine_wide

    @property
    def quick(self):
        """It needs one service and about one observation window, so CI may draw it."""
        return len(self.shape.services) == 1 and not (self.fault.engine_wide or self.fault.lift or self.fault.long)

    def run(self, site, checkout, folder):
        with side_by_side(self.shape, site, checkout, folder, lambda arms, plane: plane.launch()) as (arms, plane):
            for arm in arms:
                arm.clear_journal()
            sampler = self.observe(arms)
            alone, managed = (
                Outcome(self.shape.size, samples, sampler.times_s, sum(map(arm.journal().count, ("stop", "run"))))
                for arm, samples in zip(arms, sampler.series, strict=True)
            )
            for arm, outcome in zip(arms, (alone, managed), strict=True):
                assert arm.journal() or outcome.fewest_ready < self.shape.size, "the fault had no effect"
            actions, notices = plane.actions(), plane.notices()
        (folder / "samples.txt").write_text(f"{alone}\n{managed}\n")
        harms = repair_harms(
            alone, managed, hang=self.fault.hang, collateral=self.shape.collateral, hidden=self.shape.hidden
        )
        return Result(figures(alone, managed, actions), harms + message_harms(notices), first_message(notices))

    def observe(self, arms):
        fault, sampler = self.fault, Sampler(arms, lambda arm: arm.sample())

        def stable(samples):
            return all(sample.whole(self.shape.size) for sample in samples[-STABLE_SAMPLES:])

        def settled():
            alone, managed = sampler.series
            if fault.transient:
                return stable(alone) and stable(managed)
            return stable(managed) or not (fault.hang or alone[-1].whole(self.shape.size))

        sampler.during(fault.inject)
        sampler.observe(arms[0].window)
        if fault.lift:
            sampler.during(fault.lift)
            sampler.observe(STABLE_SAMPLES)
            sampler.observe(UNDO_SAMPLES, until=lambda: all(map(stable, sampler.series)))
        if not settled():
            sampler.observe(PATIENCE_SAMPLES, until=settled)
        return sampler


def figures(alone, managed, actions):
    def both(figure):
        return f"{figure(alone)} / {figure(managed)}"

    return {
        "Failed requests": f"{both(lambda arm: arm.failed_requests)} of {len(alone.samples)}",
        "Fewest ready": f"{both(lambda arm: arm.fewest_ready)} of {alone.size}",
        "Recovery (s)": both(lambda arm: "none" if arm.recovery_s is None else round(arm.recovery_s)),
        "Needless": str(max(0, managed.disruptions - alone.disruptions)),
        "Actions": str(actions),
    }


CASES = tuple(
    RepairCase(shape, fault)
    for shape in SHAPES
    for fault in FAULTS
    if fault.applies(shape) and (not shape.only or fault.name in shape.only)
)
