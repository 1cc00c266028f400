"""A handler does what plain Python does, whichever paths the sizes of its data select."""

from random import Random

import pytest

from pyraft_fast.testing import Cluster
from tests.support.samples import sample
from tests.support.thresholds import draw_thresholds, using
from tests.unit.handlers.generated import LISTS, draw_commands, draw_handler
from tests.unit.handlers.plain import PlainNode
from tests.unit.handlers.running import NOT_COMPARED

pytestmark = NOT_COMPARED

HANDLERS = 40


def compiled(source):
    names = {}
    exec(source, names)
    return names["handler"]


def contents(node, words=()):
    return {key: ascii(sorted(one) if key == "set" else one) for key, one in node.data.items()}


def spoil(node, words):
    """A read that changes the records which it gets."""
    for item in node.data.get(words[1], ()):
        if isinstance(item, dict):
            item.clear()


@pytest.mark.parametrize("seed", sample(3, range(200)))
def test_handlers_agree_with_plain_python(seed):
    """The oracle is `PlainNode`, which runs the same generated handlers on plain Python objects.
    The answers and the contents must be equal."""
    rng, plain = Random(seed), PlainNode()
    sources = [draw_handler(rng) for _ in range(HANDLERS)]
    handlers = [compiled(source) for source in sources]
    table = {
        "run": [lambda node, words: handlers[int(words[1])](node), "we", 1, 1],
        "contents": [contents, "r", 0, 0],
        "spoil": [spoil, "r", 1, 1],
    }
    with using(draw_thresholds(seed)), Cluster(handlers=table) as cluster:
        for number, source in enumerate(sources):
            for words in draw_commands(rng, plain.data):
                cluster.send(*words)
                plain.call(*words)

            assert cluster.send("run", number) == plain.run(handlers[number]), source

            cluster.send("spoil", rng.choice(LISTS))
            if rng.random() < 0.05:
                cluster.restart()
            if rng.random() < 0.5 or number == HANDLERS - 1:  # looking unpacks the values
                assert cluster.command("contents") == contents(plain), source
