"""Constraints in annotations, and pydantic's models and dataclasses."""

import inspect
import subprocess
import sys
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Generic, Literal, TypeVar
from uuid import UUID, uuid4

import annotated_types
import msgspec
import pydantic
import pytest
from fastapi import FastAPI
from pydantic import BaseModel, ConfigDict, Field, PositiveInt

from pyraft_fast import Index, Machine, converts, read, write
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.text_calls import as_text

T = TypeVar("T")
Positive = Annotated[int, msgspec.Meta(gt=0)]


def taking(kind: Any) -> Any:
    """A machine whose commands take one value of this type, and answer with its text."""

    def echo(self: Any, value: Any) -> str:
        return repr(value)

    echo.__annotations__["value"] = kind
    return machine({}, {"put": write(echo), "get": read(echo)})


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        (Positive, 1, -5),
        (Positive | None, 1, 0),
        (PositiveInt, 1, -5),
        (Annotated[Decimal, Field(ge=0, decimal_places=1)], Decimal("1.5"), Decimal("1.55")),
        (Annotated[float, annotated_types.MultipleOf(0.1)], 0.3, 0.35),
        (Annotated[str, msgspec.Meta(pattern="^a"), "a remark"], "ab", "ba"),
        (Annotated[str, annotated_types.Predicate(str.islower)], "ab", "AB"),
        (Annotated[bytes, Field(max_length=1)], b"a", b"ab"),
        (Annotated[list[int], Field(min_length=1)], [1], []),
        (dict[str, tuple[int, list[Positive]]], {"a": (0, [1])}, {"a": (0, [0])}),
    ],
)
def test_a_constraint_holds_for_every_caller(kind: Any, good: Any, bad: Any) -> None:
    made = taking(kind)
    cluster = Cluster(made, nodes=1)
    for name in ("put", "get"):
        method, call = shape_of(made).methods[name], getattr(cluster[made], name)
        assert call(good) == cluster.command(method.name, *as_text(method, good))
        assert call(good) == repr(good)
        with pytest.raises(CommandError, match=f"m.{name}: value must be"):
            call(bad)
        with pytest.raises(CommandError, match=f"m.{name}: value must be"):
            cluster.command(method.name, *as_text(method, bad))
        shown = inspect.signature(getattr(cluster.node[made], name))
        assert shown.parameters["value"].annotation == kind


def test_a_logged_argument_is_not_checked_again() -> None:
    """Otherwise a stricter release would undo acknowledged writes when it replays them."""
    assert Bench(taking(Positive)).command("m.put", "-5") == "-5"


def test_a_validator_in_an_annotation_runs_once() -> None:
    cluster = Cluster(taking(list[Annotated[int, pydantic.AfterValidator(lambda n: 2 * n)]]))
    assert cluster.command("m.put", "[1, 2]") == cluster.command("m.get", "[1, 2]") == "[2, 4]"


def test_constraints_hold_for_the_state_from_level_4_on() -> None:
    made = machine({"t": dict[Annotated[str, Field(max_length=1)], Positive], "n": PositiveInt})
    writes = {
        r"m.t\['a'\] as int: expected a value > 0": lambda m: m.t.update(a=0),
        "'ab' as a key of m.t: expected a length <= 1": lambda m: m.t.update(ab=1),
        r"m\['n'\] as int: expected a value > 0": lambda m: setattr(m, "n", 0),
    }
    for message, function in writes.items():
        Bench(made, level=3)(function)
        with pytest.raises(CommandError, match=message):
            Bench(made)(function)


@pydantic.dataclasses.dataclass
class Price:
    cents: int = Field(gt=0)
    id: UUID = Field(default_factory=lambda: UUID(int=1))

    @pydantic.field_validator("cents")
    @classmethod
    def from_euros(cls, value: int) -> int:
        return 100 * value


def test_a_pydantic_dataclass_is_validated_once() -> None:
    made = taking(Price)
    cluster = Cluster(made, nodes=1)
    for name in ("m.put", "m.put@1", "m.get"):
        assert cluster.command(name, '{"cents": 2}') == repr(Price(2))
        with pytest.raises(CommandError, match="cents: Input should be greater than 0"):
            cluster.command(name, '{"cents": -2}')
    assert cluster[made].put(Price(2)) == repr(Price(2))


class Color(str, Enum):
    RED = "red"


class Line(BaseModel):
    item: str = Field(alias="itemName")
    amount: int = Field(gt=0)

    @pydantic.field_validator("item")
    @classmethod
    def marked(cls, value: str) -> str:
        return f"<{value}>"


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    tricks: int = 0


class Box(BaseModel, Generic[T]):
    content: T


class Order(BaseModel):
    model_config = ConfigDict(extra="allow", use_enum_values=True)

    lines: list[Line] = []
    id: UUID = Field(default_factory=uuid4)
    at: pydantic.AwareDatetime = Field(default_factory=lambda: datetime.now(UTC))
    total: Decimal = Decimal(0)
    note: str = Field("", min_length=1)
    pet: Annotated[Cat | Dog, Field(discriminator="kind")] | None = None
    site: pydantic.HttpUrl | None = None
    secret: pydantic.SecretStr | None = None
    color: Color | None = None
    box: Box[bytes] | None = None
    parent: Order | None = None
    _count: int = 0

    def model_post_init(self, context: Any) -> None:
        self._count = len(self.lines)


