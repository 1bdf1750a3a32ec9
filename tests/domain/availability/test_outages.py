"""When an outage is due for a page."""

from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.availability.outages import continued, is_overdue
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.testing.builders import a_service, an_instance, an_observation


def test_a_new_start_does_not_postpone_the_page():
    service, shortage, overdue = a_service(), None, {}
    outage = next(each for each in Availability if each.is_outage)
    for now_s, started_s in ((1000, 1000), (1050, 1045), (1089, 1085), (1090, 1085)):
        replica = an_instance(0, InstanceStatus.STARTING, starting_since=started_s * SECOND, start_period_s=90)
        observed = an_observation(service, instances=(replica,), at=now_s * SECOND)
        shortage = continued(shortage, outage, observed, now_s * SECOND)
        overdue[now_s] = is_overdue(shortage, service, observed, 60 * SECOND)
    assert overdue == {1000: False, 1050: False, 1089: False, 1090: True}
