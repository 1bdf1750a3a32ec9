from contextlib import closing

import pytest

from tests.histories.protocol.stepped_site import SteppedSite


@pytest.fixture
def site(tmp_path):
    with closing(SteppedSite(tmp_path)) as made:
        yield made
