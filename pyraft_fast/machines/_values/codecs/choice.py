# cython: binding=False, wraparound=False
"""The codec of unions whose alternatives can be told apart by their data."""

from __future__ import annotations

from collections import abc, deque
from typing import Any

import msgspec
from msgspec import ValidationError

from pyraft_fast.machines._values import models
from pyraft_fast.machines._values.codecs.base import (
    LISTED,
    Codec,
)
from pyraft_fast.machines._values.codecs.containers import (
    ItemsCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.codecs.record import TAG, RecordCodec
from pyraft_fast.machines._values.codecs.scalars import Scalar
from pyraft_fast.machines._values.plain import (
    to_json,
)
from pyraft_fast.machines._values.purpose import (
    Purpose,
)


class Choice(Codec):
    """A union in which some alternatives have parts. Several dataclasses get a tag.

    `names` has the tags that are not the names of their classes.
    """

    def __init__(self, members: list[Codec], names: dict[Codec, Any]) -> None:
        Codec.__init__(self)
        self.members = members
        self.tags: dict[Codec, dict[str, Any]] = {}
        self._classes: dict[type, Codec] = {}
        self._scalars: list[Any] = []
        self._arrays: list[Any] = []
        self.maps: list[Any] = []
        for member in members:
            if isinstance(member, RecordCodec):
                self._classes[member.cls] = member
            is_array = isinstance(member, RecordCodec) and member.is_array
            is_array = is_array or isinstance(member, ItemsCodec | TupleCodec)
            is_scalar = isinstance(member, Scalar)
            (self._scalars if is_scalar else self._arrays if is_array else self.maps).append(member)
        for alike in (self._arrays, self.maps):
            for member in alike if len(alike) > 1 else ():
                self._add_tag(member, names.get(member))

    def _add_tag(self, member: Any, name: str | None) -> None:
        if not isinstance(member, RecordCodec) or (
            not member.tag and (member.is_array or issubclass(member.cls, dict))
        ):
            raise TypeError("the alternatives look alike once they are stored")
        tag = member.tag or {TAG: name or member.cls.__name__}
        if tag in self.tags.values():
            raise TypeError("two alternatives have the same name")
        self.tags[member] = tag

    def children(self) -> abc.Iterable[Codec]:
        return self.members

    def lower(self, value: Any, purpose: Purpose) -> Any:
        for cls in type(value).__mro__:
            codec = self._classes.get(cls)
            if codec is not None:
                return self._tagged(codec, codec.lower(value, purpose), value)
        return self.lower_unlisted(value, purpose)

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        """The same for a value that is none of the records."""
        if self.tags and models.is_record(type(value)):
            raise TypeError(f"{type(value).__name__} is not a member of the declared union")
        codec = self.member(value)
        return self._tagged(codec, codec.lower(value, purpose), None)

    def fits(self, value: Any) -> bool:
        for codec in () if self.is_foreign else self.members:  # noqa: SIM110
            if codec.fits(value):
                return True
        return False

    def _tagged(self, codec: Codec, data: Any, value: Any) -> Any:
        tag = self.tags.get(codec)
        if tag is None or TAG not in tag or not (data is value or isinstance(data, dict)):
            return data
        return {**tag, **(msgspec.to_builtins(data) if data is value else data)}

    def member(self, data: Any) -> Codec:
        """The alternative that a value or its data belong to. Raises ValidationError."""
        if data is None or type(data) is str or type(data) is int:
            alike = self._scalars
        elif type(data) is list or isinstance(data, (*LISTED, deque)):
            alike = self._arrays
        else:
            is_map = type(data) is dict or isinstance(data, abc.Mapping)
            alike = self.maps if is_map else self._scalars
        if len(alike) < 2:
            return (alike or self.members)[0]
        for member in alike:
            if self.tags[member].items() <= member.by_name(data).items():
                return member  # type: ignore[no-any-return]
        tags = " or ".join([to_json(self.tags[member])[1:-1] for member in alike])
        raise ValidationError(f"the object must name its class with {tags}")

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self.member(data).lift(data, purpose)
