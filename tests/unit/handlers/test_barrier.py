"""Handlers get the stored containers. `test_random_undo` covers their changes."""

import copy
import threading
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any

import pytest

from pyraft_fast._base.limits import BULK_BYTES_MAX
from pyraft_fast._native._resp import encode
from pyraft_fast.errors import RaftException
from tests.support.thresholds import using
from tests.unit.handlers.journaled import Node
from tests.unit.handlers.outside import in_callback, in_read, in_thread

USERS = {"ann": {"hash": "x", "tags": [["a"], ("b", [])]}, "bob": {"hash": "y", "tags": []}}


@pytest.fixture
def node():
    node = Node()
    node.write(f"data['users'] = {USERS}")
    return node


# Reads


@dataclass
class Profile:
    user: Any


def without_hash(node):
    user = node.data["users"]["ann"]
    del user["hash"]
    return user


@pytest.mark.parametrize(
    ("wrap", "unwrap"),
    [
        (lambda user: [user], lambda answer: answer[0]),
        (dict.items, dict),
        (Profile, lambda answer: answer.user),
        (RaftException, lambda answer: answer.args[0]),
        (lambda user: (one for one in [user]), next),
    ],
)
def test_an_answer_keeps_the_changes_of_its_read_and_shares_nothing(node, wrap, unwrap):
    user = unwrap(in_read(node, lambda: wrap(without_hash(node))))
    assert user == {"tags": USERS["ann"]["tags"]}
    user["tags"][0].clear()
    assert node.data["users"] == USERS


@pytest.mark.parametrize("kind", [RaftException, SystemExit, KeyboardInterrupt])
def test_a_read_that_raises_is_undone_and_its_error_shows_nothing_that_it_has_removed(node, kind):
    def fail():
        raise kind(without_hash(node))

    with pytest.raises(kind) as raised:
        in_read(node, fail)
    assert "hash" not in str(raised.value)
    assert node.data["users"] == USERS


def test_a_command_does_not_see_the_changes_of_the_read_that_calls_it(node):
    def look(*words):
        def run():
            runs.append(words)
            return "hash" in without_hash(node), node.call(*words)

        return in_read(node, run)

    runs = []
    node.run("set", "banner", "sale")
    assert (look("get", "banner"), len(runs)) == ((False, "sale"), 1)
    assert look("hget", "users", "ann") == (False, USERS["ann"])
    assert look("tget", "users/ann", "hash") == (False, "x")
    found = in_read(node, lambda: without_hash(node) and node.function("hget", "users", "ann"))
    assert found == USERS["ann"]


def test_a_thread_waits_only_for_what_a_read_has_changed(node):
    class DataLock:
        def acquire(self, blocking, seconds):
            is_waiting.set()
            return has_ended.wait(seconds)

        def release(self):
            pass

    def run():
        node.data["users"]["bob"]["tags"].append(1)
        assert pool.submit(lambda: len(node.data)).result(10) == 2
        assert pool.submit(lambda: node.data["other"][0]).result(10) == [1]
        futures.append(pool.submit(lambda: copy.deepcopy(node.data["users"])))
        assert node.data["other"] and is_waiting.wait(10)

    node.write("data['other'] = [[1]]")
    is_waiting, has_ended, futures = threading.Event(), threading.Event(), []
    node.store.tracker.reserve(lambda: False, DataLock())
    with ThreadPoolExecutor(1) as pool:
        in_read(node, run)
        has_ended.set()
        assert futures[0].result() == USERS


# Containers that the program has kept


@pytest.mark.parametrize("run", [in_thread, in_callback, in_read, Node.write])
@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize(
    ("keep", "change"),
    [
        (lambda users: users, lambda users: users["bob"]["tags"].append(1)),
        (lambda users: users, lambda users: users.pop("ann")),
        (lambda users: users["ann"], lambda ann: ann["tags"][1][1].append({1})),
        (lambda users: users["ann"]["tags"][0], lambda tags: tags.clear()),
    ],
)
def test_a_later_change_to_a_kept_container_stays_out_of_the_data(
    node, run, is_renamed, keep, change
):
    kept = []
    node.write(lambda node, words: kept.append(keep(node.data["users"])))
    key = "people" if is_renamed and node.run("rename", "users", "people") else "users"
    run(node, lambda *_: change(kept[0]) and None)

    change(expected := keep(copy.deepcopy(USERS)))
    assert (kept, node.data[key]) == ([expected], USERS)
    with pytest.raises(ZeroDivisionError):
        node.write(
            f"data[{key!r}]['ann']['tags'][0].append(1 + len(data[{key!r}].popitem())); 1 / 0"
        )
    assert node.data[key] == USERS


def fail(node, statements):
    with pytest.raises(ZeroDivisionError):
        node.write(f"{statements}; 1 / 0")


@pytest.mark.parametrize(
    "move",
    [
        lambda node: node.run("rpush", "jobs", "x"),
        lambda node: node.run("rpush", "jobs", "x") and node.data.cool_some(9),
        lambda node: node.run("swapdb", "0", "1"),
        lambda node: node.write("node.call('rename', 'jobs', 'work')"),
        lambda node: fail(node, "data['jobs'] = 1"),
        lambda node: fail(node, "node.call('rpush', 'jobs', 1); data['jobs']"),
    ],
)
def test_a_record_that_a_read_has_cached_stays_private_after_its_list_has_moved(move):
    with using({"idle_long_list_min": 2, "list_block_elements": 2}):
        node, cache = Node(warm_max=0), []
        node.write("data['jobs'] = [{'log': []}, {}, {}]")
        in_read(node, lambda: cache.append(node.data["jobs"][0]))
        move(node)
        before = node.state()
        in_read(node, lambda: cache[0]["log"].append(1))
        assert (cache, node.state()) == ([{"log": [1]}], before)


