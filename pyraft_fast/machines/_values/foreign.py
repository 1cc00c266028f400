"""The codec of types that only pydantic knows."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from enum import Enum
from typing import Any, get_args, get_origin

from msgspec import inspect as kinds

from pyraft_fast.machines._values import models
from pyraft_fast.machines._values.codecs import (
    Scalar,
)
from pyraft_fast.machines._values.plain import plain
from pyraft_fast.machines._values.purpose import Purpose


class Foreign(Scalar):
    """A type that only pydantic knows, such as `Path`. It is stored as pydantic's JSON data."""

    def __init__(self, cls: Any, is_optional: bool = False) -> None:
        super().__init__(str | None if is_optional else str)
        self.cls, self.is_optional, self.is_foreign = cls, is_optional, True
        self._adapter = models.adapter(cls)
        # pydantic writes `Literal[Kind.SOLO]` as the member's value, but does not read that.
        self._literals = {repr(one.value): one for one in get_args(cls) if isinstance(one, Enum)}
        # Most classes with a schema of their own are strings, and catalogs record them as such.
        self.is_text = models.is_custom(cls) and cls.__name__ != "Json"
        if not self.is_text:
            self.infos[0] = kinds.CustomType(cls)
        self._is_iterable = (get_origin(cls) or cls) is Iterable
        has_hash = cls.__hash__ not in (None, object.__hash__)
        self.is_mutable = not (has_hash and isinstance(cls, type)) or cls.__name__ == "Json"

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            return None
        if hasattr(value, "get_secret_value"):  # pydantic would write asterisks
            value = value.get_secret_value()
        elif not (type(value) is str and self.is_text):
            return self._dump(value, purpose)
        if purpose.is_strict:
            self.lift(value, purpose)
        return plain(value)

    def _dump(self, value: Any, purpose: Purpose) -> Any:
        try:
            data = self._adapter.dump_python(
                value, mode="json", by_alias=True, round_trip=not purpose.is_shown, warnings=False
            )
        except ValueError as error:
            raise TypeError(str(error)) from None
        is_text = self.is_text and type(data) is str
        if purpose.is_strict or (purpose.is_stored and not is_text):
            back = self.lift(data, purpose)
            is_comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
            if is_comparable and not is_text and back != value and back == back:  # not NaN
                raise TypeError(f"{value!r:.100} would come back as {back!r:.100}")
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        value = self._validated(data)
        if self._is_iterable and value is not None:  # a loop would use up pydantic's iterator
            return models.called(list, value)
        return value

    def _validated(self, data: Any) -> Any:
        if data is None and self.is_optional:
            return None
        if self._literals and repr(data) in self._literals:
            return self._literals[repr(data)]
        with contextlib.suppress(Exception):  # a validator may raise anything for the wrong form
            return self._adapter.validate_python(data)
        if type(data) is str and data.startswith(("[", "{")):  # as it comes over a connection
            return models.called(self._adapter.validate_json, data)
        return models.validated(self._adapter, data)
