"""A restore reads recorded outcomes by the same rules as a node that restarts."""

from unittest import mock

import pytest

from pyraft_fast._storage.outcomes import OutcomeRecord
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from pyraft_fast._tools.replay.outcome_check import ReplayCheck


def record(since: int, index: int, keys: int, term: int = 2) -> OutcomeRecord:
    return OutcomeRecord(since, index, term, 0, keys)


@pytest.mark.parametrize(
    ("records", "replayed", "differing_index", "unchecked_count"),
    [
        pytest.param([record(0, 1, 7), record(1, 3, 9)], [7, 0, 9], 0, 0, id="same"),
        pytest.param([record(0, 1, 7), record(1, 2, 9)], [6, 8], 1, 0, id="different"),
        pytest.param([record(0, 1, 7)], [0], 1, 0, id="outcome is gone"),
        pytest.param([record(0, 1, 7), record(1, 3, 9)], [7, 8, 9], 2, 0, id="outcome is new"),
        pytest.param([record(0, 1, 7), record(2, 3, 9)], [7, 8, 9], 0, 1, id="lost record"),
        pytest.param([record(0, 2, 7), record(0, 2, 8)], [0, 8], 0, 0, id="recorded again"),
        pytest.param([record(0, 2, 7, term=1)], [5, 6], 0, 2, id="replaced entries"),
    ],
)
def test_a_replay_is_compared_with_its_records(
    records: list[OutcomeRecord], replayed: list[int], differing_index: int, unchecked_count: int
) -> None:
    outcome = mock.Mock(machines=0, log=["pay", 1])
    check = ReplayCheck(mock.Mock(outcome=outcome, level=HANDLER_OUTCOMES), iter(records))
    for index, keys in enumerate(replayed, 1):
        outcome.keys = keys
        check.check(index, 2)
    assert (check.differing_index, check.unchecked_count) == (differing_index, unchecked_count)
    assert check.checked_count == sum(map(bool, replayed)) - unchecked_count
    assert not check.has_old_outcomes


@pytest.mark.parametrize("has_handlers", [False, True])
def test_only_the_outcomes_of_old_handlers_are_left_out(has_handlers: bool) -> None:
    outcome = mock.Mock(machines=0, keys=8, log=["pay", 1], has_handlers=has_handlers)
    store = mock.Mock(outcome=outcome, level=HANDLER_OUTCOMES - 1)
    check = ReplayCheck(store, iter([record(0, 1, 7)]))
    check.check(1, 2)
    assert check.has_old_outcomes == check.unchecked_count == has_handlers != check.differing_index
