"""A read or a machine's write runs on one node, so no handler that it calls may change data."""

from contextlib import suppress
from typing import Any

import pytest

from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast.errors import RaftException
from tests.unit.commands import random_commands as basic
from tests.unit.commands import random_data_commands as derived
from tests.unit.commands.fake_node import FakeNode
from tests.unit.handlers.running import read

DEALS = [
    basic.strings, basic.generic, basic.hashes, basic.lists, basic.sets, basic.zsets, basic.popping,
    derived.combined, derived.bits, derived.sorting, derived.estimates, derived.places,
]  # fmt: skip
STREAMS = """xadd x * a 1,xadd x * a 2,xadd x * a 3,xgroup create x g 0,xgroup createconsumer x g d
xreadgroup group g c count 2 streams x >,xreadgroup group g c streams x 0,xautoclaim x g d 0 0
xsetid x 9999999999999-0,xtrim x maxlen 2,xgroup setid x g 0,xgroup delconsumer x g d
hset h a 1,hexpire h 100 fields 1 a,hpersist h fields 1 a,hgetdel h fields 1 a"""


def as_machine(node: FakeNode, function: Any, words: list[Any]) -> None:
    node.store.tracker.begin_machine_write()
    try:
        function(node, words)
    finally:
        node.store.tracker.end_machine_write()


@pytest.mark.parametrize("warm_max", [0, 4096])
@pytest.mark.parametrize("call", [read, as_machine])
def test_a_built_in_write_changes_nothing_outside_a_write(call: Any, warm_max: int) -> None:
    node, dealer = FakeNode(step_ms=1), basic.Dealer(warm_max)
    node.store.agree(Agreement(level=LEVEL))
    node.store.data.pack(warm_max)
    commands = [line.split() for line in STREAMS.replace("\n", ",").split(",")]
    for deal in DEALS:
        commands += [["flushall"], *(deal(dealer) for _ in range(150))]
    for words in commands:
        before = repr([*node.store.dump_items()])
        with suppress(RuntimeError, RaftException):
            row = node.worker.table.resolve(words[0])
            if row is not None and row.fits(words):
                call(node, row.function, [*words])
        assert repr([*node.store.dump_items()]) == before, words
        node.ask(*words)
