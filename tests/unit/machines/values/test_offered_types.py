"""Any annotation that Python offers is either refused at the start, or works in every way."""

import random
from collections.abc import Callable
from dataclasses import make_dataclass
from decimal import Decimal
from types import new_class
from typing import Any, Generic, NamedTuple, get_args

import msgspec
import pydantic
import pytest

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._values.annotations import known_types
from tests.support.samples import IS_LONG
from tests.unit.machines.bench import Base, Bench, machine
from tests.unit.machines.values import offered
from tests.unit.machines.values.offered import HOLDERS, LEAVES, SPELLINGS, T
from tests.unit.machines.values.ways import answered, form_of, sent

pytestmark = pytest.mark.filterwarnings("ignore:.*`ReadOnly` qualifier")  # from pydantic

# Each seed begins with another holder or leaf, so even the short run has them all.
SEEDS = range(1500 if IS_LONG else 2 * len(HOLDERS))


def test_python_offers_no_type_that_we_have_not_decided_on() -> None:
    decided = {*LEAVES, *HOLDERS, *SPELLINGS, *offered.REFUSED, *offered.ELSEWHERE}
    assert offered.offered().keys() - decided == {*offered.NO_TYPES}


def test_msgspec_knows_no_type_that_we_have_not_decided_on() -> None:
    described = {
        name
        for name, cls in vars(msgspec.inspect).items()
        if isinstance(cls, type) and issubclass(cls, msgspec.inspect.Type)
    }
    scalars = {cls.__name__ for cls in known_types.SCALARS}
    decided = {*scalars, *offered.MSGSPEC_WITH_CODECS, *offered.MSGSPEC_REFUSED}
    assert described - decided == {"Type", "Metadata"}


def test_a_type_that_msgspec_learns_is_not_taken_for_a_scalar(monkeypatch) -> None:
    scalars = known_types.SCALARS - {msgspec.inspect.MemoryViewType}
    monkeypatch.setattr(known_types, "SCALARS", scalars)
    with pytest.raises(ConfigError, match="a memoryview cannot be stored or sent"):
        form_of(list[memoryview])


@pytest.mark.parametrize("spelling", ["directly", "TypeAliasType", "default"])
def test_the_refused_types_stop_the_start(spelling: str) -> None:
    hints = [offered.offered()[name] for name in offered.REFUSED]
    hints += [Callable[[int], int], type[int], tuple[int, *tuple[str, ...]], sentinel("KEEP")]
    for hint in (*hints, msgspec.Raw, msgspec.msgpack.Ext):
        with pytest.raises(ConfigError):
            form_of(SPELLINGS[spelling](list[hint]))


class Nest(NamedTuple):
    """An annotation around a leaf, with the functions that wrap the leaf's value and find it."""

    hint: Any
    put: Callable[[Any], Any]
    get: Callable[[Any], Any]
    names: list[str]


def nest(seed: int, leaf: Any, is_hashable: bool, must_hash: bool = False) -> Nest:
    """Draw up to three holders around a leaf. Equal seeds and flags give equal choices."""
    rng = random.Random(seed)
    found = Nest(leaf, lambda value: value, lambda value: value, [])
    for depth in range(rng.randint(1, 3)):
        names = [
            name
            for name, holder in HOLDERS.items()
            if (is_hashable or not holder.hashes_part) and (holder.is_hashable or not must_hash)
        ]
        name = rng.choice(names) if depth else names[seed % len(names)]
        found = _around(found, name, rng.choice([*SPELLINGS]))
        is_hashable &= HOLDERS[name].is_hashable
    spelling = rng.choice([*SPELLINGS])
    return found._replace(hint=SPELLINGS[spelling](found.hint), names=[*found.names, spelling])


def _around(inner: Nest, name: str, spelling: str) -> Nest:
    holder = HOLDERS[name]
    hint = holder.of(SPELLINGS[spelling](inner.hint))
    if name == "generic model":
        try:
            offered.Event[get_args(hint)]
        except pydantic.PydanticSchemaGenerationError, TypeError:  # pydantic cannot build it
            return _around(inner, "Generic", spelling)
    return Nest(
        hint,
        lambda value: holder.put(hint, inner.put(value)),
        lambda value: inner.get(holder.get(value)),
        [*inner.names, spelling, name],
    )


