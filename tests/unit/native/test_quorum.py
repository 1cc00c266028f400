"""Majority arithmetic against its plain twin, over all small cases and random large ones."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._native import _quorum
from pyraft_fast._native._queues import Numbers
from pyraft_fast._native._quorum import vote_result
from pyraft_fast.errors import InvariantError
from tests.fuzz.fuzz_quorum import commit_index
from tests.support.twins import quorum_twin

INDEXES = st.integers(min_value=0, max_value=2**63 - 1)


def test_commit_index_is_right_for_all_small_clusters() -> None:
    for voters in range(1, 6):
        for matches in product(range(4), repeat=voters):
            assert commit_index(matches) == quorum_twin.commit_index(matches), matches


@given(st.lists(INDEXES | st.integers(0, 5), min_size=1, max_size=MEMBERS_MAX))
def test_commit_index_agrees_with_the_twin(matches: list[int]) -> None:
    assert commit_index(matches) == quorum_twin.commit_index(matches)


def test_commit_index_empties_the_tally() -> None:
    tally = Numbers()
    tally.append(7)
    assert (_quorum.commit_index(tally), tally.size) == (7, 0)


def test_commit_index_refuses_what_is_no_cluster() -> None:
    with pytest.raises(InvariantError, match="1 to"):
        commit_index([])
    with pytest.raises(InvariantError, match=str(MEMBERS_MAX)):
        commit_index([1] * (MEMBERS_MAX + 1))
    for index in (-(2**64), 2**63):
        with pytest.raises(OverflowError):
            commit_index([1, index, 1])
    with pytest.raises(TypeError):
        commit_index([1, "2", 3])  # type: ignore[list-item]


def test_vote_result_is_right_for_all_small_clusters() -> None:
    for voters in range(1, 10):
        for granted in range(voters + 1):
            for rejected in range(voters - granted + 1):
                want = quorum_twin.vote_result(granted, rejected, voters)
                assert vote_result(granted, rejected, voters) == want, (granted, rejected, voters)


@pytest.mark.parametrize("votes", [(0, 0, 0), (2, 2, 3), (-1, 0, 3), (0, -1, 3), (4, 0, 3)])
def test_vote_result_refuses_impossible_counts(votes: tuple[int, int, int]) -> None:
    with pytest.raises(InvariantError, match="known voters"):
        vote_result(*votes)
