"""Geo commands: sines that are identical on every platform, and commands that need no log entry."""

import math
import random

import pytest

from pyraft_fast._commands.data import geo
from pyraft_fast._commands.data.geo_nearest import nearest
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._geo import Area, encode
from pyraft_fast.errors import CommandError
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode


def test_our_own_sines_give_the_distances_of_the_math_library() -> None:
    rng = random.Random(4)
    for _ in range(5000):
        reach = 10 ** rng.randint(-5, 0)
        center, place = [
            (rng.uniform(-180, 180) * reach, rng.uniform(-85, 85) * reach) for _ in "ab"
        ]
        flat = ["place", encode(*place)]
        ours, hosts = (Area(*center, 1e9, 1e9, False, own).hits(flat, 1.0) for own in (True, False))
        assert ours[0][0] == pytest.approx(hosts[0][0], rel=1e-12)


def test_stored_distances_are_the_same_on_every_host(node: FakeNode) -> None:
    node.run(
        "geoadd", "k", "13.361389", "38.115556", "Palermo", "15.087269", "37.502669", "Catania"
    )
    circle = ["15", "37", "200", "km"]
    assert node.run("georadius", "k", *circle, "STOREDIST", "out") == 2
    assert node.run("zrange", "out", "0", "-1", "WITHSCORES") == [
        "Catania",
        56.4412578701582,
        "Palermo",
        190.44242984775784,
    ]


def test_odd_scores_and_sizes_are_places_and_areas_like_others(node: FakeNode) -> None:
    node.run("zadd", "k", "inf", "a", "-inf", "b", "-1", "c", "1e300", "d")
    assert len(node.run("geopos", "k", "a", "b", "c", "d")) == 4
    node.run("geoadd", "k", "180", "85", "corner")
    for size in ("inf", "1e300"):
        for area in (["BYRADIUS", size, "km"], ["BYBOX", size, size, "km"]):
            found = node.run("geosearch", "k", "FROMLONLAT", "0", "0", *area)
            assert node.run("geosearchstore", "o", "k", "FROMLONLAT", "0", "0", *area) == len(found)


@pytest.mark.from_source
def test_more_places_than_can_be_looked_at_are_refused(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(geo, "SCANNED_MAX", 3)
    node.run("geoadd", "k", *[word for name in "abcd" for word in ("15", "37", name)])
    circle = ["FROMLONLAT", "15", "37", "BYRADIUS", "1", "km"]
    with pytest.raises(CommandError, match="search a smaller area"):
        node.run("geosearchstore", "out", "k", *circle)
    monkeypatch.setattr(geo, "_STEP_MEMBERS", 1)
    assert node.run("geosearch", "k", *circle, "COUNT", "2", "ANY") == ["a", "b"]
    node.run("zrem", "k", "a")
    assert node.run("geosearchstore", "out", "k", *circle) == 3


def test_only_store_needs_the_log(node: FakeNode) -> None:
    node.run("geoadd", "k", "15", "37", "here")
    noop = SPECS["georadius"].no_op.answer
    assert noop is not None
    command = ["georadius", "k", "15", "37", "1", "km"]
    assert noop(node, command) == ["here"]
    assert noop(node, [*command, "STORE", "out"]) is NotImplemented


def scatter(node: FakeNode, rng: random.Random, center, degrees: float, count: int) -> None:
    """Add places around a center. They lie on a grid, so that many distances tie."""
    words = []
    for name in range(count):
        longitude, latitude = (part + degrees * rng.randint(-20, 20) / 20 for part in center)
        if abs(longitude) > 180:
            longitude -= math.copysign(360, longitude)
        words += [str(longitude), str(max(-85.05112878, min(85.05112878, latitude))), str(name)]
    node.run("geoadd", "k", *words)


@pytest.mark.parametrize("degrees", sample(2, [0.1, 100, 0.00001, 3]))
@pytest.mark.parametrize("center", [(13.4, 52.5), (0, 0), (180, -30), (-70, 85)])
def test_the_nearest_places_are_the_first_of_all(node: FakeNode, center, degrees: float) -> None:
    """The oracle is the same search without COUNT, which sorts all places in the area."""
    rng = random.Random(1)
    scatter(node, rng, center, degrees, 1000)
    km = str(degrees * 100)
    for start in (["FROMLONLAT", *map(str, center)], ["FROMMEMBER", "7"]):
        for shape in (["BYRADIUS", km, "km"], ["BYBOX", km, str(degrees * 30), "km"]):
            search = ["geosearch", "k", *start, *shape, "WITHDIST", "ASC"]
            everything = node.run(*search)
            for count in (1, 3, 7, 30):
                assert node.run(*search, "COUNT", str(count)) == everything[:count]


def test_the_nearest_place_may_lie_on_the_edge_of_the_map(node: FakeNode) -> None:
    """At longitude 180, scores are so large that a float cannot tell them from their neighbors."""
    rng = random.Random(1)
    for name in range(600):
        longitude = min(180, 180 + rng.uniform(-1, 1))
        node.run("geoadd", "k", str(longitude), str(rng.uniform(-21, -19)), str(name))
    for latitude in ("-20.5", "-20", "-19.845"):
        search = ["geosearch", "k", "FROMLONLAT", "180", latitude, "BYRADIUS", "150", "km", "ASC"]
        assert node.run(*search, "COUNT", "2") == node.run(*search)[:2]


def test_the_nearest_places_are_found_without_looking_at_all(node: FakeNode) -> None:
    scatter(node, random.Random(1), (13.4, 52.5), 0.1, 5000)
    area = Area(13.4, 52.5, 10_000, 10_000, False, False)
    candidates = nearest(node.store.find("k").entries, area.squares(), area, 10)[::2]
    assert 10 <= len(candidates) < 500
