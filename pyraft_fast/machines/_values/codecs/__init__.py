"""A `Codec` is a tree that follows a type, with one class for each kind of type.

It has two passes. `lower` checks a value and turns it into data that msgspec encodes faithfully.
`lift` turns decoded data back, fills in defaults, and notes what the data lack or have in excess.
The state, arguments and answers differ only in the `Purpose` of the pass.

`write` and `read` do the same straight to and from msgpack. They only walk through records and
containers that are just as declared. Every leaf and every irregular part goes to `lower` or `lift`,
so no rule exists twice.

The layout is msgspec's own wherever it has one. `tree` builds codecs. The kinds that need not be
compiled are in `rare_codecs`, `model_codecs`, `members`, `revised` and `foreign`.
"""

from pyraft_fast.machines._values.codecs.base import Checked, Codec
from pyraft_fast.machines._values.codecs.choice import Choice
from pyraft_fast.machines._values.codecs.containers import (
    ItemsCodec,
    MapCodec,
    TupleCodec,
    escape_null,
    mistakes_none,
    unescape_null,
)
from pyraft_fast.machines._values.codecs.record import GIVEN, TAG, RecordCodec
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
    "mistakes_none",
    "unescape_null",
]
