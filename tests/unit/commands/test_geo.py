"""Geo commands: sines that are identical on every platform, and commands that need no log entry."""

import math
import random

import pytest

from pyraft_fast._commands.data import geo, geo_nearest, trigonometry
from pyraft_fast._commands.spec import declared
from pyraft_fast.errors import CommandError
from tests.support.samples import sample
from tests.support.spies import spy
from tests.unit.commands.fake_node import FakeNode


@pytest.mark.parametrize(("name", "most"), [("sin", 9.0), ("cos", 9.0), ("asin", 1.0)])
def test_sines_are_right(name: str, most: float) -> None:
    """The oracle is the `math` module, up to rounding errors."""
    rng = random.Random(4)
    angles = [rng.uniform(-most, most) * 10 ** rng.randint(-5, 0) for _ in range(5000)]
    for angle in [*angles, 0.0, 0.5, -0.5, 1.0, -1.0]:
        right = getattr(math, name)(angle)
        assert getattr(trigonometry, name)(angle) == pytest.approx(right, rel=1e-15, abs=1e-15)


def test_stored_distances_do_not_depend_on_the_math_library(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.run(
        "geoadd", "k", "13.361389", "38.115556", "Palermo", "15.087269", "37.502669", "Catania"
    )
    circle = ["15", "37", "200", "km"]

    def refuse(angle: float) -> float:
        raise AssertionError(f"asked for the sine of {angle}")

    for name in ("sin", "cos", "asin"):
        monkeypatch.setattr(math, name, refuse)
    assert node.run("georadius", "k", *circle, "STOREDIST", "out") == 2
    assert node.run("zrange", "out", "0", "-1", "WITHSCORES") == [
        "Catania",
        56.4412578701582,
        "Palermo",
        190.44242984775784,
    ]
    with pytest.raises(AssertionError):
        node.run("georadius", "k", *circle)


def test_odd_scores_and_sizes_are_places_and_areas_like_others(node: FakeNode) -> None:
    node.run("zadd", "k", "inf", "a", "-inf", "b", "-1", "c", "1e300", "d")
    assert len(node.run("geopos", "k", "a", "b", "c", "d")) == 4
    node.run("geoadd", "k", "180", "85", "corner")
    for size in ("inf", "1e300"):
        for area in (["BYRADIUS", size, "km"], ["BYBOX", size, size, "km"]):
            found = node.run("geosearch", "k", "FROMLONLAT", "0", "0", *area)
            assert node.run("geosearchstore", "o", "k", "FROMLONLAT", "0", "0", *area) == len(found)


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
    idle = declared(geo.do_georadius).idle
    assert idle is not None
    command = ["georadius", "k", "15", "37", "1", "km"]
    assert idle(node, command) == ["here"]
    assert idle(node, [*command, "STORE", "out"]) is NotImplemented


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
            for count in (1, 7, 30):
                assert node.run(*search, "COUNT", str(count)) == everything[:count]


def test_the_nearest_places_are_found_without_looking_at_all(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    scatter(node, random.Random(1), (13.4, 52.5), 0.1, 5000)
    decoded, decode = [], geo.decode
    for module in (geo, geo_nearest):
        monkeypatch.setattr(module, "decode", spy(decode, decoded))
    circle = ["FROMLONLAT", "13.4", "52.5", "BYRADIUS", "10", "km"]
    assert len(node.run("geosearch", "k", *circle, "COUNT", "10")) == 10
    assert len(decoded) < 500
