"""Every command, on every type of key, with odd and huge arguments: no Python exception."""

import contextlib
import random
from itertools import product

import pytest

from pyraft_fast._commands.notifications.observing import with_events
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.footprint import Footprint
from pyraft_fast._store.types import LongList
from pyraft_fast.errors import RaftException
from tests.support.samples import IS_LONG
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.subscribers import Subscriber, Telling
from tests.unit.commands.syntax_words import HUGE, filled

TRIES = 12 if IS_LONG else 6  # for each command and type
TYPES = {
    "missing": [],
    "string": ["set k 12"],
    "wide string": ["set k žluťoučký"],
    "hyperloglog": ["pfadd k 1 2"],
    "hash": ["hset k 1 2 a b"],
    "hash with lifetimes": ["hsetex k ex 99 fields 2 1 2 a b"],
    "list": ["rpush k 1 a 1"],
    "long list": ["rpush k 1 a 1"],
    "set": ["sadd k 1 a"],
    "sorted set": ["zadd k 1 1 2 a"],
    "places": ["geoadd k 1 1 1 2 2 a"],
    "stream": [
        "xadd k 1 a b",
        "xadd k 2 a b",
        "xgroup create k 1 0",
        "xreadgroup group 1 1 streams k >",
    ],
    "empty stream": ["xgroup create k 1 0 mkstream"],
    "tree": ["tmk /k", "tmk /k/a a 1"],
}


def ask(node: FakeNode, words: list[str]) -> None:
    """Run a command, with all that a node calls for it. Raises what is no RaftException."""
    spec = SPECS[words[0]]
    if not spec.fits(words):
        return
    for helper in filter(
        None,
        (
            spec.pacing.estimate_reply,
            spec.no_op.answer,
            with_events(node.store.changes, spec, spec.function),
        ),
    ):
        with contextlib.suppress(RaftException):
            reply = helper(node, words)
            if spec.charges.price is not None and helper not in (
                spec.pacing.estimate_reply,
                spec.no_op.answer,
            ):
                spec.charges.price(node, words, reply)


@pytest.mark.parametrize("kind", TYPES)
def test_no_command_answers_with_a_python_exception(kind: str) -> None:
    """There is no model of the replies here. Any reply will do, as long as no exception escapes
    from the command."""
    rng, node, failures = random.Random(kind), Telling(), {}
    node.store.agree(Agreement(LEVEL))
    node.store.changes.choose_events("AE")
    node.info.update(Footprint(node.store).info(), maxmemory=0)
    ear = Subscriber(node)
    for name, spec in SPECS.items():
        if spec.local or name.startswith("raft."):
            continue  # they are about the node
        for form, turn in product(spec.subcommands.values() or [spec], range(TRIES)):
            node.store.flush()
            ear.take()
            for line in TYPES[kind]:
                node.run(*line.split())
            if kind == "long list":
                node.data["k"] = LongList(node.data["k"])
            if turn % 3:
                node.run("rpush", "other", "1")  # which packs the value
            words = [name, *form.name.split("|")[1:], *filled(form.docs.syntax, rng, turn % 2 == 1)]
            try:
                ask(node, words)
            except Exception as error:
                failures[form.name, type(error).__name__] = " ".join(words), str(error)
    assert not failures


def test_rank_and_count_may_exceed_64_bits_together(node: FakeNode) -> None:
    node.store.agree(Agreement(LEVEL))
    node.run("rpush", "l", "a", "b", "a")
    assert node.run("lpos", "l", "a", "rank", "2", "count", HUGE[0]) == [2]


def test_memory_usage_of_a_stream_follows_its_entries(node: FakeNode) -> None:
    for _ in range(10):
        node.run("xadd", "s", "*", "f", "v" * 1000)
    assert 10_000 < node.run("memory", "usage", "s") < 15_000
