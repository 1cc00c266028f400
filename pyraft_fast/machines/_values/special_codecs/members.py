"""The codec of enums and literals whose values are not just texts or just whole numbers.

msgspec refuses these, such as an enum of tax rates whose values are decimals. They have a fixed set
of members, so we compute the data of each in advance, and look them up in both directions.
"""

from contextlib import suppress
from enum import Enum
from typing import Any, get_args

import msgspec

from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.data.plain import from_json, plain, to_json
from pyraft_fast.machines._values.messages import title_of
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.special_codecs.opaque import opaque_or_none
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar


class Members(PseudoScalar):
    """A member is stored as the JSON data of its value, such as "0.19" for a Decimal.

    Release 0.8 left these types to pydantic, whose spelling is kept where it differs, as for bytes.
    Raises TypeError if the members have no such data, or if two have the same.
    """

    def __init__(self, cls: Any, is_optional: bool = False) -> None:
        super().__init__(cls, is_optional)
        self._pydantic_codec = opaque_or_none(cls)  # pydantic's codec, if it has one
        self.values: list[Any] = []  # for schemas: in our spelling, which needs no pydantic
        self.names: dict[str, Any] = {}  # an enum's entries of `values`, by name
        self._by_json: dict[str, Any] = {}
        self._data: dict[tuple[type, Any], Any] = {}  # with the class, since True equals 1
        for member in get_args(cls) or cls:  # the values of a `Literal`, or an enum's members
            self._add(member)
        if not self.values:
            raise TypeError(f"{title_of(cls)} has no members")

    def _add(self, member: Any) -> None:
        """Register a member. We write pydantic's spelling if there is one, and read both."""
        own = _data_of(member)
        written = own if self._pydantic_codec is None else self._pydantic_codec.written(member)
        for data in own, written:
            if self._by_json.setdefault(to_json(data), member) is not member:
                raise TypeError(f"two members of {title_of(self.cls)} look alike once stored")
        self._data[type(member), member] = written
        self.values.append(own)
        if isinstance(member, Enum):
            self.names[member.name] = own

    def allowed_values(self) -> list[Any]:
        """The members' `values`, and None if the type is optional."""
        return [*self.values, None] if self.is_optional else self.values

    def or_none(self) -> Members:
        return Members(self.cls, True)

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            if purpose.is_exact and (member := self._by_json.get("null")) is not None:
                losses.refuse(f"None would come back as {member!r}: give that member another value")
            return None
        try:
            data = self._data[type(value), value]
        except KeyError, TypeError:
            return self._lower_other(value, purpose)
        return plain(data)  # a copy, since the caller may change it

    def _lower_other(self, value: Any, purpose: Purpose) -> Any:
        """Lower a member's bare value, or the member of another version of the enum."""
        for (_, member), data in self._data.items():
            if not isinstance(member, Enum):
                continue
            if isinstance(value, Enum):
                is_match = member.name == value.name
            else:
                is_match = member.value == value
            if is_match:
                return plain(data)
        if self._pydantic_codec is None:
            raise TypeError(f"{value!r:.100} is not a member of {title_of(self.cls)}")
        return self._pydantic_codec.lower(value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if data is None and self.is_optional:
            return self._by_json.get("null")  # None, unless a member has the same data

        # Data may be lists or dicts, which have no hash, so they are looked up by their JSON.
        with suppress(KeyError, TypeError):
            return self._by_json[to_json(data)]
        if type(data) is str:  # a key, or a Redis client's word
            with suppress(KeyError, msgspec.DecodeError):
                return self._by_json[to_json(from_json(data))]

        if self._pydantic_codec is None:
            raise msgspec.ValidationError(f"Invalid enum value {data!r:.100}")
        # pydantic may know further spellings, which release 0.8 accepts too.
        return self._pydantic_codec.lift(data, purpose)


def _data_of(member: Any) -> Any:
    value = member.value if isinstance(member, Enum) else member
    return from_json(to_json(msgspec.to_builtins(value, order="deterministic")))
