"""Everything that the decision on one service's protection depends on."""

from collections.abc import Mapping

from fleetwarden.domain.protection.layout import Examination, Host, Workload
from fleetwarden.domain.protection.record import Cause
from fleetwarden.domain.records import Record


class Facts(Record):
    """The inputs to the decision on one service's protection.

    `own` is a container of the service, and `members` are all containers that its update replaces, including `own`.
    Without `examined` and `aliases`, the decision rests on configuration alone, as it does before an update begins.
    """

    host: Host
    own: Workload
    members: tuple[Workload, ...]
    leads: bool = True  # the service is the member that stops the companions, and copies the servers
    is_led: bool = False  # another member does that, whatever this service's own settings are
    uncopied: Cause | None = None  # why the update takes no snapshot at all
    declared: tuple[str, ...] = ()  # the folders that its settings name
    is_declared_elsewhere: bool = False  # another member's settings name folders
    copied_by_others: tuple[str, ...] = ()  # the folders of the host that the snapshots of other members have
    known_servers: tuple[str, ...] = ()  # services of its project that a snapshot has, however they are linked now
    backs_up: bool = False
    off_limits: tuple[str, ...] = ()  # the selectors of the workloads that the policy does not let it stop
    examined: Mapping[str, Examination] = {}  # by container id
    aliases: Mapping[str, str] = {}  # see `Host.mounting`
