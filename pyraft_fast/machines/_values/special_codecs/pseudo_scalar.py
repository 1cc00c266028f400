"""The base of the codecs that count as scalars, although msgspec does not know their types.

A program may declare a type like `HttpUrl`, which msgspec cannot encode. Unions, keys and indexes
still have to handle it, as one value that they do not look inside. So its codec poses as that of
`str`, and overrides `lower` and `lift`, which convert a value to plain data and back.

There are three subclasses: `Opaque` for the types that only pydantic knows, `Members` for enums
with unusual values, and `TwoFormats` for types such as `Iterable`.
"""

from typing import Any

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import Scalar
from pyraft_fast.machines._values.pydantic_classes import models


class PseudoScalar(Scalar):
    """The codec of `cls`, or with `is_optional` of `cls | None`."""

    def __init__(self, cls: Any, is_optional: bool) -> None:
        super().__init__(str | None if is_optional else str)
        self.cls = cls
        self.is_optional = is_optional
        self.has_iterators = False  # lowering a loaded value would use them up
        # This turns off the shortcuts that would treat a value as msgspec does, here as a `str`.
        self.is_unknown_to_msgspec = True

        # Most classes with their own pydantic schema, like `HttpUrl`, are written as strings, and
        # the catalog records them as `str`. `Path` has no such schema, and pydantic's `Json` may
        # hold any data. For these and all other types, we replace the `str` in `infos`, which
        # describes the type for the catalog.
        self.is_string = models.is_custom(cls) and cls.__name__ != "Json"
        if not self.is_string:
            self.infos[0] = msgspec_types.CustomType(cls)

    def or_none(self) -> PseudoScalar:
        """The codec for this type or None."""
        raise NotImplementedError
