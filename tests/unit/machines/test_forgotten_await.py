"""A call is no answer, and says so when it is used as a condition."""

import pytest

from pyraft_fast import Machine, read
from pyraft_fast._calling.methods import Calls
from pyraft_fast.future import Future


class Users(Machine):
    @read
    def is_admin(self, name: str) -> bool:
        return False


def test_the_truth_of_a_call_warns_at_the_callers_line() -> None:
    with pytest.warns(RuntimeWarning, match="is_admin.*await") as caught:
        assert Calls(Users, Future).is_admin("stranger")
    assert caught[0].filename == __file__
