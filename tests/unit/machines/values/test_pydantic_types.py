"""Whatever pydantic can write and read is stored, sent and answered exactly."""

import json
import re
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, make_dataclass
from datetime import date, datetime
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from pathlib import Path
from typing import Annotated, Any
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, PlainValidator
from pydantic_core import core_schema

from pyraft_fast import Machine, read, write
from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.text_calls import as_text
from tests.unit.machines.values import ways

ID = UUID(int=7)


class Point:
    def __init__(self, x: int) -> None:
        self.x = x

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    def __repr__(self) -> str:
        return f"Point({self.x})"


class Spot(Point):
    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.no_info_plain_validator_function(
            lambda one: one if isinstance(one, cls) else cls(one["x"]),
            serialization=core_schema.plain_serializer_function_ser_schema(vars),
        )


class Route(BaseModel):
    model_config = ConfigDict(arbitrary_types_allowed=True)
    start: Point

    @pydantic.field_serializer("start")
    def write_start(self, start: Point) -> int:
        return start.x

    @pydantic.field_validator("start", mode="before")
    @classmethod
    def read_start(cls, start: Any) -> Any:
        return start if isinstance(start, Point) else Point(start)


def read_point(given: Any) -> Point:
    return given if isinstance(given, Point) else Point(given)


def box(kind: Any) -> Any:
    class Box(Machine):
        items: dict[str, Any]

        @write
        def put(self, value: Any) -> None:
            self.items["a"] = value

        @read
        def get(self) -> Any:
            return self.items["a"]

    Box.__annotations__["items"] = dict[str, kind]
    Box.put.method.__annotations__["value"] = Box.get.method.__annotations__["return"] = kind
    return Box


def check_round_trips(kind: Any, value: Any) -> None:
    made = box(kind)
    put, get = (shape_of(made).methods[name] for name in ("put", "get"))
    cluster = Cluster(made, nodes=1)
    cluster[made].put(value)
    assert repr(cluster[made].get()) == repr(value)
    cluster.command(put.pinned, *as_text(put, value))
    reader = ReplyParser(text=True)
    reader.feed(encode(cluster.command(get.pinned), 3))
    answer = reader.take()[0]
    assert repr(get.answer.take(answer)) == repr(value)


PLAIN = [
    (Path, Path("/srv/a")), (Path | None, None), (IPv4Network, IPv4Network("10.0.0.0/8")),
    (IPv4Address | IPv6Address, IPv6Address("::1")), (Fraction, Fraction(1, 3)), (complex, 1 + 2j),
    (UUID | str, ID), (UUID | str, str(ID)), (UUID | str | None, None), (Decimal | str, "1.5"),
    (date | datetime, date(2027, 1, 1)), (date | datetime, datetime(2027, 1, 1)),
    (list[int] | set[int], {1}), (list[UUID] | list[str], [str(ID)]), (Path | str, "a"),
    (dict[IPv4Address, bool], {IPv4Address("1.2.3.4"): True}), (dict[UUID | str, int], {ID: 1}),
    (OrderedDict[str, int], OrderedDict(b=1, a=2)), (re.Pattern, re.compile("a+")),
    (Spot, Spot(3)), (Route, Route(start=4)), (bytes | str, b"\xff"),
]  # fmt: skip
VALIDATED = [
    (pydantic.ByteSize, "1kb"), (pydantic.Base64Bytes, "YWI="), (pydantic.Base64Str, "YWI="),
    (pydantic.Json, '{"a": [1]}'), (pydantic.Json[list[int]], "[1]"),
    (pydantic.AnyUrl | str, "no url"), (pydantic.IPvAnyAddress, "::1"), (pydantic.Secret[int], 5),
    (pydantic.ImportString, "math.pi"), (pydantic.PostgresDsn, "postgres://a@b/c"),
    (Annotated[Point, PlainValidator(read_point), PlainSerializer(lambda one: one.x)], 5),
]  # fmt: skip


@pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")
@pytest.mark.parametrize(("kind", "given"), PLAIN + VALIDATED)
def test_a_value_comes_back_as_it_was(kind: Any, given: Any) -> None:
    model = pydantic.create_model("Holder", value=(kind, ...))
    check_round_trips(model, model(value=given))
    if given is not None and any(kind is one for one, _ in PLAIN):
        check_round_trips(kind, given)


@pytest.mark.parametrize("way", [ways.stored, ways.sent, ways.answered])
@pytest.mark.parametrize(
    ("kind", "given"), [(pydantic.SecretBytes, b"\x89"), (pydantic.Secret[int], 5)]
)
def test_a_secret_keeps_the_value_that_its_repr_hides(way, kind, given) -> None:
    model = ways.model(kind)
    assert way(model, model(value=given)).value.get_secret_value() == given


def test_a_redis_client_writes_and_reads_an_alternative_without_its_tag() -> None:
    cluster = Cluster(box(date | datetime), nodes=1)
    for text in ("2027-01-01", "2027-01-01T09:30:00"):
        cluster.command("box.put", text)
        assert cluster.command("box.get") == text
    with pytest.raises(CommandError, match=r"expected date \| datetime"):
        cluster.command("box.put", "soon")


