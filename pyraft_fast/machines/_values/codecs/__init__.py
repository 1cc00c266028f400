"""The codecs of the common types, which convert a machine's values to msgpack and back.

A `Codec` handles one annotated type, and holds the codecs of the types inside it. `building` builds
them.

    base         the interface, and constraints such as `Gt(0)`
    scalars      numbers, texts, times and enums; also `Any`
    containers   lists, sets and tuples
    maps         dicts
    record       dataclasses, pydantic's models and the like
                 (with its base classes in `record_layout` and `record_lowering`)
    stand_ins    dicts and other values in place of a record
    choice       unions

The layout of the data is msgspec's own wherever it has one. It must not change, since it is stored.

`write` and `read` are fast paths, straight to and from msgpack. They handle only *regular* records
and containers, which have exactly the declared class and fields. Everything else goes to `lower` or
`lift`, so no rule exists twice.

Most of these modules are compiled with Cython, which is why they prefer loops to generators, and
test `type(x) is list` before `isinstance`. The codecs that need not be compiled are in
`special_codecs`.
"""

from pyraft_fast.machines._values.codecs.base import GIVEN, TAG, Checked, Codec
from pyraft_fast.machines._values.codecs.choice import Choice
from pyraft_fast.machines._values.codecs.containers import ItemsCodec, TupleCodec
from pyraft_fast.machines._values.codecs.maps import (
    MapCodec,
    escape_null,
    needs_null_escape,
    unescape_null,
)
from pyraft_fast.machines._values.codecs.record import RecordCodec
from pyraft_fast.machines._values.codecs.scalars import Anything, Scalar
from pyraft_fast.machines._values.purpose import (
    ANSWER,
    CALL,
    CONVERTED_CALL,
    ENCODE,
    STORE,
    STORE_LIMITED,
    Purpose,
)

__all__ = [
    "ANSWER",
    "CALL",
    "CONVERTED_CALL",
    "ENCODE",
    "GIVEN",
    "STORE",
    "STORE_LIMITED",
    "TAG",
    "Anything",
    "Checked",
    "Choice",
    "Codec",
    "ItemsCodec",
    "MapCodec",
    "Purpose",
    "RecordCodec",
    "Scalar",
    "TupleCodec",
    "escape_null",
    "needs_null_escape",
    "unescape_null",
]
