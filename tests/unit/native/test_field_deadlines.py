"""The deadlines of a hash's fields, against a plain dict."""

import time
from random import Random

import pytest

from pyraft_fast._native._deadlines import FieldDeadlines


@pytest.mark.parametrize("fields", [3, 200])
def test_answers_stay_right_through_changes_and_as_time_goes_back(fields):
    rng, table, model = Random(fields), FieldDeadlines(), {}
    clocks = 0, 0
    for _ in range(4000):
        field = rng.choice([int, str])(rng.randrange(fields))
        if rng.random() < 0.6:
            model[field] = rng.randrange(-100, 100)
            table.set(field, model[field])
        else:
            model.pop(field, None)
            table.discard(field)
        if rng.random() < 0.3:
            clocks = rng.randrange(120), rng.randrange(120)
        if rng.random() < 0.01:
            table = table.copy()

        left = {field: at for field, at in model.items() if abs(at) > clocks[at < 0]}
        assert table.count_due(*clocks) == len(model) - len(left)
        assert table.are_all_due(*clocks) == (bool(model) and not left)
        assert table.without_due(model, *clocks) == left
        assert table.flatten(model)[2::3] == list(model.values())


def test_fields_with_one_deadline_expire_in_the_order_that_old_logs_rely_on():
    table, order = FieldDeadlines(), []
    for field in ("b", 9, "1", b"z", 10, "a"):
        table.set(field, 5)
    while table:
        order.append(table.first(False)[1])
        table.discard(order[-1])
    assert order == [10, 9, b"z", "1", "a", "b"]


def test_asking_again_takes_no_pass_over_a_backlog():
    table = FieldDeadlines()
    began = time.thread_time()
    for field in range(100_000):
        table.set(str(field), 10**9 if field == 70_000 else 5)
    filled = time.thread_time()

    for field in range(2000):
        table.discard(str(field))
        assert table.count_due(10 + field, 0) == 99_998 - field
        assert not table.are_all_due(10 + field, 0)
    assert time.thread_time() - filled < filled - began  # 2,000 passes would take 20 times that