def machine_of(seed: int, hint: Any) -> Any:
    """A machine with the type in a table and as a field, spelled out or as a generic's argument."""
    if seed % 3:
        return machine({"t": dict[str, hint], "one": hint})
    fields = {"__annotations__": {"t": dict[str, T], "one": T}}
    generic = new_class("G", (Base, Generic[T]), exec_body=lambda body: body.update(fields))
    return new_class("M", (generic[hint],), {"name": "m"})


def bench_of(seed: int, hint: Any) -> Bench:
    """Run that machine. If its field would be a table with unfit keys, it is made optional."""
    try:
        return Bench(machine_of(seed, hint))
    except ConfigError as error:
        assert "can be a value, but not a key" in str(error)
        return Bench(machine_of(seed, hint | None))


def cell_class(name: str = "count", **options: bool) -> Any:
    return make_dataclass("Cell", [(name, int, 0)], **options)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_value_comes_back_equal(seed: int) -> None:
    name = [*LEAVES][seed % len(LEAVES)]
    leaf, item = LEAVES[name]
    drawn = nest(seed, leaf, is_hashable=not isinstance(item, bytearray | list | dict))
    value = drawn.put(item)
    run = bench_of(seed, drawn.hint)
    run(lambda m: (m.t.update(a=drawn.put(item)), setattr(m, "one", drawn.put(item))))

    def check(back: Any) -> None:
        assert back == value, (name, drawn.names)
        inner = drawn.get(back)
        assert type(inner) is type(item), (name, drawn.names)
        assert getattr(inner, "tzinfo", None) is getattr(item, "tzinfo", None)

    run(lambda m: check(m.t["a"]))
    run(lambda m: m.one == value or pytest.fail(f"{name} in {drawn.names}"))
    check(sent(drawn.hint, value))
    check(answered(drawn.hint, value))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_change_in_place_is_stored(seed: int) -> None:
    cell = cell_class()
    drawn = nest(seed, cell, is_hashable=False)
    run = bench_of(seed, drawn.hint)
    run(lambda m: (m.t.update(a=drawn.put(cell())), setattr(m, "one", drawn.put(cell()))))

    def count(value: Any) -> None:
        drawn.get(value).count += 1

    run(lambda m: (count(m.t["a"]), count(m.one)))
    run(lambda m: [count(value) for value in m.t.values()])
    assert run(lambda m: (drawn.get(m.t["a"]), drawn.get(m.one))) == (cell(2), cell(1)), drawn.names


@pytest.mark.parametrize("seed", SEEDS)
def test_equal_keys_meet(seed: int) -> None:
    one, other = frozendict(a=Decimal("1.5"), b=Decimal(2)), frozendict(b=2, a=Decimal("1.50"))
    leaf, first, second = [
        (Decimal, Decimal("1.5"), Decimal("1.50")),
        (frozendict[str, Decimal], one, other | {"b": Decimal("2.0")}),
        (frozenset[str], frozenset("abc"), frozenset("cba")),
    ][seed % 3]
    drawn = nest(seed // 3, leaf, is_hashable=True, must_hash=True)
    try:
        run = Bench(machine({"t": dict[drawn.hint, int]}))
    except ConfigError as error:
        assert "can be a value, but not a key" in str(error), drawn.names
        return
    run(lambda m: m.t.update({drawn.put(first): 1}))
    run(lambda m: m.t.update({drawn.put(second): m.t[drawn.put(second)] + 1}))
    assert run(lambda m: m.t.copy()) == {drawn.put(first): 2}, drawn.names


@pytest.mark.parametrize("seed", SEEDS)
def test_the_plan_sees_an_edit_inside(seed: int) -> None:
    old, new = cell_class(frozen=True), cell_class("amount", frozen=True)
    before, after = (nest(seed, cell, is_hashable=True) for cell in (old, new))
    run = Bench(machine({"t": dict[str, before.hint]})).migrate()
    run(lambda m: m.t.update(a=before.put(old(5))))
    for drawn in (before, after):
        restarted = Bench(machine({"t": dict[str, drawn.hint]}), before=run)
        restarted.lineage.examine()
        assert bool(restarted.lineage.conflict) == (drawn is after), before.names
