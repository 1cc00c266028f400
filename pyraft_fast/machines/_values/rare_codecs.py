"""The codecs of containers and unions that msgspec does not know.

These are deques, counters, defaultdicts, sets of untyped elements, aliases that contain themselves,
and unions such as `UUID | str`. Some need more than their items to come back as they were. A
deque's `maxlen` and the name of a union's alternative are stored with the data. A defaultdict's
factory is derived from its type.
"""

from __future__ import annotations

import contextlib
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any, Final

import msgspec
from msgspec import ValidationError
from msgspec import inspect as kinds

from pyraft_fast.machines._values import models, notices, records
from pyraft_fast.machines._values.codecs import (
    TAG,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.differences import Comparison
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE, LEGACY_TRIAL, TRIAL, Purpose

MAXLEN: Final = "@maxlen"  # in the first element of a deque that has one
# A union inside a union is tagged with the name of its Python type, which 3.14 has changed from
# "UnionType" to "Union". Release 0.8 may have stored either, so we read both.
UNION: Final = "Union"
FORMER_UNION: Final = "UnionType"


class Deque(ItemsCodec):
    """A deque. A bounded one is stored as `[{"@maxlen": 3}, ...]`; Redis clients get the items."""

    def __init__(self, item: Codec) -> None:
        super().__init__(deque, item)
        self.is_foreign = True

    def elements(self, data: Any) -> Any:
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
        is_input = purpose.is_strict or (purpose.is_call and not purpose.is_converted)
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
        self.is_foreign = True

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return Counter(MapCodec.lift(self, data, purpose))


class DefaultMap(MapCodec):
    """A defaultdict. Its factory is not stored, so it must be the one that its type implies."""

    def __init__(self, key: Codec, item: Codec) -> None:
        super().__init__(key, item)
        self.factory = factory_of(self.item)
        self.is_foreign = True

    def lower(self, value: Any, purpose: Purpose) -> Any:
        factory = getattr(value, "default_factory", None) or self.factory
        # Another factory will do if it gives an equal value, as `lambda: 0` does for `int`.
        if purpose.is_stored and factory is not self.factory and factory() != self.factory():
            raise TypeError(
                f"this defaultdict would come back with {self.factory()!r} for missing keys: use "
                "a dict and `setdefault`"
            )
        return MapCodec.lower(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return defaultdict(self.factory, MapCodec.lift(self, data, purpose))


def factory_of(codec: Codec) -> Callable[[], Any]:
    """The factory of a type's empty value, such as 0 or []. Raises TypeError if there is none."""
    if isinstance(codec, ItemsCodec):
        return codec.cls  # type: ignore[no-any-return]
    if isinstance(codec, DefaultMap):
        return partial(defaultdict, codec.factory)
    if isinstance(codec, MapCodec):
        return Counter if isinstance(codec, Counts) else dict

    # The codec of a record or a foreign type has its class in `cls`, and a scalar's in `hint`.
    cls: Any = getattr(codec, "cls", None) or getattr(codec, "hint", None)
    if cls in records.CONSTANT_FACTORIES or (
        models.is_record(cls) and not any(slot.is_required for slot in records.list_fields(cls))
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
        self.is_foreign = True

    def lower(self, value: Any, purpose: Purpose) -> Any:
        return self.target.lower(value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self.target.lift(data, purpose)


def respelled(tag: str) -> str:
    """Swap the tags "Union" and "UnionType".

    Alternatives with the same name are told apart by trailing "+" signs, which are kept.
    """
    name = tag.rstrip("+")
    return {UNION: FORMER_UNION, FORMER_UNION: UNION}.get(name, name) + tag[len(name) :]


class Tagged(Choice):
    """A union whose alternatives look alike once they are stored, such as `UUID | str`.

    A value becomes a pair of its alternative's name and its data, like ("UUID", "0b1c..."). A
    value's class cannot tell `list[UUID]` from `list[str]`, so we try a round trip through each
    alternative, and take the one that loses least.

    Redis clients send and get only the data. With `is_optional`, None has no tag, and its codec is
    the last of `members`.

    `sent_as` maps each stored tag to the one for arguments and answers. They differ for an inner
    union: all nodes store "Union", but before Python 3.14 we send "UnionType", as a peer with
    release 0.8 expects there. Stored tags need not suit that release, because `_legacy` supplies
    other codecs for the state while such a node may be in the cluster.
    """

    def __init__(
        self, alternatives: dict[str, Codec], is_optional: bool, sent_as: dict[str, str]
    ) -> None:
        # `Choice` would refuse our pairs, which all look alike. So we set `members` ourselves.
        super().__init__([], {})
        self.alternatives = alternatives
        self.is_foreign = True
        self._pairs = {name: TupleCodec([Scalar(str), of]) for name, of in alternatives.items()}
        self.members = [*self._pairs.values()]
        if is_optional:
            self.members.append(Scalar(type(None)))
        # The schema takes the names of the alternatives from `tags`, in the shape that `Choice`
        # gives them. The key TAG is not written to our pairs.
        self.tags = {pair: {TAG: name} for name, pair in self._pairs.items()}
        self._sent_as = sent_as
        # The codec of each tag that we accept, which includes both "Union" and "UnionType".
        self._readable = {respelled(name): pair for name, pair in self._pairs.items()} | self._pairs

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and not self.tags_none():
            return self.members[-1].lower(None, purpose)

        # A migration may pass on a timer's stored argument, which is a pair already.
        if purpose.is_converted and type(value) is list:
            match value:
                case [str(name), _] if name in self._readable:
                    return self._readable[name].lower(value, purpose)

        # A trial checks types as strictly as storing does, but logs no losses.
        name = self._best_name(value, LEGACY_TRIAL if purpose.is_legacy else TRIAL)
        data = self.alternatives[name].lower(value, purpose)
        if purpose.is_shown:
            return data
        tag = name if purpose.is_stored else self._sent_as.get(name, name)
        return tag, data

    def tags_none(self) -> bool:
        """Whether None gets the tag of an alternative that allows it, such as `object`."""
        is_optional = len(self.members) > len(self._pairs)
        return not is_optional and any(map(_takes_none, self.alternatives.values()))

    def flaws(self, value: Any, back: Any) -> tuple[int, ...]:
        """Score how badly `back` reproduces `value`. Lower is better, and all zeros is exact.

        The parts of the score, from the worst down, say whether the value's own class has changed,
        whether a record or enum inside it has, whether the two are unequal, in how many places, and
        whether a record has become one with another name.
        """
        has_other_class = type(back) is not type(value)
        is_unequal = back != value
        # An equal value needs no closer look, unless one class could pass for another.
        if not (is_unequal or self.confusable_classes):
            return has_other_class, False, False, 0, False

        # `==` cannot choose between `list[Payment]` and `list[Refund]`. Named tuples of both
        # classes are equal, and a refund with a NaN does not even equal its own copy.
        comparison = Comparison(value, back)
        loses_class = is_renamed = False
        # `conversions` has a pair for each class in `value` that has become another in `back`. A
        # migration may pass a `v1.Refund`, which no alternative has. It should then become the
        # class of the same name, and not a `Payment`.
        for given, made in comparison.conversions:
            loses_class |= given in self.confusable_classes
            if made in self.confusable_classes and models.is_record(given):
                is_renamed |= not notices.are_namesakes(given, made)
        changed = len(comparison.differences) if is_unequal else 0
        return has_other_class, loses_class, is_unequal, changed, is_renamed

    @cached_property
    def confusable_classes(self) -> set[type]:
        """The records and enums in the alternatives, if there are several to mix up.

        They are found on first use, since a record that contains this union gets its fields later.
        """
        classes: set[type] = set()
        for part in self.walk(set()):
            if isinstance(part, RecordCodec) and not issubclass(part.cls, dict):
                classes.add(part.cls)
            elif isinstance(part, Scalar):
                classes.update(info.cls for info in part.infos if isinstance(info, kinds.EnumType))
        return classes if len(classes) > 1 else set()

    def _best_name(self, value: Any, strictly: Purpose) -> str:
        """Return the alternative with the best round trip. Raises TypeError if none fits."""
        flaws: dict[str, tuple[int, ...]] = {}
        # `str` comes last for other values, because it takes most of them as text.
        last = "" if isinstance(value, str) else "str"
        for name in sorted(self.alternatives, key=lambda name: name == last):
            codec = self.alternatives[name]
            with contextlib.suppress(TypeError, ValueError, ValidationError):
                back = codec.lift(decode(encode(codec.lower(value, strictly))), strictly)
                flaws[name] = self.flaws(value, back)
                if not any(flaws[name]):
                    break

        if not flaws:
            raise TypeError(f"expected {' | '.join(self._pairs)}, got {type(value).__name__}")
        return min(flaws, key=flaws.__getitem__)

    def may_lack_tag(self, data: Any, purpose: Purpose) -> bool:
        """Whether data that match no tag may be tried as the bare data of an alternative.

        A stored pair may not. If a newer release has added `date` to the union, its ("date",
        "2027-05-01") must not pass for a `list[str]`.

        Answers are exempt, even those that are encoded like the state, and so have `is_stored` too.
        A strict pass verifies data that `lower` has just made, so it always demands a tag.
        """
        is_tagged = purpose.is_stored and not purpose.is_answer and _is_pair(data)
        return not (purpose.is_strict or is_tagged)

    def member(self, data: Any) -> Codec:
        """Return the codec for the tag in the data, or the last member if no tag matches."""
        return self._readable.get(data[0] if _is_pair(data) else "", self.members[-1])

    def lift(self, data: Any, purpose: Purpose) -> Any:
        # The last member is the codec of None if the union is optional. Otherwise it is that of a
        # pair, which refuses a bare None.
        if data is None:
            return self.members[-1].lift(data, purpose)

        # Redis clients send no tags, so their ["str", "a"] is an ordinary list.
        if not purpose.is_text:
            with contextlib.suppress(ValidationError):
                pair = self.member(data).lift(data, purpose)
                # For an unknown tag, `member` gives the last codec, which may fit by chance.
                if pair[0] in self._readable:
                    return pair[1]

        # The data have no tag, as from a Redis client. Try them as each alternative.
        readings = []
        if self.may_lack_tag(data, purpose):
            for codec in self.alternatives.values():
                with contextlib.suppress(ValidationError):
                    readings.append(codec.lift(data, purpose))
        if not readings:
            raise ValidationError(f"Expected `{' | '.join(self._pairs)}`")

        # A Python sender has no tag if its release declares only one of the alternatives. Its
        # string stays a string in `UUID | str`, so we prefer the readings of the data's own class.
        alike = [reading for reading in readings if type(reading) is type(data)]
        if alike and not purpose.is_text:
            # A list of texts is no value of `list[UUID] | list[date]`, and must be converted.
            # Stored data and old logs are exempt, since every release must read them alike.
            is_final = purpose.is_stored or purpose.is_legacy or data in alike
            return data if is_final else _least_lossy(alike, data)

        # Release 0.6 takes the first reading, even if that loses something.
        return readings[0] if purpose.is_legacy else _least_lossy(readings, data)


def _is_pair(data: Any) -> bool:
    return isinstance(data, list | tuple) and len(data) == 2 and type(data[0]) is str


def _takes_none(codec: Codec) -> bool:
    """Whether an alternative allows None, by itself or through a direct member."""
    parts = [codec]
    if isinstance(codec, Scalar | Choice):
        parts += codec.children()
    scalars = [part for part in parts if isinstance(part, Scalar)]
    return any(scalar.allows(kinds.NoneType, kinds.AnyType) for scalar in scalars)


def _least_lossy(readings: list[Any], data: Any) -> Any:
    """Choose among the values that the alternatives have made of untagged data.

    The first one wins, unless it has lost something. Comparing it with the data cannot show that,
    since a UUID differs from its text without any loss. So we check the two known cases.
    """
    first = readings[0]
    if type(first) is dict:  # a TypedDict leaves out the keys that it does not declare
        return max((reading for reading in readings if type(reading) is dict), key=len)
    # pydantic reads "ab" as the `Iterable[str]` ["a", "b"].
    is_spelled_out = type(data) is str and type(first) is list and first == list(data)
    if is_spelled_out and str in map(type, readings):
        return data
    return first
