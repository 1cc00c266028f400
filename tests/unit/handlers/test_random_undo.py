"""Random handlers over all types, commands and sizes change nothing if they fail."""

from contextlib import contextmanager, suppress

import pytest

from pyraft_fast._store.watches import Watch
from pyraft_fast.errors import RaftException
from tests.support.samples import sample
from tests.support.thresholds import SCANS, draw_thresholds, using
from tests.unit.handlers.journaled import Node, StepDealer, as_random_handler

HANDLERS = 70
ALL, NONE = 0, -1  # how many collections stay unpacked; NONE: nothing is ever packed
WHOLE = 10**9


def attempt(node, handler, lent_whole_max):
    """The handler's answer or error, its outcome, and the data afterwards."""
    before = []

    def remembering(node, words):
        before.extend(node.state())  # its entry has removed some expired keys by now
        return handler(node, words)

    with using({"lent_whole_max": lent_whole_max}):
        try:
            answer = node.write(remembering)
        except (ZeroDivisionError, TypeError, RuntimeError) as error:
            answer = type(error)
            assert node.state() == before
    node.check_unshared()
    return answer, node.state(), node.store.outcome.take()[0]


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


@pytest.mark.parametrize("seed", sample(8, range(600)))
def test_a_failed_handler_changes_nothing_and_a_good_one_the_same_on_all_nodes(seed):
    """One oracle is the state before a failure. Another is a node that saves every container whole,
    and never runs the handlers that are meant to fail. A third packs nothing, and is observed."""
    dealer = StepDealer(seed)
    rng = dealer.rng
    with using(draw_thresholds(seed, keep=SCANS)):
        nodes = packing, plain, whole = Node(ALL), Node(NONE), Node(NONE)
        lent_whole_max = rng.randint(0, 4)
        for number in range(HANDLERS):
            words, passed_ms = dealer.command(), rng.choice((0, 0, 700))
            for node in nodes:
                node.clock_ms += passed_ms
                with suppress(RaftException, TypeError):  # as for a set that holds True
                    node.run(*words)

            steps = [dealer.step() for _ in range(rng.randint(1, 8))]
            fails_at = rng.randint(1, len(steps)) if rng.random() < 0.4 else None
            handler = as_random_handler(steps, number, fails_at)
            found = attempt(packing, handler, lent_whole_max)
            with observed(plain, number):
                assert found == attempt(plain, handler, lent_whole_max), steps
            if fails_at is None:
                assert found[:2] == attempt(whole, handler, WHOLE)[:2], steps
            else:
                whole.write("pass")
