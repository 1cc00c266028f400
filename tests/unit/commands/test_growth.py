"""Which commands a node refuses when it is out of memory."""

from typing import Any

import pytest

from pyraft_fast._commands.growth import may_grow
from pyraft_fast._commands.spec import SPECS
from tests.support.peers import REDIS_8, require_version
from tests.unit.commands.fake_node import FakeNode, shown


def test_commands_that_may_grow_are_those_of_redis(node: FakeNode, redis_client: Any) -> None:
    require_version(
        redis_client, "Redis 7.0", "Redis 7.2", *REDIS_8, because="others refuse HEXPIRE when full"
    )
    theirs = redis_client.command()
    names = [name for name in SPECS if name in theirs and node.worker.get_handler(name)]
    ours = {name: flags for name, _, flags, *_ in shown(node.ask("command", "info", *names))}
    assert len(names) > 150
    assert [name for name in names if "denyoom" in ours[name]] == [
        name for name in names if "denyoom" in theirs[name]["flags"]
    ]


@pytest.mark.parametrize(
    ("line", "grows"),
    [
        ("set a 1", True),
        ("del a", False),
        ("xgroup create s g $", True),
        ("XGROUP destroy s g", False),
        ("function load x", True),
        ("function delete x", False),
    ],
)
def test_some_commands_grow_with_some_words(node: FakeNode, line: str, grows: bool) -> None:
    words = line.split()
    assert may_grow(SPECS[words[0].lower()], node, words) is grows
