"""The codec of unions whose alternatives look alike once they are stored, such as `UUID | str`.

A value becomes a pair of a tag and its data, like ("UUID", "0b1c..."). A value's class cannot tell
`list[UUID]` from `list[str]`. So `lower` tries a round trip through each alternative, and takes the
one that loses least.

Not all data have a tag. Redis clients send and get none, and neither does a release that declares
only one of the alternatives. `lift` tries such data as each alternative.
"""

import contextlib
from functools import cached_property
from typing import Any, Final, NamedTuple

from msgspec import ValidationError
from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import TAG, Choice, Codec, RecordCodec, Scalar, TupleCodec
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.losses.differences import Comparison
from pyraft_fast.machines._values.purpose import LEGACY_STORE, STORE, Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import class_behaviour

# A union inside a union is tagged with the name of its Python type, which 3.14 has changed from
# "UnionType" to "Union". Stored data may have either, so we read both.
UNION: Final = "Union"
UNION_BEFORE_3_14: Final = "UnionType"


class Flaws(NamedTuple):
    """The losses of a round trip, from the worst down, so that the smaller tuple is the better."""

    has_other_class: bool  # the value itself
    loses_inner_class: bool = False  # a record or an enum member inside it
    is_unequal: bool = False
    difference_count: int = 0
    has_renamed_record: bool = False  # a record has become one whose class has another name


class Tagged(Choice):
    """A union of `alternatives`, which are given by their tags.

    `members` has the codec of each pair. With `is_optional`, None has no tag, and its codec comes
    last.
    """

    def __init__(self, alternatives: dict[str, Codec], is_optional: bool) -> None:
        # `Choice` would refuse our pairs, which all look alike. So we set `members` ourselves.
        super().__init__([], {})
        self.alternatives = alternatives
        self.is_unknown_to_msgspec = True
        self._pairs = {name: TupleCodec([Scalar(str), of]) for name, of in alternatives.items()}
        self.members = [*self._pairs.values()]
        if is_optional:
            self.members.append(Scalar(type(None)))

        # The schema takes the names of the alternatives from `tags`, in the shape that `Choice`
        # gives them. The key TAG is not written to our pairs.
        self.tags = {pair: {TAG: name} for name, pair in self._pairs.items()}
        # The codec of each tag that we accept, which includes both "Union" and "UnionType".
        self._readable = {respelled(name): pair for name, pair in self._pairs.items()} | self._pairs

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and not self.tags_none():
            return self.members[-1].lower(None, purpose)

        # A migration may pass on a timer's stored argument, which is a pair already.
        if purpose.call.is_converted and type(value) is list:
            match value:
                case [str(name), _] if name in self._readable:
                    return self._readable[name].lower(value, purpose)

        # A trial checks types as strictly as storing does, but lets losses pass, to rank them.
        name = self._best_name(value, LEGACY_STORE if purpose.is_legacy else STORE)
        data = self.alternatives[name].lower(value, purpose)
        if purpose.answer.is_shown:
            return data
        return name, data

    def tags_none(self) -> bool:
        """Whether None gets the tag of an alternative that allows it, such as `object`."""
        is_optional = len(self.members) > len(self._pairs)
        return not is_optional and any(map(_takes_none, self.alternatives.values()))

    def flaws(self, value: Any, back: Any) -> tuple[int, ...]:
        """Score how badly `back` reproduces `value`. Lower is better, and all zeros is exact."""
        has_other_class = type(back) is not type(value)
        is_unequal = back != value
        # An equal value needs no closer look, unless one class could pass for another.
        if not (is_unequal or self.confusable_classes):
            return Flaws(has_other_class)

        # `==` cannot choose between `list[Payment]` and `list[Refund]`. Named tuples of both
        # classes are equal, and a refund with a NaN does not even equal its own copy.
        comparison = Comparison(value, back)
        loses_class = is_renamed = False
        # A migration may pass a `v1.Refund`, which no alternative has. It should then become the
        # class of the same name, and not a `Payment`.
        for given, made in comparison.conversions:
            loses_class |= given in self.confusable_classes
            if made in self.confusable_classes and models.is_record(given):
                is_renamed |= not class_behaviour.are_namesakes(given, made)
        changed = len(comparison.differences) if is_unequal else 0
        return Flaws(has_other_class, loses_class, is_unequal, changed, is_renamed)

    @cached_property
    def confusable_classes(self) -> set[type]:
        """The records and enums in the alternatives, if there are several to mix up.

        They are found on first use, since a record that contains this union gets its fields later.
        """
        classes: set[type] = set()
        for codec in self.walk(set()):
            # A TypedDict's values are plain dicts, so they have no class to lose.
            if isinstance(codec, RecordCodec) and not issubclass(codec.cls, dict):
                classes.add(codec.cls)
            elif isinstance(codec, Scalar):
                classes.update(
                    info.cls for info in codec.infos if isinstance(info, msgspec_types.EnumType)
                )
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

        An answer may be tried even if it is a pair. A strict pass verifies data that `lower` has
        just made, so it always demands a tag.
        """
        is_tagged = purpose.is_state and _is_pair(data)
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
        if not purpose.call.is_text:
            with contextlib.suppress(ValidationError):
                pair = self.member(data).lift(data, purpose)
                # For an unknown tag, `member` gives the last codec, which may fit by chance.
                if pair[0] in self._readable:
                    return pair[1]

        return self._lift_untagged(data, purpose)

    def _lift_untagged(self, data: Any, purpose: Purpose) -> Any:
        """Read data as each alternative, and return the best reading. Raises ValidationError."""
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
        if alike and not purpose.call.is_text:
            return data if self.keeps_untagged(data, alike, purpose) else _least_lossy(alike, data)

        # Release 0.6 takes the first reading, even if that loses something.
        return readings[0] if purpose.is_legacy else _least_lossy(readings, data)

    def keeps_untagged(self, data: Any, readings: list[Any], purpose: Purpose) -> bool:
        """Whether to return untagged data unconverted. `readings` has those of the same class.

        We do so if an alternative reads them unchanged. A list of texts is no value of `list[UUID]
        | list[date]`, and so is converted. But release 0.9 and earlier return even that list as it
        is. We do the same under the legacy rules, and for stored data, which every release must
        read alike.
        """
        return purpose.is_stored or purpose.is_legacy or data in readings


def respelled(tag: str) -> str:
    """Swap the tags "Union" and "UnionType".

    Alternatives with the same name are told apart by trailing "+" signs, which are kept.
    """
    name = tag.rstrip("+")
    return {UNION: UNION_BEFORE_3_14, UNION_BEFORE_3_14: UNION}.get(name, name) + tag[len(name) :]


def _is_pair(data: Any) -> bool:
    return isinstance(data, list | tuple) and len(data) == 2 and type(data[0]) is str


def _takes_none(codec: Codec) -> bool:
    """Whether an alternative allows None, by itself or through a direct member."""
    candidates = [codec]
    if isinstance(codec, Scalar | Choice):
        candidates += codec.children()
    scalars = [one for one in candidates if isinstance(one, Scalar)]
    return any(scalar.allows(msgspec_types.NoneType, msgspec_types.AnyType) for scalar in scalars)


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
