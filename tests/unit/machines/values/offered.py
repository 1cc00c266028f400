"""Every type that Python and msgspec offer for annotations, and what a machine does with it.

Each public name is in exactly one group. A new Python or msgspec fails `test_offered_types` until
its new names are added here, which in turn has them tested.
"""

import builtins
import collections
import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from collections.abc import Callable
from dataclasses import make_dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from re import compile as pattern
from types import new_class
from typing import Annotated, Any, NamedTuple, TypedDict, TypeVar, TypeVarTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import msgspec
import pydantic

T = TypeVar("T")
Ts = TypeVarTuple("Ts")
Colour = Enum("Colour", "RED GREEN")


def offered() -> dict[str, Any]:
    """The public names of `typing` and `collections`, and the built-in classes."""
    found = {name: getattr(typing, name) for name in typing.__all__}
    found |= {name: getattr(collections, name) for name in collections.__all__}
    found |= {name: getattr(abc, name) for name in abc.__all__}
    classes = {name: one for name, one in vars(builtins).items() if isinstance(one, type)}
    return found | {
        name: cls
        for name, cls in classes.items()
        if not issubclass(cls, BaseException) and not name.startswith("_")
    }


# The types without parts, each with a value.
LEAVES: dict[str, tuple[Any, Any]] = {
    "bool": (bool, True),
    "int": (int, -7),
    "float": (float, 0.1),
    "complex": (complex, 1 + 2j),
    "str": (str, "[1]"),
    "Text": (typing.Text, "null"),  # noqa: UP019
    "LiteralString": (typing.LiteralString, "a"),
    "AnyStr": (typing.AnyStr, b"a"),
    "bytes": (bytes, b"\xff"),
    "bytearray": (bytearray, bytearray(b"\xff")),
    "memoryview": (memoryview, memoryview(b"\xff")),
    "Literal": (typing.Literal["a", 1], 1),
    "Pattern": (typing.Pattern, pattern("a+")),
    "Hashable": (abc.Hashable, "a"),
    "Any": (Any, {"a": [1.5, None]}),
    "object": (object, [True]),
    "Decimal": (Decimal, Decimal("1.50")),
    "UUID": (UUID, UUID(int=7)),
    "datetime": (datetime, datetime(2027, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))),
    "date": (date, date(2027, 1, 1)),
    "time": (time, time(12, 30)),
    "timedelta": (timedelta, timedelta(1, 1)),
    "Enum": (Colour, Colour.GREEN),
}


class Holder(NamedTuple):
    """A type with one part. `put` makes a value around that part, and `get` finds it again."""

    of: Callable[[Any], Any]
    put: Callable[[Any, Any], Any]  # gets the result of `of` too
    get: Callable[[Any], Any]
    is_hashable: bool = False  # if its part is
    hashes_part: bool = False


def _collection(generic: Any, cls: Any) -> Holder:
    return Holder(
        lambda part: generic[part],
        lambda _, item: cls([item]),
        lambda value: next(iter(value)),
        is_hashable=cls is frozenset,
        hashes_part=cls in (set, frozenset),
    )


def _mapping(generic: Any, cls: Any) -> Holder:
    return Holder(
        lambda part: generic[str, part],
        lambda _, item: cls(a=item),
        lambda value: value["a"],
        is_hashable=cls is frozendict,
    )


def _keys(of: Callable[[Any], Any], cls: Any) -> Holder:
    first = lambda value: next(iter(value))  # noqa: E731
    return Holder(of, lambda _, key: cls({key: 1}), first, cls is frozendict, hashes_part=True)


def _same(of: Callable[[Any], Any]) -> Holder:
    return Holder(of, lambda _, item: item, lambda value: value, is_hashable=True)


def _record(of: Callable[[Any], Any], is_hashable: bool = False) -> Holder:
    def put(hint: Any, item: Any) -> Any:
        cls = typing.get_origin(hint) or hint
        return getattr(cls, "model_construct", cls)(part=item)

    return Holder(of, put, lambda value: value.part, is_hashable)


def _typed_dict(of: Callable[[Any], Any]) -> Holder:
    return Holder(of, lambda _, item: {"part": item}, lambda value: value["part"])


def _tuple(of: Callable[[Any], Any]) -> Holder:
    return Holder(of, lambda _, item: (item, 1), lambda value: value[0], is_hashable=True)


type Spread[*Parts] = tuple[*Parts]


class Page[P](TypedDict):
    part: P


class Event[P](pydantic.BaseModel):
    part: P


Box = make_dataclass("Box", [("part", T)], bases=(typing.Generic[T],), frozen=True)
Envelope = make_dataclass("Envelope", [("part", Event[T])], bases=(typing.Generic[T],))
Row = make_dataclass("Row", [("part", tuple[*Ts])], bases=(typing.Generic[*Ts],), frozen=True)


def _enveloped(hint: Any, item: Any) -> Any:
    return Envelope(Event[typing.get_args(hint)].model_construct(part=item))


