"""A tool names the group that it waits for."""

import pytest

from pyraft_fast._tools.data.outages import Outages
from pyraft_fast.errors import ClusterDown
from tests.e2e.cluster import eventually
from tests.e2e.groups.nodes import groups


@pytest.mark.long
@pytest.mark.parametrize("down", [0, 1])
def test_a_group_that_is_down_is_named_at_once_and_in_the_error(tmp_path, down):
    with groups(tmp_path, 2) as made:
        dead, said = made[down], []
        outages = Outages(made[1 - down].addr, {}, said.append)
        dead.kill()
        with pytest.raises(ClusterDown, match=rf"group {down} \({dead.addr}\)"), outages:
            eventually(lambda: said)
            raise ClusterDown("no member took it")
        assert len(said) == 1 and f"group {down}" in said[0]
