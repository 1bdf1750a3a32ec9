"""The release cases of the trial: one in CI, and all of them in the deep tier."""

import pytest

from tests.live.recovery import release
from tests.live.recovery.sites import docker_site, host_site
from tests.live.recovery.test_sample import assert_ok

IN_CI = "release/nginx/deploy-1"


def behind(proxy):
    return [
        pytest.param(case, id=case.name, marks=() if case.name == IN_CI else pytest.mark.deep)
        for case in release.CASES
        if case.proxy == proxy
    ]


@pytest.mark.needs("nginx")
@pytest.mark.parametrize("case", behind("nginx"))
def test_no_request_fails_on_processes_behind_nginx(case, tmp_path):
    with host_site() as site:
        assert_ok([case], site, tmp_path)


@pytest.mark.needs("docker", "traefik")
@pytest.mark.parametrize("case", behind("traefik"))
def test_no_request_fails_on_compose_behind_traefik(case, rig, tmp_path):
    with docker_site(rig) as site:
        assert_ok([case], site, tmp_path)
