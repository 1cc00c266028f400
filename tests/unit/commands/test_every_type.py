"""Every command, on every type of key, with odd and huge arguments: no Python exception."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator
from itertools import product

import pytest

from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.state.agreement import LEVEL, Agreement
from pyraft_fast._commands.state.footprint import Footprint
from pyraft_fast._commands.syntax import KEY_WORDS, pieces
from pyraft_fast._commands.types import LongList
from pyraft_fast.errors import RaftException
from tests.support.samples import IS_LONG
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.subscribers import Ear, Telling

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
HUGE = [str(number) for number in (2**63 - 1, 2**63 - 1, 1 - 2**63, -(2**63), 2**64, 1e308, 2, 2)]
ODD = ["0", "-1", "2", "a", "", "inf", "nan", "0.5", "*", "-", "+", "(1", "km", "u8", "\udcff"]


def filled(syntax: str, rng: random.Random, is_huge: bool) -> Iterator[str]:
    """Words that follow a syntax. Most are 1, which is a count, a score, a field and an id."""
    for piece in pieces(syntax):
        if piece == "..." or (piece[0] == "[" and rng.random() < 0.5):
            continue
        if piece[0] in "[<":
            yield from filled(rng.choice(piece[1:-1].split("|")), rng, is_huge)
        elif piece.isupper():
            yield piece
        elif piece in KEY_WORDS:
            yield "k"
        elif piece == "path":
            yield rng.choice(["/k", "/k/a"])
        elif piece == "unit":
            yield "km"
        else:
            yield rng.choice(HUGE if is_huge else ODD) if rng.random() < 0.5 else "1"


def ask(node: FakeNode, words: list[str]) -> None:
    """Run a command, with all that a node calls for it. Raises what is no RaftException."""
    spec = SPECS[words[0]]
    if not spec.fits(len(words) - 1):
        return
    for helper in filter(
        None, (spec.weigh, spec.idle, node.store.changes.with_events(spec, spec.function))
    ):
        with contextlib.suppress(RaftException):
            reply = helper(node, words)
            if spec.price is not None and helper not in (spec.weigh, spec.idle):
                spec.price(node, words, reply)


@pytest.mark.parametrize("kind", TYPES)
def test_no_command_answers_with_a_python_exception(kind: str) -> None:
    rng, node, failures = random.Random(kind), Telling(), {}
    node.store.agree(Agreement(LEVEL))
    node.store.changes.choose_events("AE")
    node.info.update(Footprint(node.store).info(), maxmemory=0)
    ear = Ear(node)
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
            words = [name, *form.name.split("|")[1:], *filled(form.syntax, rng, turn % 2 == 1)]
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
