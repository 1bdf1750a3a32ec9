"""The outcome of a failed release, for its whole application. Incidents, messages and the console all read it."""

from collections.abc import Mapping

from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import Release


class People(Record):
    """Who did what. A name is "" where the plane has acted by itself, or nothing has happened."""

    deployed_by: str = ""
    rolled_back_by: str = ""
    approved_by: tuple[str, ...] = ()  # of the rollback


class ReleaseOutcome(Record):
    """The outcome of a failed release for its application.

    `service` is the member that has failed, and its `release` has the first cause with the program's output. Versions
    have their short names.
    """

    service: str
    release: Release
    version: str
    runs: Mapping[str, str]  # by member, the version that its last rollout has left, or several as in "1.0 and 2.0"
    runs_earlier: bool  # on the failed member, that version is older than the failed one
    rolling_out: Mapping[str, str] = {}  # by member, the version that is replacing that one, and may run already
    people: People = People()
    notes: tuple[Reason, ...] = ()  # what the rollouts and their rollbacks report, such as the fate of each place
    later_writes: Mapping[str, str] = {}  # by member, the id of the copy with the writes that a restore has set aside
    running_has_failed: bool = False
    running_has_served: bool = False  # after the rollback, so that a later outage is its own
    declared_by: str = ""  # the tool that would apply the failed version again

    @property
    def running(self) -> str:
        """The version that the failed member runs now."""
        return self.runs[self.service]
