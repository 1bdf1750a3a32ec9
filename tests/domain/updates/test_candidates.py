import pytest

from fleetwarden.domain.fleet import ObservedService, ServiceStatus
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.updates.candidates import follower_of
from fleetwarden.testing import a_service


@pytest.mark.parametrize(
    ("version", "remedy"),
    [("", "kubectl's default-container annotation"), (f"localhost/shop@sha256:{'a' * 64}", "run it by a tag")],
    ids=["a pod with two containers", "a digest alone"],
)
def test_a_service_without_a_tag_is_told_how_to_get_one(version, remedy):
    observed = ObservedService(name="web", observed_at=0, source="", status=ServiceStatus.UP, version=version)
    assert remedy in follower_of(a_service(follow=FollowBlock(track=Track.DIGEST)), observed).reason
