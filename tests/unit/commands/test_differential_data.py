"""Random sequences of commands that derive data from other data, compared with redis-server."""

import random
from typing import Any

import pytest

from pyraft_fast._store.words import text
from tests.support.samples import sample
from tests.unit.commands.random_commands import (
    Command,
    Dealer,
    generic,
)
from tests.unit.commands.random_data_commands import (
    FAMILIES,
)
from tests.unit.commands.redis_replies import compared, of_redis, ours, plain
from tests.unit.commands.redis_versions import node_like


@pytest.mark.parametrize("seed", sample(2, range(8)))
@pytest.mark.parametrize("family", FAMILIES, ids=lambda f: f.__name__)
@pytest.mark.usefixtures("low_thresholds")
def test_replies_match_those_of_redis(reference: Any, family: Any, seed: int) -> None:
    dealer = Dealer(seed)
    node = node_like(reference)
    node.clock_ms = reference.time()[0] * 1000
    reference.flushall()
    history: list[Command] = []
    for turn in range(700):
        command = (generic if dealer.rng.random() < 0.04 else family)(dealer)
        if command[0] == "scan":  # the two sides page a large keyspace differently
            continue
        history.append(command)
        theirs = compared(command, of_redis(reference, command))
        mine = compared(command, ours(node, command))
        assert mine == theirs, f"turn {turn}: {command}\nbefore: {history[-12:-1]}"
    assert sorted(node.data) == sorted(plain(reference.keys("*")))


def test_registers_are_those_of_redis(reference: Any) -> None:
    """Compares the dense form, which Redis uses for many elements. We also read its sparse form."""
    node = node_like(reference)
    reference.flushall()
    for start in range(0, 40_000, 2000):
        command = ["pfadd", "k", *[f"element {i}" for i in range(start, start + 2000)]]
        assert ours(node, command) == of_redis(reference, command)
        assert ours(node, ["pfcount", "k"]) == of_redis(reference, ["pfcount", "k"])
    assert node.data["k"][16:] == reference.get("k")[16:]
    for count in (0, 1, 7, 300, 900):
        reference.delete("small")
        reference.pfadd("small", *range(count))
        sparse = reference.get("small")
        assert sparse[4] == 1
        node.run("set", "small", text(sparse))
        assert node.run("pfcount", "small") == reference.pfcount("small")
        assert node.run("pfadd", "small", *map(str, range(count))) == 0
        reference.set("back", ours(node, ["pfmerge", "back", "small"]) and node.data["back"])
        assert reference.pfcount("back") == reference.pfcount("small")
        node.run("del", "back")


@pytest.mark.parametrize("size", sample(1, [1.0, 85.0, 0.01, 20.0]))
def test_many_places_are_found_as_in_redis(reference: Any, size: float) -> None:
    """The order matches too, even if none was requested."""
    rng, node = random.Random(8), node_like(reference)
    reference.flushall()
    east, north = rng.uniform(-179 + size, 179 - size), rng.uniform(-85 + size, 85 - size)
    points = [
        (str(east + rng.uniform(-size, size)), str(north + rng.uniform(-size, size)), f"{i}")
        for i in range(500)
    ]
    for command in (["geoadd", "k", *[word for point in points for word in point]],):
        assert ours(node, command) == of_redis(reference, command) == 500
    found = 0
    for _ in range(40):
        place = ["FROMLONLAT", *rng.choice(points)[:2]]
        if rng.random() < 0.5:
            place = ["FROMMEMBER", rng.choice(points)[2]]
        sizes = [f"{rng.uniform(0, 2 * size) * 111:.3f}" for _ in range(2)]
        area = ["BYBOX", *sizes, "km"] if rng.random() < 0.5 else ["BYRADIUS", sizes[0], "km"]
        options = ["COUNT", "10", "ANY"] if rng.random() < 0.2 else []
        command = ["geosearch", "k", *place, *area, *options, "WITHDIST", "WITHCOORD"]
        theirs = plain(of_redis(reference, command))
        assert ours(node, command) == theirs, command
        found += len(theirs)
        store = ["geosearchstore", "out", "k", *place, *area, "STOREDIST"]
        assert ours(node, store) == of_redis(reference, store)
        show = ["zrange", "out", "0", "-1", "WITHSCORES"]
        mine, theirs = ours(node, show), plain(of_redis(reference, show))
        assert sorted(mine[::2]) == sorted(theirs[::2])
        assert mine[1::2] == pytest.approx([float(score) for score in theirs[1::2]], abs=1e-6)
    assert found > 500
