"""What a handler does to a hash whose fields expire, and to a list that SORT overwrites."""

from contextlib import nullcontext

import pytest

from tests.unit.handlers.running import NOT_COMPARED

pytestmark = NOT_COMPARED

HOLD = """
data.setdefault('show', {})['a1'] = ['ann']
node.call('hexpire', 'show', 5, 'fields', 1, 'a1')
"""


@pytest.mark.parametrize(
    "answer", ["data['show']", "{'held': data['show']}", "[[data['show']]] * 2"]
)
def test_an_answer_does_not_end_a_fields_deadline(cluster, answer):
    cluster.write(f"{HOLD}answer = {answer}")
    assert cluster.get("data['show']") == {"a1": ["ann"]}
    cluster.pass_time(6)
    assert not cluster.command("exists", "show")


@pytest.mark.parametrize(
    ("statement", "is_refused"),
    [
        ("seats['held'] = 'sold'", True),
        ("seats.update(held='sold')", True),
        ("node.call('incr', 'sales'); seats['held'] = 'sold'", True),
        ("seats['held'] = 'sold'; node.call('hincrby', 'show', 'sales', 1)", True),
        ("seats['held'] = seats['held']", True),
        ("seats['held'] = 'sold'; node.call('hexpire', 'show', 9, 'fields', 1, 'held')", False),
        ("seats['free'] = 'sold'", False),
        ("del seats['held']; seats['held'] = 'sold'", False),
        ("node.call('hincrby', 'show', 'held', 1)", False),
        ("node.call('hset', 'show', 'held', 'sold')", False),
        ("node.call('hsetex', 'show', 'keepttl', 'fields', 1, 'held', 'sold')", False),
        ("seats['held'] = 'sold'; node.call('hpersist', 'show', 'fields', 1, 'held')", False),
    ],
)
def test_an_assignment_that_keeps_a_fields_deadline_is_refused(cluster, statement, is_refused):
    cluster.command("hset", "show", "free", "")
    cluster.command("hsetex", "show", "ex", 60, "fields", 1, "held", 1)
    with pytest.raises(RuntimeError, match="has a deadline") if is_refused else nullcontext():
        cluster.write(f"seats = data['show']; {statement}")


@pytest.mark.parametrize("count", [3, 3000])
def test_sort_changes_a_held_list_in_place(cluster, count):
    cluster.command("rpush", "ids", *range(count, 0, -1))
    cluster.write("ids = data['ids']; node.call('sort', 'ids', 'store', 'ids'); ids.append('0')")
    assert cluster.command("lrange", "ids", 0, -1) == [*map(str, range(1, count + 1)), "0"]


def test_a_change_to_a_list_that_sort_has_removed_is_an_error(cluster):
    cluster.command("rpush", "ids", 1)
    with pytest.raises(Exception, match="later changes to the old object are not stored"):
        cluster.write("ids = data['ids']; node.call('sort', 'none', 'store', 'ids'); ids.append(1)")
