"""A release is refused if its callers would send an enum's members by other numbers."""

from enum import IntEnum

import pytest

from pyraft_fast import Machine, write
from pyraft_fast.errors import RaftException
from pyraft_fast.testing import Cluster


def release_with(**numbers):
    priority = IntEnum("Priority", numbers)

    class Desk(Machine):
        last: str = ""

        @write
        def put(self, value: priority) -> None:
            self.last = value.name

    return Desk


@pytest.mark.parametrize("sign", [1, -1])
def test_swapped_numbers_are_refused(sign):
    old, new = release_with(LOW=sign, HIGH=2 * sign), release_with(LOW=2 * sign, HIGH=sign)
    with Cluster(old, nodes=1) as cluster:
        cluster.command("desk.put", sign)
        with pytest.raises(RaftException, match="sent"):
            cluster.upgrade(new)