def test_a_command_is_undone_inside_a_dict_that_a_failed_write_has_converted(node):
    before = node.state()
    fail(node, "node.call('hexpire', 'users', 9, 'fields', 1, 'bob'); data['users']")
    fail(node, "node.call('tset', 'users/ann', 'hash', 2)")
    assert node.state() == before


@pytest.mark.parametrize("is_changed_later", [False, True])
def test_a_removed_record_is_checked_again_when_it_comes_back(node, is_changed_later):
    def take(node, words):
        kept.append(node.data["users"].pop("ann"))
        if not is_changed_later:
            kept[0]["tags"][0].append({1})

    kept = []
    node.write(take)
    if is_changed_later:
        in_thread(node, lambda: kept[0]["tags"][0].append({1}))
    assert kept[0]["tags"][0] == ["a", {1}]
    with pytest.raises(TypeError, match="type set cannot be stored"):
        node.write(lambda node, words: node.data.update(ann=kept.pop()))


def test_a_handlers_own_thread_is_part_of_its_run(node):
    def run(node, words):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(node.data["users"]["bob"]["tags"].append, words[1]).result()
        return 1 / words[1]

    with pytest.raises(ZeroDivisionError):
        node.write(run, 0)
    node.write(run, 1)
    assert node.data["users"]["bob"]["tags"] == [1]


# Digests


def test_the_outcome_tells_where_each_record_has_moved():
    def outcome(statements):
        node = Node()
        node.write("data.update(a=[[], [], []], b={'x': [], 'y': []}, c=([], []), d=[])")
        node.write(f"a, b, c, d = data.values(); {statements}")
        return node.store.outcome.take()[0]

    moves = [
        *(f"a[:] = [a[at] for at in {order}]" for order in ((0, 1, 2), (1, 0, 2), (2, 1, 0))),
        *(f"data['new'] = {source}" for source in ("a", "d", "a[0]", "a[1]", "b['x']", "b['y']")),
        *(f"data['c'] = {pair}" for pair in ("c[1], c[0]", "c[0], c[1]")),
    ]
    assert len({*map(outcome, moves)}) == len(moves)


def test_the_outcome_does_not_depend_on_how_a_key_is_spelled():
    def outcome(key):
        node = Node()
        node.write("data['seats'] = {('a', 1): None}")
        node.write(lambda node, words: node.data["seats"].update({key: []}))
        first = node.store.outcome.take()[0]
        node.write("data['seats']['a', 1].append(1)")
        return first, node.store.outcome.take()[0]

    assert outcome(("a", 1)) == outcome(namedtuple("Seat", "row number")("a", True))


@pytest.mark.parametrize("make", ["tuple", "list"])
def test_the_records_of_a_long_tuple_or_list_are_found_after_others_have_gone(make):
    def result(restarts):
        node = Node()
        node.write(f"data['all'] = {{'rows': {make}({{'n': n}} for n in range(900))}}")
        node.run("rpush", "queue", *({"n": number} for number in range(10_900)))
        node.write("del data['queue'][400:800]; del data['queue'][:7]")
        node = node.reloaded() if restarts else node
        node.write("for row in (*data['all']['rows'], *data['queue']): row['n'] = [Color.RED]")
        node.check_unshared()
        return node.state(), node.store.outcome.take()[0]

    assert result(restarts=True) == result(restarts=False)


def test_a_change_that_is_taken_back_is_not_in_the_outcome():
    def outcome(value):
        node = Node()
        node.write("data.update(a=[1, 2], b={'x': 1})")
        node.write(
            f"a, b = data.values(); a.append({value}); a.pop(); b['x'] = {value}; b['x'] = 1"
        )
        return node.store.outcome.take()[0]

    assert outcome("7") == outcome("object()")


# What can be stored


class Berlin(tzinfo):
    def utcoffset(self, at):
        return timedelta(hours=1)


AT = datetime(2027, 3, 1, 10, tzinfo=Berlin())
WAYS_TO_STORE = [
    lambda node, value: node.data.update(key=value),
    lambda node, value: node.data.update(key={"at": [(value,)]}),
    lambda node, value: node.data["users"]["ann"].update({value: 1}),
    lambda node, value: node.data["users"]["ann"]["tags"].append(value),
]


@pytest.mark.parametrize(
    "store", [*WAYS_TO_STORE, lambda node, value: node.call("rpush", "key", {"at": value}, value)]
)
def test_a_time_in_a_librarys_zone_is_stored_with_its_offset_from_level_13(node, store):
    expected = Node()
    expected.write(f"data['users'] = {USERS}")
    fixed = AT.astimezone(UTC).astimezone(timezone(timedelta(hours=1)))
    expected.write(lambda node, words: store(node, fixed))
    node.write(lambda node, words: store(node, AT))
    assert node.state() == expected.state()
    assert encode(AT, 2) == encode(fixed, 2)

    old = Node(level=12)
    old.write(f"data['users'] = {USERS}")
    with pytest.raises((TypeError, RaftException)):
        old.write(lambda node, words: store(node, AT))


@pytest.mark.parametrize(
    "store", [*WAYS_TO_STORE, lambda node, value: node.call("set", "k", value)]
)
def test_a_string_that_no_command_could_take_is_refused_from_level_13(node, store):
    longest = "é" * (BULK_BYTES_MAX // 2)
    with pytest.raises((TypeError, RaftException), match="64 MiB"):
        node.write(lambda node, words: store(node, longest + "x"))
    assert node.data == {"users": USERS}
    node.write(lambda node, words: store(node, longest))

    old = Node(level=12)
    old.write(f"data['users'] = {USERS}")
    old.write(lambda node, words: store(node, bytes(BULK_BYTES_MAX + 1)))
