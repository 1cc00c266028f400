# cython: wraparound=False
"""The codec of unions whose alternatives can be told apart by their data.

Data are a scalar, an array or a map. In `int | list[int] | Order`, that alone identifies the
alternative. In `Cat | Dog` both are maps, so each gets a *tag*:

    {"@type": "Dog", "name": "Rex"}

Only records have room for a tag. A union such as `list[int] | set[int]` needs `tagged.Tagged`
instead.
"""

from collections import abc, deque
from typing import Any

import msgspec
from msgspec import ValidationError

from pyraft_fast._native._msgpack import Reader, Writer
from pyraft_fast.machines._values.codecs.base import LIST_LIKE, TAG, Codec
from pyraft_fast.machines._values.codecs.containers import ItemsCodec, TupleCodec
from pyraft_fast.machines._values.codecs.record import RecordCodec
from pyraft_fast.machines._values.codecs.scalars import Scalar
from pyraft_fast.machines._values.data.plain import to_json
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes import models


class Choice(Codec):
    """A union in which some alternatives are compound. Raises TypeError if two look alike.

    `members` are the codecs of the alternatives, with all scalars merged into one. A record's tag
    is the name of its class, unless `names` has another, or it is a msgspec struct with a tag of
    its own.
    """

    def __init__(self, members: list[Codec], names: dict[Codec, Any]) -> None:
        Codec.__init__(self)
        self.members = members
        self.tags: dict[Codec, dict[str, Any]] = {}
        self._classes: dict[type, RecordCodec] = {}
        self._heads: dict[RecordCodec, bytes] | None = None
        self._named: dict[str, Codec] = {}  # by their value for TAG

        # Group the alternatives by the kind of their data. Those that share a group need tags.
        self._scalars: list[Any] = []
        self._arrays: list[Any] = []
        self.maps: list[Any] = []
        for member in members:
            if isinstance(member, RecordCodec):
                self._classes[member.cls] = member
            self._alike(member).append(member)
        for alike in (self._arrays, self.maps):
            if len(alike) > 1:
                for member in alike:
                    self._add_tag(member, names.get(member))

    def _alike(self, member: Codec) -> list[Any]:
        """Return the group that an alternative belongs in: the scalars, arrays or maps."""
        if isinstance(member, Scalar):
            return self._scalars
        if isinstance(member, RecordCodec):
            return self._arrays if member.is_array else self.maps
        return self._arrays if isinstance(member, ItemsCodec | TupleCodec) else self.maps

    def _add_tag(self, member: Any, name: str | None) -> None:
        """Choose an alternative's tag. Raises TypeError if it cannot have a unique one."""
        # A named tuple or TypedDict cannot take our tag: the one has no keys, and the other is a
        # plain dict at run time, whose class we could not tell.
        if not isinstance(member, RecordCodec) or (
            not member.tag and (member.is_array or issubclass(member.cls, dict))
        ):
            raise TypeError("the alternatives look alike once they are stored")

        tag = member.tag or {TAG: name or member.cls.__name__}
        if tag in self.tags.values():
            raise TypeError("two alternatives have the same name")
        self.tags[member] = tag
        if not member.tag:
            self._named[tag[TAG]] = member

    def children(self) -> abc.Iterable[Codec]:
        return self.members

    def lower(self, value: Any, purpose: Purpose) -> Any:
        for cls in type(value).__mro__:
            codec = self._classes.get(cls)
            if codec is not None:
                return self._tagged(codec, codec.lower(value, purpose), value)
        return self.lower_unlisted(value, purpose)

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value that is not an instance of any of the union's record classes."""
        # We could not choose a tag for a record of another class.
        if self.tags and models.is_record(type(value)):
            raise TypeError(f"{type(value).__name__} is not a member of the declared union")
        codec = self.member(value)
        return self._tagged(codec, codec.lower(value, purpose), None)

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        # Without tags, there is nothing to add, so the alternative can take its own fast path.
        if (value is None or type(value) is list) and not self.tags:
            self.member(value).write(value, out, purpose)
            return

        record = self._classes.get(type(value))
        if record is not None:
            head = self._record_heads()[record]
            if record.write_regular(head, value, out, purpose):
                return
        Codec.write(self, value, out, purpose)

    def read(self, source: Reader, purpose: Purpose) -> Any:
        # If only one alternative is an array, a look at the next header is enough.
        if len(self._arrays) == 1:
            start = source.position
            is_array = source.begin_array() >= 0
            source.rewind(start)
            if is_array:
                codec = self._arrays[0]
                return codec.read(source, purpose)

        # Try each record's fast path. One that does not match leaves the reader where it was.
        for record, head in self._record_heads().items():
            value = record.read_regular(head, source, purpose)
            if value is not None:
                return value
        return Codec.read(self, source, purpose)

    def _record_heads(self) -> dict[RecordCodec, bytes]:
        """Return the bytes with which each record begins: its header and its tag.

        They are made on first use, since a record that contains this union gets its fields later.
        """
        if self._heads is None:
            self._heads = {
                record: record.head_with(self.tags.get(record, record.tag))
                for record in self._classes.values()
            }
        return self._heads

    def fits(self, value: Any) -> bool:
        # The subclass `Tagged` sets this flag. Its values need `lower` to become pairs.
        if self.is_unknown_to_msgspec:
            return False
        for codec in self.members:  # noqa: SIM110
            if codec.fits(value):
                return True
        return False

    def _tagged(self, codec: Codec, data: Any, value: Any) -> Any:
        """Add the tag to a record's data, if it needs one. A struct has added its own already.

        `data is value` if the record's codec has passed the object through unchanged, as it may
        for an instance of a subclass in an answer. `value` is None unless it is an instance of one
        of the union's record classes.
        """
        tag = self.tags.get(codec)
        if tag is None or TAG not in tag or not (data is value or isinstance(data, dict)):
            return data
        return {**tag, **(msgspec.to_builtins(data) if data is value else data)}

    def member(self, data: Any) -> Codec:
        """The alternative that a value or its data belong to. Raises ValidationError."""
        if data is None or type(data) is str or type(data) is int:
            alike = self._scalars
        elif type(data) is list or isinstance(data, (*LIST_LIKE, deque)):
            alike = self._arrays
        else:
            is_map = type(data) is dict or isinstance(data, abc.Mapping)
            alike = self.maps if is_map else self._scalars

        if not alike:
            return self.members[0]  # it will refuse the data, with a helpful message
        if len(alike) == 1:
            return alike[0]  # type: ignore[no-any-return]

        # Several records qualify. If all have our tags, one lookup finds the right one. Structs
        # choose the field for their tags themselves, so those are compared one by one.
        name = data.get(TAG) if type(data) is dict and len(self._named) == len(alike) else None
        if type(name) is str and name in self._named:
            return self._named[name]
        for member in alike:
            if self.tags[member].items() <= member.by_name(data).items():
                return member  # type: ignore[no-any-return]
        tags = " or ".join([to_json(self.tags[member]).strip("{}") for member in alike])
        raise ValidationError(f"the object must name its class with {tags}")

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self.member(data).lift(data, purpose)
