from fleetwarden.domain.rollout_state import Rollout, Stage
from fleetwarden.domain.rollouts.backup import WITHOUT_BACKUP, Backup, BackupState
from fleetwarden.domain.rollouts.steps import next_step
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, Situation, View


def test_a_backup_is_waived_also_if_the_person_agrees_after_the_service_was_viewed():
    replica, backup = Replica(id="web-1", old=Copy(life=Life.EXITED)), Backup(state=BackupState.ABSENT, timeout_s=60)
    view = View(replicas=(replica,), risks=(WITHOUT_BACKUP,), backup=backup)
    waiting, step = next_step(Rollout(release=True), view, Situation(now=1))
    assert (waiting.needs_person, step) == (True, None)
    agreed, _ = next_step(Rollout(release=True, confirmed=waiting.unconfirmed), view, Situation(now=2))
    assert (agreed.stage, agreed.replica) == (Stage.REPLACE, "web-1")
