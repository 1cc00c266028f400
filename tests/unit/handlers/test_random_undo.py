"""Random handlers over all types, commands and sizes change nothing if they fail or only read."""

import copy
import enum
from collections import deque
from contextlib import contextmanager, suppress
from types import SimpleNamespace

import pytest

from pyraft_fast._commands.data.records import TypedValue, collection_kind, dump_record
from pyraft_fast._store.codes import clone
from pyraft_fast._store.types import RedisSet, SortedSet, Stream
from pyraft_fast._store.watches import Watch
from pyraft_fast._store.words import text
from pyraft_fast.errors import RaftException
from tests.support.samples import sample
from tests.support.thresholds import SCANS, draw_thresholds, using
from tests.unit.commands.fake_node import in_entry
from tests.unit.handlers.journaled import Node, StepDealer, as_random_handler
from tests.unit.handlers.running import read

HANDLERS = 70
ALL, NONE = 0, -1  # how many collections stay unpacked; NONE: nothing is ever packed


def attempt(node, handler):
    """The handler's answer or error, its outcome, and the data afterwards."""
    before = []

    def remembering(node, words):
        before.extend(node.state())  # its entry has removed some expired keys by now
        return handler(node, words)

    try:
        answer = node.write(remembering)
    except (ZeroDivisionError, TypeError, RuntimeError) as error:
        answer = type(error)
        assert node.state() == before
    node.check_unshared()
    return answer, node.state(), node.store.outcome.take()[0]


def attempt_as_read(node, handler):
    before = node.state()
    with suppress(ZeroDivisionError):
        read(node, handler)
    assert node.state() == before


@contextmanager
def observed(node, number):
    """Give a node reasons of its own to follow the keys: a watching client, or a sampled entry."""
    store = node.store
    if number % 2:
        store.watches.add(Watch(1, 1, number), [("dict", "list", "other")[number % 3]], True)
        yield
        store.watches.end(Watch(1, 1, number))
    else:
        store.tracker.digest.begin()
        yield
        store.tracker.digest.end("do", store.data, store.deadlines)


def move_in_pieces(node, key, between):
    """Take a collection out and bring it back as a slot move does, while a handler uses it."""
    value = node.data.get_unpacked(key)
    if collection_kind(value) is None or len(value) < 2:
        return
    make = list if isinstance(value, deque) else type(value)
    parts = [*clone(value).items()] if make is dict else [*clone(value)]
    del value
    for piece, continues in ((parts[:1], False), (parts[1:], True)):
        payload = text(dump_record(TypedValue(make(piece), {}, continues)))
        with suppress(RaftException):  # the value may have expired
            node.run("restore", key, "0", payload, "replace")
        node.write(between)


def plain(value):
    """A deep copy with nothing but Python's own containers, and enums as their values."""
    if isinstance(value, (RedisSet, SortedSet, Stream)):
        return value.copy()
    if isinstance(value, dict):
        return {plain(key): plain(part) for key, part in value.items()}
    if isinstance(value, (list, deque, tuple)):
        return (tuple if type(value) is tuple else list)(map(plain, value))
    return value.value if isinstance(value, enum.Enum) else value


def plain_data(node):
    return {key: plain(node.data.get_unpacked(key)) for key in dict.keys(node.data)}


@pytest.mark.parametrize("seed", sample(8, range(600)))
def test_a_failed_handler_changes_nothing_and_a_good_one_the_same_on_all_nodes(seed):
    """One oracle is the state before a failure. Another is a node that has just loaded a snapshot.
    A third packs nothing, is observed, and runs each handler as a read first."""
    dealer = StepDealer(seed)
    rng = dealer.rng
    with using(draw_thresholds(seed, keep=(*SCANS, "expired_keys_max"))):
        nodes = packing, unpacked = Node(ALL), Node(NONE)
        for number in range(HANDLERS):
            commands = [dealer.command(), *(dealer.move() for _ in range(rng.randrange(3)))]
            passed_ms, moved_key = rng.choice((0, 0, 700)), rng.choice(["dict", "list", *"......"])
            for node in nodes:
                node.clock_ms += passed_ms
                for words in copy.deepcopy(commands):
                    with suppress(RaftException, TypeError):  # as for a set that holds True
                        node.run(*words)
                move_in_pieces(node, moved_key, f"data.get({moved_key!r})")

            steps = [dealer.step() for _ in range(rng.randint(1, 8))]
            fails_at = rng.randint(1, len(steps)) if rng.random() < 0.4 else None
            handler = as_random_handler(steps, number, fails_at)
            reloaded = packing.reloaded()
            found = attempt(packing, handler)
            assert found == attempt(reloaded, handler), steps
            attempt_as_read(unpacked, handler)
            with observed(unpacked, number):
                assert found == attempt(unpacked, handler), steps


@pytest.mark.parametrize("seed", sample(8, range(600)))
def test_a_handler_does_to_the_data_what_it_does_to_a_deep_copy(seed):
    dealer = StepDealer(seed)
    rng = dealer.rng
    with using(draw_thresholds(seed, keep=(*SCANS, "plain_list_max"))):
        node = Node(rng.choice((ALL, NONE)))
        node.write("data.update(dict={'f0': [{}], 'f1': {}}, list=[[1], {}])")
        for number in range(HANDLERS):
            for words in [dealer.move() for _ in range(rng.randrange(3))]:
                with suppress(RaftException):
                    if words[0] != "hexpire":  # a plain dict has no deadlines
                        node.run(*words)
            steps = [dealer.plain_step() for _ in range(rng.randint(1, 8))]
            handler = as_random_handler(steps, number)
            model = SimpleNamespace(data=copy.deepcopy(plain_data(node)))
            with in_entry(node.store):
                errors = handler(model, [])

            if not any("data[" in step or "setdefault('n" in step for step in steps):
                assert read(node, handler) == errors, steps
            answer, _, _ = attempt(node, handler)
            if answer is not TypeError:  # for a set, or for a value that holds itself
                assert (answer, repr(plain_data(node))) == (errors, repr(plain(model.data))), steps