class Shop(Machine):
    orders: dict[str, Order]
    by_total: Index[Order] = Index("orders", "total")

    @write
    def put(self, id: str, order: Order) -> Order:
        self.orders[id] = order
        return order

    @write
    def patch(self, id: str, changes: Order) -> None:
        for name, value in changes.model_dump(exclude_unset=True).items():
            setattr(self.orders[id], name, value)

    @write
    def take(self, id: str, amount: PositiveInt) -> None:
        self.orders[id].lines[0].amount -= amount

    @read
    def get(self, id: str) -> Order:
        return self.orders[id]

    @read
    def dearest(self) -> list[str]:
        return self.by_total.keys(reverse=True)


FULL = {
    "lines": [{"itemName": "pen", "amount": 2}], "total": "2.50", "pet": {"kind": "dog"},
    "site": "https://example.com/", "secret": "s", "color": "red", "box": {"content": "abc"},
    "parent": {}, "more": [1],
}  # fmt: skip


def test_a_model_comes_back_as_it_was() -> None:
    order, method = Order(**FULL), shape_of(Shop).methods["put"]
    with Cluster(Shop) as cluster:
        assert cluster[Shop].put("a", order) == order
        cluster.command(method.pinned, *as_text(method, "b", order))
        cluster.restart()
        assert cluster[Shop].get("a") == cluster[Shop].get("b") == order


def test_pydantic_reads_the_json_of_a_redis_client_once() -> None:
    with Cluster(Shop) as cluster:
        for name in ("shop.put", "shop.put@1"):
            answer = cluster.command(name, "a", msgspec.json.encode(FULL).decode())
            assert answer["lines"] == [{"item": "<pen>", "amount": 2}]
            with pytest.raises(CommandError, match=r"lines.0.amount: Input should be greater than"):
                cluster.command(name, "a", '{"lines": [{"itemName": "pen", "amount": 0}]}')
        order = cluster[Shop].get("a")
        assert order == Order(**FULL | {"id": order.id, "at": order.at, "parent": order.parent})


def test_a_model_that_skipped_validation_is_refused() -> None:
    line = Line.model_construct(item="pen", amount=0)
    with pytest.raises(CommandError, match="amount: Input should be greater than 0"):
        Cluster(Shop, nodes=1)[Shop].put("a", Order(lines=[line]))


def test_a_command_knows_which_fields_its_caller_has_set() -> None:
    cluster, order = Cluster(Shop, nodes=1), Order(**FULL)
    cluster[Shop].put("a", order)
    cluster[Shop].put("b", Order(total=3))
    cluster[Shop].patch("a", Order(total=4))
    cluster.command("shop.patch", "a", '{"note": "x"}')
    assert cluster[Shop].get("a") == order.model_copy(update={"total": 4, "note": "x"})
    assert cluster[Shop].dearest() == ["a", "b"]


def test_a_change_in_place_must_keep_the_limits_of_a_model() -> None:
    shop = Cluster(Shop, nodes=1)[Shop]
    shop.put("a", Order(**FULL))
    shop.take("a", 1)
    with pytest.raises(CommandError, match=r"expected a value > 0 in \.lines\[0\]\.amount"):
        shop.take("a", 1)


def test_pydantic_picks_one_of_several_models() -> None:
    cluster = Cluster(taking(Cat | Dog), nodes=1)
    for text in ('{"kind": "dog"}', '{"@type": "Dog"}'):
        assert cluster.command("m.put", text) == repr(Dog())


def to_dog(old: Cat) -> Dog:
    return Dog(tricks=len(old.kind))


def test_models_have_schemas_and_migrations() -> None:
    old = Bench(machine({"t": dict[str, Cat]})).migrate()
    old(lambda m: m.t.update(a=Cat()))
    with pytest.raises(CommandError, match=r"t\[\].kind is stored as 'cat'"):
        Bench(machine({"t": dict[str, Dog]}, version=2), before=old).migrate()
    body = {"step": converts("t")(to_dog)}
    earlier = [old.lineage.newest.shape.kind]
    run = Bench(
        machine({"t": dict[str, Dog]}, body, version=2, earlier=earlier), before=old
    ).migrate()
    for version, default in ((3, "EUR"), (4, "USD")):
        kind = pydantic.create_model("Grown", __base__=Dog, currency=(str, default))
        earlier = [run.lineage.newest.shape.kind]
        grown = machine({"t": dict[str, kind]}, version=version, earlier=earlier)
        run = Bench(grown, before=run).migrate()
        assert run(lambda m: dict(m.t["a"])) == {"kind": "dog", "tricks": 3, "currency": "EUR"}


def test_fastapi_shows_models_and_constraints() -> None:
    app, calls = FastAPI(), Cluster(Shop, nodes=1).node[Shop]
    app.put("/orders/{id}")(calls.put)
    app.post("/take")(calls.take)
    schema = app.openapi()
    assert "Order" in str(schema["paths"]["/orders/{id}"]["put"]["requestBody"])
    assert schema["paths"]["/take"]["post"]["parameters"][1]["schema"]["exclusiveMinimum"] == 0


def test_pydantic_is_not_imported_for_other_programs() -> None:
    code = (
        "import sys; from tests.unit.machines.seats import Second;"
        "from pyraft_fast import RaftNode;"
        "RaftNode('1', '127.0.0.1:5010', machines=[Second]); sys.exit('pydantic' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
