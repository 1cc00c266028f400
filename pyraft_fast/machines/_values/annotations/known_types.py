"""The closed list of the types that Python and msgspec offer, with our decision on each.

Each new Python brings new types, and msgspec soon accepts them. If we took one for a scalar, a
change inside it would never be stored. So a type is refused at the start unless it has a codec
(`building.tree`) or is listed here. A class of any other module is stored if pydantic can write it,
and each of its values is then read back and compared (`opaque`).
"""

import builtins
import types
import typing
from collections import abc
from typing import Any, Final, Literal, LiteralString

from msgspec import inspect as kinds

from pyraft_fast.machines._values.messages import title_of
from pyraft_fast.machines._values.pydantic_classes.models import missing

# msgspec's descriptions of the types that have no parts.
SCALARS: Final = frozenset({
    kinds.NoneType, kinds.BoolType, kinds.IntType, kinds.FloatType, kinds.DecimalType,
    kinds.StrType, kinds.BytesType, kinds.ByteArrayType, kinds.MemoryViewType, kinds.UUIDType,
    kinds.DateTimeType, kinds.DateType, kinds.TimeType, kinds.TimeDeltaType, kinds.EnumType,
    kinds.LiteralType,
})  # fmt: skip
SYNONYMS: Final[dict[Any, Any]] = {LiteralString: str, Final: Any}
STANDARD_MODULES: Final = (builtins, typing, types, abc)
# The types of those modules that are scalars, have two formats, or are left to pydantic.
STANDARD_TYPES: Final = (
    *(type(None), bool, int, float, str, bytes, bytearray, memoryview, Literal),
    *(abc.Iterable, abc.Generator, object),
    *(complex, abc.Hashable),
)


def check_standard(origin: Any) -> None:
    """Raise TypeError for one of Python's own types that is not listed, such as `Callable`."""
    if isinstance(origin, sentinel) and origin is not missing():
        raise TypeError(
            f"the sentinel {origin!r} can only be a parameter's default: use None or an enum here"
        )
    # We look the name up, since a class that was made at run time may claim one of these modules.
    name = getattr(origin, "__name__", "")
    is_standard = any(name and getattr(module, name, None) is origin for module in STANDARD_MODULES)
    if is_standard and origin not in STANDARD_TYPES:
        raise refusal(origin)


def check_scalars(hint: Any, infos: list[Any]) -> None:
    """Raise TypeError unless msgspec describes each alternative of a type as a listed scalar."""
    if not SCALARS.issuperset(map(type, infos)):
        raise refusal(hint)


def refusal(hint: Any) -> TypeError:
    """Build the error for a type that has no codec."""
    return TypeError(
        f"a {title_of(hint)} cannot be stored or sent: use numbers, strings, dates, enums, "
        "dataclasses, or types that pydantic can write and read, and lists and dicts of these"
    )
