"""Brings a stored value up to date with its class, without a write of the program.

After a release has added a field with a default, the leader stores that default in the older
values. It also deletes the removed fields that the machine lists in `drops`. Both must keep all
other unknown fields, since another release may still need them.
"""

from pyraft_fast.machines._values.class_changes.unknown_fields import UnknownFields
from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.losses.differences import Change, Comparison
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.value_type import ValueType


def rewritten(value_type: ValueType, stored: bytes) -> bytes:
    """A stored value decoded and encoded again, with its defaults and its unknown fields."""
    # With this purpose, loading remembers the unknown fields, and lowering puts them back.
    purpose = ENCODE.noting(UnknownFields())
    value = value_type.fetch(stored, purpose)
    again = encode(value_type.root.lower(value, purpose))

    # Release 0.8 stored some types, such as `Iterable[Order]`, as pydantic's JSON, and we have just
    # rewritten them with our codecs. Loading that JSON runs validators, which may produce more than
    # the type declares, such as an extra key in a TypedDict. If the rewrite has lost a key or
    # changed a value, keep the old bytes.
    if value_type.traits.has_two_formats:
        changes = {one.change for one in Comparison(value, value_type.fetch(again)).differences}
        if changes & {Change.KEY, Change.VALUE}:
            return stored
    return again


def without_dropped(value_type: ValueType, stored: bytes) -> bytes:
    """Delete the removed fields that the machine names in `drops`."""
    if not value_type.traits.dropped:
        return stored
    data = decode(stored)
    for record in [*records_in(value_type.codec, data, value_type.fetch(stored))]:
        # These are its unknown or extra fields whose paths, like ".lines[].note", are dropped.
        for name in record.undeclared_at(value_type.traits.dropped):
            del record.data[name]
    return encode(data)
