"""A node knows who calls it, and stores only what some class declares."""

import json
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, NamedTuple

import pydantic
import pytest

from pyraft_fast import Stored, read, write
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, holding


def shelf(kind):
    def put(self, value) -> None:
        self.t["a"] = value

    def get(self):
        return self.t["a"]

    put.__annotations__, get.__annotations__ = {"value": kind}, {"return": kind}
    return machine({"t": dict[str, kind]}, {"put": write(put), "get": read(get)})


def stored_in(cluster):
    return decode(cluster.node.store.databases.enter("m.t").data["a"])


class Login(pydantic.BaseModel):
    user: Annotated[str, Stored(name="name")] = ""
    pin: pydantic.SecretStr


@pytest.mark.parametrize("pin", ["", "@1"])
def test_a_version_changes_nothing_for_a_redis_client(pin):
    with Cluster(shelf(Login), nodes=1) as cluster:
        cluster.send(f"M.PUT{pin}", '{"user": "ann", "pin": "1234"}')
        assert cluster.send(f"M.GET{pin}") == {"user": "ann", "pin": "**********"}
        with pytest.raises(TryAgain, match="of version 2 was not executed"):
            cluster.send("M.GET@2")


@dataclass
class Home:
    city: str


@dataclass
class User:
    name: str
    homes: list[Home] = field(default_factory=list)
    work: Home | None = None


@pydantic.dataclasses.dataclass
class CheckedUser:
    name: str
    homes: list[Home]
    work: Home | None


CLEAN = {"name": "eve", "homes": [{"city": "a"}], "work": {"city": "b"}}
SNEAKY = {"name": "eve", "homes": [{"city": "a", "x": 1}], "work": {"city": "b", "x": 1}, "x": 1}


@pytest.mark.parametrize("kind", [User, User | None, CheckedUser])
def test_a_caller_sends_only_what_its_class_declares(kind):
    assert ValueType(kind, "user").word(CLEAN) == CLEAN
    with pytest.raises(CommandError, match="Home does not declare 'x'"):
        ValueType(kind, "user").word(SNEAKY)


@pytest.mark.parametrize("kind", [User, CheckedUser])
@pytest.mark.parametrize("as_word", [dict, json.dumps])
def test_a_node_refuses_the_keys_that_an_earlier_client_adds(kind, as_word):
    with Cluster(shelf(kind), nodes=1) as cluster:
        cluster.command("m.put@1", as_word(CLEAN))
        with pytest.raises(CommandError, match=r"not \W*name.*Home does not declare 'x'"):
            cluster.command("m.put@1", as_word(SNEAKY))
        assert stored_in(cluster) == CLEAN


class Point(NamedTuple):
    x: int


class Wider(NamedTuple):
    x: int
    y: int = 0


@pytest.mark.parametrize(
    ("own", "other", "sent", "kept"),
    [
        (account(), account(("n", int, 0)), {"cents": 1, "n": 2, "x": 3}, {"cents": 1, "n": 2}),
        (Point, Wider, [1, 2, 3], [1, 2]),
    ],
)
def test_a_node_keeps_a_field_of_a_class_that_another_has_announced(own, other, sent, kept):
    outline = Bench(shelf(other)).versions.releases.own()
    with Cluster(shelf(own), nodes=1) as cluster:
        cluster.node.machines.versions.releases.learn("2", outline)
        with pytest.raises(CommandError, match="does not declare"):
            cluster.command("m.put@1", sent)
        with pytest.raises(TryAgain, match="only a newer release knows"):
            cluster.send("m.put", json.dumps(kept))
        cluster.command("m.put@1", kept)
        assert stored_in(cluster) == kept


def test_a_field_of_another_record_does_not_vouch_for_a_key():
    staff = machine({"t": dict[str, User], "staff": dict[str, account(("x", int, 0))]})
    with Cluster(shelf(User), nodes=1) as cluster:
        cluster.node.machines.versions.releases.learn("2", Bench(staff).versions.releases.own())
        with pytest.raises(CommandError, match="does not declare 'x'"):
            cluster.command("m.put@1", SNEAKY)


def test_a_node_keeps_a_removed_field_that_an_older_caller_sends():
    old = account(("fax", str, ""))
    with Cluster(first := shelf(old), nodes=1) as cluster:
        cluster[first].put(old(1, "555"))
        cluster.upgrade(shelf(account()))
        cluster.command("m.put@1", {"cents": 2, "fax": "556"})
        assert stored_in(cluster) == {"cents": 2, "fax": "556"}


@pytest.mark.parametrize(
    "value",
    [Decimal("1.50"), datetime(2027, 1, 1, tzinfo=UTC), Home("a"), {1, 2}],
    ids=str,
)
def test_typed_extras_come_back_with_their_type(value):
    kind = set[int] if type(value) is set else type(value)

    class Extras(pydantic.BaseModel, extra="allow"):
        __annotations__ = {"__pydantic_extra__": dict[str, kind]}

    with Cluster(made := shelf(Extras), nodes=1) as cluster:
        cluster[made].put(Extras(one=value))
        cluster.restart()
        assert cluster[made].get().one == value


@pytest.mark.parametrize(
    ("narrow", "wide", "value"),
    [(float, float | Decimal, Decimal("12345678901234567.89")), (int, int | str, "7")],
)
def test_a_rollback_refuses_a_value_of_the_wider_type(narrow, wide, value):
    def version(kind, before):
        return Bench(machine({"t": dict[str, make_dataclass("A", [("x", kind)])]}), before=before)

    second = version(wide, version(narrow, None).migrate()).migrate()
    second(lambda m: m.t.update(a={"x": value}))
    first = version(narrow, second)
    with pytest.raises(CommandError, match=r"t\['a'\] cannot be read"):
        first.migrate()
    with pytest.raises(TryAgain, match="only another release"):
        first(lambda m: m.t["a"])
    assert version(wide, first).migrate()(lambda m: m.t["a"].x) == value


def test_a_stored_default_that_equals_a_value_of_its_type_is_read():
    bench = holding(account(("is_open", bool, 0)), {"cents": 1, "is_open": False})
    bench.store.databases.enter("m.t").data["a"] = encode({"cents": 1, "is_open": 0})
    assert bench(lambda m: m.t["a"].is_open) is False
