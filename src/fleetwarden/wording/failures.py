"""The entries for failures, and for the halts and notes of rollouts."""

from collections.abc import Mapping

from fleetwarden.domain.failures import Failing, Halted, Note
from fleetwarden.domain.releases.versions import DATA_STAYS
from fleetwarden.wording.entries import Entry

_UNTOUCHED = "nothing was replaced, since "
_MEMBER = "the {action} of {member}, which it moves with, "
_BY_HAND = "{edit}, or docker compose up undoes it"

ENTRIES: Mapping[str, Entry] = {
    Failing.STATE_WITH_OUTPUT: Entry("{state}[: {quote}]"),
    Failing.NOT_HEALTHY_IN_TIME: Entry("not healthy after {limit_s} s[ ({state})]"),
    Failing.RESTARTED_BY_PLATFORM: Entry("it exited and was restarted"),
    Failing.IMAGE_NOT_PULLED: Entry("its image could not be pulled; {error}", help="failed-pull"),
    Failing.ROLLBACK_FAILED_TOO: Entry("its rollback[ to {version:version}] failed too: {cause}"),
    Failing.CAUSE_ON_SERVICE: Entry("{service}: {cause}"),
    Failing.PLATFORM_WARNING: Entry("Warning event {event}"),
    # Halts
    Halted.ENDED_DURING_START: Entry("{replica} {state} during its start"),
    Halted.DID_NOT_COME_UP: Entry("{replica} did not come up: {state}"),
    Halted.FAILED_IN_OUTAGE: Entry("{failure}, but {outage}"),
    Halted.FAILED_AFTER_REPLACEMENT: Entry("{replica} failed after its replacement: {state}"),
    Halted.REPLACEMENT_INCOMPLETE: Entry("{replica} could not be completed"),
    Halted.SURVIVED_SIGKILL: Entry("its {copy} copy of {replica} has not ended after SIGKILL"),
    Halted.CHECK_HAS_FAILED: Entry("a check failed: {problem}"),
    Halted.IMAGE_IS_MISSING: Entry(
        "image {version:version} is not on the engine and cannot be pulled; "
        "check its name, the registry and docker login ({error})",
        help="failed-pull",
    ),
    Halted.BACKUP_OVERDUE: Entry(
        "its backup has not ended after {limit_s} s, and may still be running", help="failed-backup"
    ),
    Halted.BACKUP_INTERRUPTED: Entry("the plane stopped during its backup, whose result is unknown"),
    Halted.BACKUP_RESULTS_LOST: Entry("the result of its backup was lost or out of date {count} times"),
    Halted.BACKUP_NOT_RUN: Entry("its backup could not run, so nothing was replaced[; {error}]", help="failed-backup"),
    Halted.BACKUP_EXITED: Entry(
        "its backup exited with code {exit_code}, so nothing was replaced[; {error}]", help="failed-backup"
    ),
    Halted.JOB_NOT_CREATED: Entry("its job {job} cannot be created; {error}"),
    Halted.JOB_HAS_FAILED: Entry("nothing was replaced, since its job {job} {state}", help="failed-job"),
    Halted.JOB_WAS_REMOVED: Entry(
        _UNTOUCHED + "its job {job} was removed, so its result is unknown", help="failed-job"
    ),
    Halted.FOUND_UNPROTECTED: Entry("it has found that {places} would get no copy, so it is planned again"),
    Halted.SERVER_REJECTED_DATA: Entry(
        "{server} has had another image since the snapshot, and did not start on the restored data, "
        "so the newer data was put back: return {server} to its earlier image, and roll back again"
    ),
    Halted.SNAPSHOT_REFUSED: Entry(_UNTOUCHED + "{obstacle}", help="snapshot-not-possible"),
    Halted.WRITER_STARTED: Entry(_UNTOUCHED + "{writer} was started during the copy"),
    Halted.WRITER_IS_RUNNING: Entry(_UNTOUCHED + "{writer} can write to its data", help="snapshot-not-possible"),
    Halted.TASK_OVERDUE: Entry(_UNTOUCHED + "the {task} of its data has not ended after {limit_s} s"),
    Halted.DATA_NOT_COPIED: Entry(_UNTOUCHED + "its data cannot be copied; {error}", help="snapshot-not-possible"),
    Halted.DATA_NOT_RESTORED: Entry(_UNTOUCHED + "its data cannot be restored; {error}", help="snapshot-not-possible"),
    Halted.ABORTED_BY_PERSON: Entry("aborted by {by}"),
    Halted.REPLICA_REMOVED: Entry("{replica} was removed"),
    Halted.REPLICA_RECREATED: Entry("another tool has recreated {replica}"),
    Halted.REPLICA_STOPPED: Entry("{replica} was stopped or paused outside fleetwarden"),
    Halted.REPLICA_TAKEN_OVER: Entry("{replica} was stopped or recreated outside fleetwarden, as by docker compose up"),
    Halted.REPLICA_HAS_OTHER_REVISION: Entry("another tool has given {replica} a different revision"),
    Halted.SUPERSEDED_BY_ACTION: Entry("superseded by {action}, {what}"),
    Halted.NO_LONGER_MANAGED: Entry("{service} is no longer declared as it was, or this plane no longer acts on it"),
    Halted.NOW_DECLARED_STOPPED: Entry("its desired state is now stopped"),
    Halted.OTHER_VERSION_DECLARED: Entry("version {version:version} is declared now"),
    Halted.OTHER_DEFINITION_DECLARED: Entry("another definition is declared now"),
    Halted.NO_LONGER_OFFERED: Entry("its registry no longer offers that image"),
    Halted.OTHER_IMAGE_OFFERED: Entry("its registry now offers {version:version}"),
    Halted.DEADLINE_PASSED: Entry("the deadline of the action passed"),
    Halted.MEMBER_HAS_FAILED: Entry(_MEMBER + "has failed"),
    Halted.MEMBER_ROLLED_BACK: Entry(_MEMBER + "was rolled back"),
    Halted.MEMBER_ENDED: Entry(_MEMBER + "has ended"),
    Halted.MEMBER_ENDED_UNREADY: Entry(_MEMBER + "has ended before it was ready"),
    Halted.MEMBER_NOT_BEGUN: Entry(_MEMBER + "has not begun"),
    # Notes
    Note.ITS_BACKUP: Entry("its backup"),
    Note.THE_SNAPSHOT: Entry("the snapshot {snapshot}"),
    Note.THE_JOB: Entry("the job {job}"),
    Note.JOBS_HAD_RUN: Entry("{jobs:list} had run"),
    Note.HAD_REPLACED: Entry("it had replaced {count} of {total} replicas"),
    Note.NOTHING_TO_REPLACE: Entry("no replica had to be replaced"),
    Note.OLD_CONTAINER_KEPT: Entry("the old container of {replica} was kept"),
    Note.OLD_CONTAINER_RESTORED: Entry("the old container of {replica} was restored"),
    Note.OLD_REPLICAS_RUN: Entry("the replicas from before run again"),
    Note.START_LEFT_TO_REPAIR: Entry("its start is left to a repair: {error}"),
    Note.OLD_CONTAINER_LEFT_TO_REPAIR: Entry("its old container is left to a repair: {error}"),
    Note.JOB_HAS_LATER_IMAGE: Entry(
        "Compose may run the later image of its job[ {job}]: until a fix is deployed, avoid docker compose up"
    ),
    Note.JOB_LEFT_CONTAINER: Entry(
        "its job {job} has left a container with another image: before docker compose up, run docker compose rm {job}"
    ),
    Note.DATA_STAYS: Entry(DATA_STAYS),
    Note.WORK_NOT_AWAITED: Entry("its wait reached the limit, so it has cut off the work of {replicas}"),
    Note.DATA_RESTORED: Entry(
        "it restored its data[ from the snapshot {source}], and set the newer files aside as the snapshot {aside}"
    ),
    Note.NEWER_FILES_KEPT: Entry(
        "the newer files may hold writes that exist nowhere else, and are kept until you remove that snapshot"
    ),
    Note.DATA_EQUALLED_SNAPSHOT: Entry("its data still equalled the snapshot {source}"),
    Note.DATA_UNCHANGED: Entry("its data was unchanged"),
    Note.DATA_NOT_COVERED: Entry("the data outside the snapshot, as in a database server, is not restored"),
    Note.PLACES_STAY: Entry("{places} had no copy, since {why}, and stays as the release left it"),
    Note.PLACES_NOT_COMPARED: Entry("{places} had no copy, since {why}, and may have changed"),
    Note.PLACES_CHANGED: Entry("{places} had no copy, and may have changed since the update"),
    Note.PLACES_KEPT: Entry(
        "only {places} has changed since the snapshot, so nothing was restored; "
        "for the earlier files that the snapshot has, see fleetwarden snapshots export"
    ),
    Note.PLACES_SPARED: Entry(
        "{places} has changed, and was left to its other writers, except for any databases; "
        "the snapshot {source} has the earlier files (see fleetwarden snapshots export)"
    ),
    Note.FIX_RUNS_ON_ITS_DATA: Entry(
        "the data is as the failed release left it; the snapshot {source} has the data from before"
    ),
    Note.SNAPSHOT_GONE: Entry("its data cannot be restored; {error}"),
    Note.STARTED_AFTER_COPY: Entry("{replica} was started after the copy, so its data is not restored unasked"),
    Note.RESTORE_REPEATED: Entry("{writer} ran during the restore, which was therefore repeated"),
    Note.RESTORE_ENDED_BY_PERSON: Entry("its restore was ended by {by}"),
    Note.STARTED_ON_OTHER_DATA: Entry("its stopped replicas were started on the data of another version by {by}"),
    Note.TAG_WRITTEN: Entry("wrote {tag} into {file}"),
    Note.TAG_NOT_WRITTEN: Entry("its tag was not written, since {error}: " + _BY_HAND),
    Note.EDIT_FILE_AFTER_WATCH: Entry("once it has passed its watch, " + _BY_HAND),
    Note.EDIT_FILE: Entry(_BY_HAND),
}
