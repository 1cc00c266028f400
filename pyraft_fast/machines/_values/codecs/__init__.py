"""The codecs of the common types, which convert a machine's values to msgpack and back.

A `Codec` handles one annotated type, and holds the codecs of the types inside it. `building` builds
them.

    base         the interface, and constraints such as `Gt(0)`
    scalars      numbers, texts, times and enums; also `Any`. All other types are *compound*
    containers   lists, sets and tuples
    maps         dicts
    record       *records*, which have named fields: dataclasses, pydantic's *models* and the like
                 (with its base classes in `record_layout` and `record_lowering`)
    stand_ins    dicts and other values in place of a record
    choice       unions

`lower` checks a *value*, such as `Order("pen", 3)`, and turns it into *data* that msgspec encodes
faithfully, such as `{"item": "pen", "count": 3}`. `lift` turns decoded data back, and fills in
defaults. The layout is msgspec's own wherever it has one, and must not change, since it is stored.

`write` and `read` are fast paths, straight to and from msgpack. They handle only *regular* records
and containers, which have exactly the declared class and fields. Everything else goes to `lower` or
`lift`, so no rule exists twice.

The fast paths use a native `Writer` and `Reader`. `out.put` encodes data, and `put_encoded` appends
bytes that are msgpack already. `source.take` decodes the next value. `take_if(prefix)` skips those
bytes if they come next, and returns whether they did. `rewind` goes back to an earlier `position`.

A *stand-in* is a value that lacks the declared class, such as a dict in place of a dataclass.
`Codec.lower_other` converts one that is being stored, by encoding it and reading it back, and
otherwise leaves that to the receiver. `prefix_path` adds a field or a position to an error's text.

A renamed field, as in `subject: Annotated[str, Stored(name="title")]`, keeps its *stored name*
"title" in the state and between Python processes. Redis clients use its *own* or *shown* name,
"subject". A model's *extras* are the undeclared fields that `extra="allow"` lets it hold. Two more
entries may occur in a record's data: TAG names its class in a union, and GIVEN lists the fields
that a model's caller has set.

All threads share the codecs. Each pass brings a `Purpose`, whose main flags are:

    is_stored     the data go into or come out of a machine's state
    is_strict     a value is being stored, and is refused unless it can be read again
    is_call       the data are the arguments of a command
    is_argument   a node is reading those, so the program's validators and `__post_init__` run
    is_text       they come from a Redis client, as text or JSON
    is_answer     the data are a command's result
    is_shown      a Redis client or a person gets that
    is_local      a caller in this process gets it, so it is copied and never encoded
    is_key        equal values must give equal data, as 1.50 and 1.5 do in a key
    is_legacy     release 0.6 of pyraft-fast must be able to read the data
    takes_notes   `lift` records in the purpose whether the data had too few fields or too many

A purpose's `unknown_fields`, unless it is None, preserves the fields that only another release
declares.

Most of these modules are compiled with Cython, which is why they prefer loops to generators, and
test `type(x) is list` before `isinstance`. The codecs that need not be compiled are in
`rare_codecs`, `model_codecs`, `members`, `tagged`, `two_formats` and `foreign`.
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
