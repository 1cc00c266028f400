"""The codecs of the less common containers, and of aliases that contain themselves.

Most build on the codecs of lists (`ItemsCodec`) and dicts (`MapCodec`). Two need more than their
items to come back as they were: a deque's `maxlen` is stored with the data, and a defaultdict's
factory is derived from its type.

A codec sets `is_unknown_to_msgspec` if msgspec alone could not restore its values. With that flag,
the inherited `fits` answers False, so that no shortcut takes a plain dict for a Counter, for
example.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.codecs import Codec, ItemsCodec, MapCodec, RecordCodec, Scalar
from pyraft_fast.machines._values.data.plain import decode, encode, rank
from pyraft_fast.machines._values.purpose import ENCODE, Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import record_fields

MAXLEN: Final = "@maxlen"  # in the first element of a deque that has one


class Deque(ItemsCodec):
    """A deque. A bounded one is stored as `[{"@maxlen": 3}, ...]`; Redis clients get the items."""

    def __init__(self, item: Codec) -> None:
        super().__init__(deque, item)
        self.is_unknown_to_msgspec = True

    def elements(self, data: Any) -> Any:
        """Return the data without the entry for `maxlen`, or the same object if there is none."""
        is_bounded = isinstance(data, list) and data and type(data[0]) is dict and MAXLEN in data[0]
        return data[1:] if is_bounded else data

    def lower(self, value: Any, purpose: Purpose) -> Any:
        items = ItemsCodec.lower(self, value, purpose)
        maxlen = getattr(value, "maxlen", None)
        # `maxlen` is left out of answers, except for a Python caller, who must get the same deque
        # back. Among the purposes for answers, only those for Python callers have `has_zones`.
        is_bare = maxlen is None or (purpose.is_answer and not purpose.has_zones)
        return items if is_bare else [{MAXLEN: maxlen}, *items]

    def lift(self, data: Any, purpose: Purpose) -> Any:
        items = self.elements(data)
        made = ItemsCodec.lift(self, items, purpose)
        return made if items is data else deque(made, msgspec.convert(data[0][MAXLEN], int))


class CheckedDeque(Deque):
    """A deque that refuses a first element that would be mistaken for the `maxlen`.

    Below level 9, a node must store all that release 0.8 does, which has no such check. So
    `_legacy.machines.former_codecs` uses the base class.
    """

    def lower(self, value: Any, purpose: Purpose) -> Any:
        items = super().lower(value, purpose)
        # We check values that are being stored or sent. A converted timer's argument may be data
        # already, in which case its first element really is the `maxlen`.
        is_input = purpose.is_strict or (purpose.is_call and not purpose.call.is_converted)
        if is_input and getattr(value, "maxlen", None) is None:
            match items:
                case [dict(first), *_] if MAXLEN in first:
                    raise TypeError(f"a deque's first dict cannot have {MAXLEN!r}: declare a list")
        return items


class UntypedSet(ItemsCodec):
    """A set with `Any` in its type.

    A tuple in `Any` usually comes back as a list, which a set cannot hold. So we read arrays as
    tuples here, and refuse elements that would still have no hash.
    """

    def lower(self, value: Any, purpose: Purpose) -> Any:
        items = ItemsCodec.lower(self, value, purpose)
        if purpose.is_strict:
            try:
                self.lift(decode(encode(items)), ENCODE)
            except TypeError:
                raise TypeError(
                    "an element would come back with a dict or a list, which a set cannot hold: "
                    "declare all its types, as in set[Point]"
                ) from None
        return items

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return ItemsCodec.lift(self, _with_tuples(data), purpose)


class CheckedSet(ItemsCodec):
    """A set whose elements may come back without a hash, as a `Sequence` does as a list."""

    def lower(self, value: Any, purpose: Purpose) -> Any:
        items = ItemsCodec.lower(self, value, purpose)
        if purpose.is_exact and purpose.is_stored:
            try:
                self.lift(decode(encode(items)), ENCODE)
            except TypeError:
                losses.refuse("an element would come back without a hash: declare a tuple for it")
        return items


def _with_tuples(data: Any) -> Any:
    """Turn nested lists into tuples.

    Dicts stay as they are, since a record may have a real list in a field that it does not hash.
    """
    if isinstance(data, list | tuple):
        return tuple(map(_with_tuples, data))
    return data


class Counts(MapCodec):
    """A Counter."""

    def __init__(self, key: Codec) -> None:
        super().__init__(key, Scalar(int))
        self.is_unknown_to_msgspec = True

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return Counter(MapCodec.lift(self, data, purpose))


class DefaultMap(MapCodec):
    """A defaultdict. Its factory is not stored, so it must be the one that its type implies."""

    def __init__(self, key: Codec, item: Codec) -> None:
        super().__init__(key, item)
        self.factory = factory_of(self.item)
        self.is_unknown_to_msgspec = True

    def lower(self, value: Any, purpose: Purpose) -> Any:
        factory = getattr(value, "default_factory", None) or self.factory
        # Another factory will do if it gives an equal value, as `lambda: 0` does for `int`.
        is_checked = purpose.is_stored or (purpose.is_answer and purpose.is_exact)
        if is_checked and factory is not self.factory and factory() != self.factory():
            raise TypeError(
                f"this defaultdict would come back with {self.factory()!r} for missing keys: use "
                "a dict and `setdefault`"
            )
        return MapCodec.lower(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return defaultdict(self.factory, MapCodec.lift(self, data, purpose))


class FrozenMap(MapCodec):
    """A frozendict. It has the data of a dict, and may be part of a key."""

    def __init__(self, key: Codec, item: Codec) -> None:
        super().__init__(key, item)
        self.is_mutable = False

    def fits(self, value: Any) -> bool:
        return False

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = MapCodec.lower(self, value, purpose)
        if purpose.is_key and type(data) is dict:  # the order of its items does not count for `==`
            return tuple(sorted(data.items(), key=rank))
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return frozendict(MapCodec.lift(self, data, purpose))


class OpenDict(RecordCodec):
    """A TypedDict with `extra_items`, whose further keys are stored beside the declared ones."""

    def __init__(self, cls: Any, rebuild: Any) -> None:
        super().__init__(cls, rebuild)
        self.takes_any_field = True
        self._extras = self.extras = Codec()  # until that type is built

    def set_extras(self, codec: Codec) -> None:
        """Set the codec of the further items. `extras` is the same without its constraints."""
        self._extras, self.extras = codec, codec.bare

    def children(self) -> Iterable[Codec]:
        return [*super().children(), self.extras]

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if not isinstance(value, Mapping):
            return RecordCodec.lower(self, value, purpose)
        declared = {field.name for field, _ in self.fields}
        extras = {name: value[name] for name in value if name not in declared}
        if any(type(name) is not str for name in extras):
            raise TypeError(f"the keys of a {self.cls.__name__} must be strings")
        self.check_extras(extras)
        data = RecordCodec.lower(self, {name: value[name] for name in declared & {*value}}, purpose)
        return data | {name: self._extras.lower(item, purpose) for name, item in extras.items()}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        record = RecordCodec.lift(self, data, purpose)
        for name, item in self.undeclared_in(data).items():
            if name not in record:  # a Redis client sends a renamed key under its own name
                record[name] = self._extras.lift(item, purpose)
        return record


def factory_of(codec: Codec) -> Callable[[], Any]:
    """The factory of a type's empty value, such as 0 or []. Raises TypeError if there is none."""
    if isinstance(codec, ItemsCodec):
        return codec.cls  # type: ignore[no-any-return]
    if isinstance(codec, DefaultMap):
        return partial(defaultdict, codec.factory)
    if isinstance(codec, MapCodec):
        return {Counts: Counter, FrozenMap: frozendict}.get(type(codec), dict)

    # The codec of a record or an opaque type has its class in `cls`, and a scalar's in `hint`.
    cls: Any = getattr(codec, "cls", None) or getattr(codec, "hint", None)
    if cls in record_fields.CONSTANT_FACTORIES or (
        models.is_record(cls)
        and not any(field.is_required for field in record_fields.list_fields(cls))
    ):
        return cls  # type: ignore[no-any-return]
    raise TypeError("the values of this defaultdict have no empty value: use a dict")


class Backlink(Codec):
    """Stands for an alias inside itself, such as the inner one in `Json = int | list["Json"]`.

    It passes values on to `target`, the codec that is `distance` annotations further out. That is
    not among its `children`, so a walk through the graph ends here.
    """

    def __init__(self, distance: int) -> None:
        super().__init__()
        self.distance = distance
        self.target = Codec()  # until that type is built
        self.is_unknown_to_msgspec = True

    def lower(self, value: Any, purpose: Purpose) -> Any:
        return self.target.lower(value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self.target.lift(data, purpose)
