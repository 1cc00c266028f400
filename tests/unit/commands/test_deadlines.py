"""Keys expire exactly as a plain dict of deadlines says, and no handler sees one that has."""

import random
import sys

import pytest

from pyraft_fast._commands.data_view import DataView
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._keyspace import Deadlines, KeyTracker
from pyraft_fast._store import rules
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError
from tests.support.samples import sample


def due_in_order(model, now_ms, wall_ms):
    due = [key for key, at in model.items() if abs(at) <= (wall_ms if at < 0 else now_ms)]
    return sorted(
        due,
        key=lambda key: (model[key] < 0, abs(model[key]), key if type(key) is str else repr(key)),
    )


@pytest.mark.parametrize("seed", sample(3, range(200)))
def test_the_table_agrees_with_a_dict(seed):
    rng = random.Random(seed)
    table, model = Deadlines(KeyTracker()), {}
    for _ in range(40):
        keys_max, share_set = rng.choice([3, 100, 3000]), rng.choice([0.2, 0.9])
        for _ in range(rng.choice([1, 30, 1000])):
            number = rng.randrange(keys_max)
            key = rng.choice([f"k{number}", f"é{number}", f"🙂{number}", number, b"%d" % number])
            if rng.random() < share_set:
                far = [2**63 - 1, 2**63, -(2**63), 2**70]
                deadline = rng.choice(far) if rng.random() < 0.02 else rng.randint(-50, 50)
                table[key] = model[key] = deadline
            else:
                assert table.discard(key) == (model.pop(key, None) is not None)
        assert dict(table.items()) == {key: table[key] for key in model} == model
        clocks = rng.randrange(60), rng.randrange(60)
        due = due_in_order(model, *clocks)
        assert set(table.due_keys(*clocks, len(due))) == set(due)
        assert table.due_keys(*clocks, len(due) - 1) is None
        later = [at for at in model.values() if at > clocks[0]]
        assert table.first_after(clocks[0]) == min([*later, sys.maxsize])
        for key in due:
            assert table.first_due(*clocks) == key
            del table[key], model[key]
        assert not table.has_due(*clocks) and len(table) == len(model)


@pytest.mark.parametrize("far", [70, 2**63 - 8, 2**63 - 1, 2**70])
@pytest.mark.parametrize(("gap_ms", "after_ms"), [(7, 0), (7, 20), (0, 20), (-7, 20), (7, -20)])
def test_postponed_keys_expire_as_if_each_had_been_moved(far, gap_ms, after_ms):
    rng, table = random.Random(1), Deadlines(KeyTracker())
    model = {f"k{number}": rng.randint(-50, 50) for number in range(300)} | {"far": far}
    for key, deadline in model.items():
        table[key] = deadline
    table.postpone(gap_ms, after_ms)
    model = {key: at + gap_ms if at > after_ms else at for key, at in model.items()}
    assert dict(table.items()) == model
    for key in due_in_order(model, 100, 100):
        assert table.first_due(100, 100) == key
        del table[key]
    assert not table.has_due(100, 100)


def test_a_deadline_that_has_gone_leaves_nothing_behind():
    table, keys = Deadlines(KeyTracker()), [f"key {number}" for number in range(20_000)]
    references = list(map(sys.getrefcount, keys))
    for deadline in (5, 3, 9):
        for at in range(len(keys)):
            table[keys[at]] = deadline
    assert sys.getsizeof(table) < 40 * len(keys)
    assert all(map(table.discard, keys))
    assert sys.getsizeof(table) < 2000 and list(map(sys.getrefcount, keys)) == references


def built_in(line):
    return lambda node, key: SPECS[line.split()[0]].function(node, line.replace("K", key).split())


USES = [
    lambda node, key: key in node.data,
    lambda node, key: node.data[key],
    lambda node, key: node.data.get(key),
    lambda node, key: node.data.pop(key, None),
    lambda node, key: node.data.setdefault(key, "new"),
    lambda node, key: node.data.set(key, "new", keep_expiry=True),
    lambda node, key: node.data.update({key: "new"}),
    lambda node, key: node.data.__delitem__(key),
    lambda node, key: node.check_ttl(key),
    lambda node, key: node.clear_ttl(key),
    lambda node, key: node.set_ttl(key, 2e9),
    lambda node, key: node.ttl.get(key),
    lambda node, key: node.ttl.__delitem__(key),
    *map(built_in, ["get K", "incr K", "append K 1", "mset K 2", "del K", "persist K", "ttl K"]),
    *map(built_in, ["set K 2 keepttl", "rename K other", "setnx K 2", "expire K 9", "hset K a b"]),
]
WALKS = [
    lambda node, key: len(node.data),
    lambda node, key: sorted(node.data.items()),
    lambda node, key: sorted(node.data.keys()),
    lambda node, key: node.data.popitem(),
    lambda node, key: dict(node.ttl),
    lambda node, key: len(node.ttl),
]


@pytest.mark.parametrize("use", USES + WALKS)
def test_a_handler_sees_what_it_would_if_all_expired_keys_had_gone(use):
    def outcome(level):
        node = DataView()
        node.store.agree(Agreement(level))
        for number in range(1100):
            node.store.put_whole(f"k{number}", "1", 5000 if number == 7 else 1000 + number)
        node.store.begin(4000)
        answers = []
        for key in ("k1050", "k7", "missing"):
            try:
                answers.append(
                    writing(lambda node, words: use(node, *words), node.store)(node, [key])
                )
            except (KeyError, CommandError) as error:
                answers.append(type(error))
        is_behind = node.store.has_due
        node.store.catch_up()
        return is_behind, (answers, dict(node.data), dict(node.store.deadlines))

    is_behind, lazy = outcome(rules.LAZY_EXPIRY)
    assert outcome(rules.LAZY_EXPIRY - 1) == (False, lazy)
    assert is_behind == (use in USES)
