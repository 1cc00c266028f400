"""Errors as values: falsy in an `if`, separate for each caller, and truthy again once raised."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyraft_fast.errors import (
    ClusterDown,
    NoAnswer,
    RaftException,
    ReplyError,
    StorageError,
    Uncertain,
    WrongType,
    own,
)
from pyraft_fast.future import Future
from pyraft_fast.protocol.resp import resp_decoding


class Refused(RaftException):
    """A program's own error, whose arguments differ from its message."""

    def __init__(self, name: str, by: str) -> None:
        super().__init__(f"{name} is held by {by}")
        self.by = by


ERRORS = (WrongType(), ReplyError("MOVED 1 a:1"), StorageError("full", 28), Refused("k", "ann"))


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
def test_an_error_is_false_only_as_a_value(error: RaftException) -> None:
    value = own(error, is_value=True)
    assert not value and value is not error
    assert own(value), "a copy to be raised is none"
    assert type(value) is type(error) and str(value) == str(error) and value.wire() == error.wire()
    assert vars(error).items() <= vars(value).items()


def test_an_error_that_a_program_makes_is_true_as_any() -> None:
    """`problem = check(words)`, `if problem: return problem`."""
    assert RaftException("held") and Refused("k", "ann") and WrongType()


def test_a_value_that_is_raised_is_no_value_any_more() -> None:
    """Thread pools test `if error` before they re-raise their function's exception."""
    value = own(ClusterDown("no leader"), is_value=True)

    def give_up() -> None:
        raise value

    with ThreadPoolExecutor(1) as pool, pytest.raises(ClusterDown):
        pool.submit(give_up).result()
    assert value


def test_a_future_holds_a_false_error_and_raises_a_new_one_for_each_caller() -> None:
    shared = ClusterDown("no leader")
    futures = [Future(("setnx", "lock", "me")) for _ in range(2)]
    told: list[bool] = []
    for future in futures:
        future.add_done_callback(lambda done: told.append(bool(done.value)))
        future.set(shared)
    raised = []
    for future in futures * 2:
        with pytest.raises(ClusterDown, match="no leader") as caught:
            future.get()
        raised.append(caught.value)
        assert caught.value and not future.value
    assert told == [False, False]
    assert len({id(error) for error in [shared, *raised]}) == 5
    assert shared.__traceback__ is None


def test_no_answer_in_time_is_both_kinds_of_error() -> None:
    with pytest.raises(TimeoutError) as caught:
        Future(("get", "k")).get(0.001)
    assert type(caught.value) is NoAnswer and isinstance(caught.value, Uncertain)
    assert str(caught.value) == "no answer within 0.001 s: get k"


def test_waiters_in_threads_get_errors_of_their_own() -> None:
    future, caught = Future(), []

    def wait() -> None:
        try:
            future.get(10)
        except ClusterDown as error:
            caught.append(error)

    threads = [threading.Thread(target=wait) for _ in range(3)]
    for thread in threads:
        thread.start()
    future.set(ClusterDown("no leader"))
    for thread in threads:
        thread.join(10)
    assert len({id(error) for error in caught}) == 3


def test_an_error_line_of_another_node_is_false() -> None:
    error, _ = resp_decoding(b"-CLUSTERDOWN no leader\r\n")
    assert isinstance(error, ReplyError) and not error
