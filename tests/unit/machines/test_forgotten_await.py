"""A call is no answer, and says so when it is used as a condition."""

import pytest

from pyraft_fast import Machine, read
from pyraft_fast._calling.methods import Calls
from pyraft_fast.future import Future
from pyraft_fast.testing import Cluster


class Users(Machine):
    @read
    def is_admin(self, name: str) -> bool:
        return False


def test_a_call_is_neither_true_nor_false() -> None:
    with pytest.raises(TypeError, match=r"is_admin.*await"):
        bool(Calls(Users, Future).is_admin("stranger"))


def test_a_condition_is_neither_true_nor_false() -> None:
    with Cluster(Users, nodes=1) as cluster:
        condition = cluster.node.until(Users, lambda users: True, 1)
        with pytest.raises(TypeError, match=r"until.*await"):
            bool(condition)
        assert condition.get()
