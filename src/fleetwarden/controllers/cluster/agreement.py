"""Page once if the hosts of a fleet keep differing in their settings, and resolve the page when they agree."""

from fleetwarden.controllers.state import concerns
from fleetwarden.controllers.state.hosts import profiles_of_present
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.hosts import difference, is_lasting
from fleetwarden.domain.next_steps import Verb
from fleetwarden.ports.stores import Store, Tx

CADENCE = "host_agreement"
CONSEQUENCE = "some services may not be repaired or updated until every host has the same settings"
_NAME = "hosts"


class HostAgreement:
    """Runs on the leader."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def run(self, fence: LeaseFence | None) -> int:
        """Write the page or its resolve if one is due, and return the number of notices."""

        def write(tx: Tx) -> int:
            if fence is not None:
                tx.leases.check(fence)
            return _update_agreement_concern(tx) if _is_due(tx) else 0

        return self._store.transact("host_agreement", write) if self._store.read(_is_due) else 0


def _is_due(tx: Tx) -> bool:
    profiles = profiles_of_present(tx)
    if tx.concerns.get(Topic.CONFIGURATION, _NAME) is not None:
        return bool(profiles) and not difference(profiles)
    return bool(difference(profiles)) and is_lasting(profiles, tx.now())


def _update_agreement_concern(tx: Tx) -> int:
    if differing := difference(profiles_of_present(tx)):
        reason = Found.HOSTS_DISAGREE.of(difference=differing, consequence=CONSEQUENCE)
        concern = Concern(topic=Topic.CONFIGURATION, name=_NAME, reason=reason, severity="critical", verb=Verb.DOCTOR)
        concerns.report(tx, concern)
    else:
        concerns.close(tx, Topic.CONFIGURATION, _NAME, Found.HOSTS_AGREE.of())
    return 1