HOLDERS: dict[str, Holder] = {
    "list": _collection(list, list),
    "List": _collection(typing.List, list),  # noqa: UP006
    "set": _collection(set, set),
    "Set": _collection(abc.Set, set),
    "AbstractSet": _collection(typing.AbstractSet, set),
    "MutableSet": _collection(abc.MutableSet, set),
    "frozenset": _collection(frozenset, frozenset),
    "FrozenSet": _collection(typing.FrozenSet, frozenset),  # noqa: UP006
    "deque": _collection(deque, deque),
    "Deque": _collection(typing.Deque, deque),  # noqa: UP006
    "Sequence": _collection(abc.Sequence, list),
    "MutableSequence": _collection(abc.MutableSequence, list),
    "Collection": _collection(abc.Collection, list),
    "Iterable": _collection(abc.Iterable, list),
    "dict": _mapping(dict, dict),
    "Dict": _mapping(typing.Dict, dict),  # noqa: UP006
    "Mapping": _mapping(abc.Mapping, dict),
    "MutableMapping": _mapping(abc.MutableMapping, dict),
    "OrderedDict": _mapping(OrderedDict, OrderedDict),
    "frozendict": _mapping(frozendict, frozendict),
    "Counter": _keys(lambda part: Counter[part], Counter),
    "defaultdict": _keys(lambda part: defaultdict[part, int], lambda one: defaultdict(int, one)),
    "DefaultDict": _keys(lambda part: typing.DefaultDict[part, int], dict),  # noqa: UP006
    "keys of a frozendict": _keys(lambda part: frozendict[part, int], frozendict),
    "tuple": _tuple(lambda part: tuple[part, int]),
    "Tuple": _tuple(lambda part: typing.Tuple[part, int]),  # noqa: UP006
    "Unpack": _tuple(lambda part: Spread[part, int]),
    "Optional": _same(lambda part: typing.Optional[part]),
    "Union": _same(lambda part: typing.Union[part, int]),  # noqa: UP007
    "Annotated": _same(lambda part: Annotated[part, "a note"]),
    "dataclass": _record(lambda part: make_dataclass("Data", [("part", part)], frozen=True), True),
    "NamedTuple": _record(lambda part: NamedTuple("Pair", [("part", part)]), True),
    "Struct": _record(lambda part: msgspec.defstruct("Struct", [("part", part)])),
    "attrs": _record(lambda part: attrs.define(type("A", (), {"__annotations__": {"part": part}}))),
    "Final": _record(lambda part: make_dataclass("Fixed", [("part", typing.Final[part])])),
    "Generic": _record(lambda part: Box[part], True),
    "generic model": Holder(lambda part: Envelope[part], _enveloped, lambda one: one.part.part),
    "TypeVarTuple": Holder(
        lambda part: Row[int, part], lambda _, item: Row((1, item)), lambda one: one.part[1], True
    ),
    "TypedDict": _typed_dict(lambda part: TypedDict("Keys", {"part": part})),
    "Required": _typed_dict(lambda part: TypedDict("Keys", {"part": typing.Required[part]})),
    "NotRequired": _typed_dict(lambda part: TypedDict("Keys", {"part": typing.NotRequired[part]})),
    "ReadOnly": _typed_dict(lambda part: TypedDict("Keys", {"part": typing.ReadOnly[part]})),
    "extra items": _typed_dict(lambda part: TypedDict("Keys", {}, extra_items=part)),
    "generic base": _typed_dict(lambda part: new_class("Keys", (Page[part],))),
}  # fmt: skip

# The ways to name a type, which must make no difference.
SPELLINGS: dict[str, Callable[[Any], Any]] = {
    "directly": lambda hint: hint,
    "TypeAliasType": lambda hint: typing.TypeAliasType("Alias", hint),
    "generic alias": lambda hint: typing.TypeAliasType("Alias", T, type_params=(T,))[hint],
    "NewType": lambda hint: typing.NewType("New", hint),
    "TypeVar": lambda hint: TypeVar("Bounded", bound=hint),
    "default": lambda hint: TypeVar("Defaulted", default=hint),
}

# A machine with one of these does not start.
REFUSED = """
    Callable Type type Container Sized Reversible Iterator Buffer ChainMap UserDict UserList
    UserString MappingView KeysView ItemsView ValuesView Awaitable Coroutine AsyncIterable
    AsyncIterator AsyncGenerator ContextManager AsyncContextManager IO TextIO BinaryIO Match
    SupportsAbs SupportsBytes SupportsComplex SupportsFloat SupportsIndex SupportsInt SupportsRound
    Never NoReturn TypeForm TypeGuard TypeIs TypeAlias Protocol Concatenate ParamSpec ParamSpecArgs
    ParamSpecKwargs ForwardRef NoDefault NoExtraItems sentinel range slice enumerate filter map zip
    reversed super property classmethod staticmethod
""".split()  # noqa: SIM905
# Other files test these: a constant, a record inside itself, and a value that can be read once.
ELSEWHERE = "ClassVar", "Self", "Generator"
NO_TYPES = """
    TYPE_CHECKING assert_never assert_type cast clear_overloads dataclass_transform disjoint_base
    evaluate_forward_ref final get_args get_origin get_overloads get_protocol_members get_type_hints
    is_protocol is_typeddict namedtuple no_type_check overload override reveal_type
    runtime_checkable
""".split()  # noqa: SIM905

# The descriptions in `msgspec.inspect` that are not among `known_types.SCALARS`.
MSGSPEC_WITH_CODECS = """
    AnyType CollectionType DataclassType DictType FrozenDictType FrozenSetType ListType
    NamedTupleType SetType StructType TupleType TypedDictType UnionType VarTupleType
""".split()  # noqa: SIM905
MSGSPEC_REFUSED = "CustomType", "ExtType", "RawType"
