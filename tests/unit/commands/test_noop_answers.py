"""A write that is answered without the log would have changed nothing, and got the same reply.

The oracle is the command's own handler. Each random call first goes to its `noop` function. If that
gives an answer, the handler runs too, and neither may change the snapshot or report an event.
"""

import random

import pytest

from pyraft_fast._commands.noop import RUN_HERE
from pyraft_fast._commands.notifications.observing import with_events
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.syntax import KEY_WORDS, pieces
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast.errors import RaftException
from tests.support.samples import IS_LONG
from tests.unit.commands.fake_node import snapshot_of
from tests.unit.commands.subscribers import Subscriber, Telling
from tests.unit.commands.syntax_words import filled

TRIES = 400 if IS_LONG else 15  # for each command and kind of key
KEYS = [
    [],
    ["set k 1"],
    ["set k 1 ex 1"],
    ["set k 1 px 1"],  # it has expired when the command runs, but is not removed yet
    ["setbit k 1 1"],
    ["pfadd k 1"],
    ["hset k 1 1 a b"],
    ["hsetex k ex 99 fields 2 1 2 a b"],
    ["hset k 1 1 a b", "hpexpire k 1 fields 1 1"],  # likewise, a field that is not removed yet
    ["hset k a b"],
    ["rpush k 1 a 1"],
    ["sadd k 1 a"],
    ["zadd k 1 1 0 a"],
    ["geoadd k 1 1 1"],
    ["xadd k 1 a b", "xadd k 2 a b"],
    ["xadd k 2 a b", "xdel k 2"],
]
# Their no-ops block, or depend on the node's clients. Other files test them.
ELSEWHERE = {"publish", "spublish", "function", "xreadgroup"}
NAMES = [
    name
    for name, spec in SPECS.items()
    if spec.no_op.answer is not None and not spec.is_blocking and name not in ELSEWHERE
]


def node_with(lines, is_packed):
    node = Telling()
    node.store.agree(Agreement(LEVEL))
    node.store.changes.choose_events("AE")
    for line in lines:
        node.run(*line.split())
    if is_packed:
        node.run("rpush", "other", "1")
    return node


def calls_of(spec, rng):
    """Its shortest call with 1 for every argument, and then random ones."""
    required = [piece for piece in pieces(spec.docs.syntax) if piece[0] != "[" and piece != "..."]
    plain = ["k" if piece in KEY_WORDS else piece if piece.isupper() else "1" for piece in required]
    yield [spec.name, *plain]
    for _ in range(TRIES):
        yield [spec.name, *filled(spec.docs.syntax, rng, is_huge=False)]


def answer_of(function, node, words):
    try:
        return function(node, list(words))
    except RaftException as error:
        return error


@pytest.mark.parametrize("name", NAMES)
def test_an_answer_without_the_log_is_that_of_the_handler(name):
    spec, rng = SPECS[name], random.Random(name)
    handler = None
    for lines in KEYS:
        node = None
        for words in calls_of(spec, rng):
            if not spec.fits(words):
                continue
            node = node or node_with(lines, is_packed=rng.random() < 0.5)
            node.store.begin_read(node.store.entry_ms + 5)
            before = snapshot_of(node.store)
            answer = answer_of(spec.no_op.answer, node, words)
            assert answer is not RUN_HERE
            assert snapshot_of(node.store) == before, words
            if answer is NotImplemented or isinstance(answer, RaftException):
                continue

            node.store.begin(node.store.now_ms)  # an entry removes the expired key
            before, ear = snapshot_of(node.store), Subscriber(node)
            handler = with_events(node.store.changes, spec, spec.function)
            assert encode(answer_of(handler, node, words), 3) == encode(answer, 3), (lines, words)
            assert (snapshot_of(node.store), ear.take()) == (before, []), (lines, words)
            node = None
    assert handler is not None, "no call was a no-op"