def test_pydantic_types_are_keys_and_can_change_in_place() -> None:
    run, key = Bench(machine({"t": dict[IPv4Address, Spot]})), IPv4Address("1.2.3.4")
    run(lambda m: m.t.update({key: Spot(1)}))
    run(lambda m: [setattr(one, "x", 2) for one in m.t.values()])
    assert run(lambda m: m.t.copy()) == {key: Spot(2)}


def test_what_would_not_come_back_is_refused() -> None:
    with pytest.raises(CommandError, match="'a' would come back as PosixPath"):
        Bench(machine({"t": dict[str, Path]}))(lambda m: m.t.update(a="a"))
    config = ConfigDict(arbitrary_types_allowed=True)
    model = pydantic.create_model("Holder", value=(Point, ...), __config__=config)
    with pytest.raises(ConfigError, match="a Point cannot be stored"):
        Bench(machine({"t": dict[str, list[model]]}))


class User(BaseModel):
    name: str
    hash: str = Field("", exclude=True)
    token: pydantic.SecretStr = pydantic.SecretStr("t")

    @pydantic.computed_field
    def is_short(self) -> bool:
        return len(self.name) < 4


@dataclass
class Team:
    lead: User


@pytest.mark.parametrize("declared", [Team, Any])
def test_only_python_callers_get_excluded_fields_and_secrets(declared: Any) -> None:
    made, team = box(Team), Team(User(name="ann", hash="5f4d"))
    made.get.method.__annotations__["return"] = declared
    cluster, shown = Cluster(made, nodes=1), {"name": "ann", "token": "*" * 10, "is_short": 1}
    cluster[made].put(team)
    assert cluster.command("box.get") == {"lead": shown}
    state = json.loads(cluster.command("raft.state", "box"))
    assert state["fields"]["items"]["items"] == [["a", {"lead": shown}]]
    assert declared is Any or cluster[made].get() == team


@dataclass
class Meeting:
    times: list[datetime]


WINTER = datetime(2026, 10, 25, 1, 30, fold=1, tzinfo=ZoneInfo("Europe/London"))  # offset 0


@pytest.mark.parametrize(
    ("kind", "value"),
    [(datetime, WINTER), (Meeting, Meeting([WINTER])), (date | datetime, WINTER)],
)
def test_a_time_keeps_its_named_zone(kind: Any, value: Any) -> None:
    check_round_trips(kind, value)
    model = pydantic.create_model("Holder", value=(kind, ...))
    check_round_trips(model, model(value=value))


def test_redis_clients_get_only_the_offset() -> None:
    made = box(datetime)
    cluster = Cluster(made, nodes=1)
    cluster[made].put(WINTER)
    assert cluster.command("box.get") == "2026-10-25T01:30:00Z"
    with pytest.raises(CommandError, match="not a time in a known time zone"):
        cluster.command("box.put", "2026-10-25T01:30:00[Mars/Olympus 0]")


def test_fetching_notices_fields_of_another_release() -> None:
    def fetches(kind: Any, data: Any) -> bool:
        notes = noting()
        assert ValueType(kind, "here").fetch(msgspec.msgpack.encode(data), notes)
        return not notes.has_unknown

    known = {"name": "ann", "hash": "", "token": "t"}
    for user in (known, {**known, "note": "new"}):
        shapes = {User: user, list[User | None]: [user], dict[str, User]: {"a": user}}
        for kind, data in {**shapes, Team: {"lead": user}}.items():
            outer = pydantic.create_model("Outer", value=(kind, ...))
            assert fetches(kind, data) == fetches(outer, {"value": data}) == (user is known)


@pytest.mark.parametrize("is_optional", [False, True])
def test_a_loop_does_not_use_up_a_stored_iterable(is_optional: bool) -> None:
    hint = Iterable[int] | None if is_optional else Iterable[int]
    order = make_dataclass("Order", [("cm", hint)])
    run = Bench(machine({"t": dict[str, order]}))
    run(lambda m: m.t.update(a=order([120, 80])))
    assert [run(lambda m: sum(m.t["a"].cm)) for _ in range(2)] == [200, 200]


@pytest.mark.parametrize("is_migrated", [False, True])
def test_stored_texts_are_not_parsed_without_a_converter(is_migrated: bool) -> None:
    def shop(hint, **options):
        return machine({"t": dict[str, make_dataclass("Link", [("to", hint)])]}, **options)

    first, parser = Bench(old := shop(str)).migrate(), pydantic.HttpUrl
    first(lambda m: m.t.update(a={"to": "https://Wool.Example:443/a//tweed sale"}))
    options = {"version": 2, "earlier": [old]} if is_migrated else {}
    with pytest.raises(CommandError, match=r"t\[\].to is stored as str"):
        Bench(shop(parser, **options), before=first).migrate()
    assert not Bench(shop(pydantic.SecretStr), before=first).migrate().lineage.conflict
    run = Bench(shop(parser)).migrate()
    run(lambda m: m.t.update(a={"to": parser("https://wool.example/")}))
    for hint in str, parser:  # the way back stays open
        run = Bench(shop(hint), before=run).migrate()


def test_a_misspelled_field_in_a_copy_is_refused() -> None:
    order = pydantic.create_model("Order", price=(int, 0))
    run = Bench(machine({"t": dict[str, order]}))
    with pytest.raises(CommandError, match=r"Order\.prize is not a field"):
        run(lambda m: m.t.update(a=order().model_copy(update={"prize": 9})))
