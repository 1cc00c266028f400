"""Encodes an item without losing the parts that only another release can read.

Suppose a newer release has stored {"state": "open", "note": "fragile"}, and our `Order` has no
`note`. The decoded object has no room for that unknown field, so encoding it would lose the note.
`transaction.unknown` prevents that. Its `fetch` decodes a value and saves each record's unknown
fields, and its `keep` encodes a value and puts them back:

    self.orders[7].state = "paid"                    a fetched record gets its own note again
    self.orders[7] = Order()                         a new one inherits the note, with a warning
    del self.orders[7]; self.orders[7] = Order()     after a removal, the key passes on nothing

`_values.class_changes.unknown_fields` has the rules by which a record gets such fields.

Writes use `encode_with_unknown`. But below level 10, a write that every node runs must store the
same bytes as release 0.9, so it uses `encode_declared`, which does not keep unknown fields.

In this module, `before` is the stored value from which `value` was decoded, or None if the command
has assigned `value`.
"""

from typing import Any

import msgspec

from pyraft_fast.machines._state.encoded_store import EncodedStore
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.class_changes.rewriting import rewritten, without_dropped
from pyraft_fast.machines._values.growth import LARGE_BYTES_MIN
from pyraft_fast.machines._values.value_type import ValueType


def encode_declared(
    transaction: MachineTransaction, form: ValueType, value: Any, before: Any
) -> Any:
    """Encode a value as its type declares it, in the way that the cluster's level requires."""
    # Only writes assign or settle items, so in practice the constraints are always checked.
    checks_constraints = transaction.is_write
    # Below level 7, `keep_legacy` writes bytes that nodes with release 0.6 can read.
    if transaction.rules.has_exact_values:
        return form.keep(value, before, checks_constraints)
    return form.keep_legacy(value, before, checks_constraints)


def encode_with_unknown(
    view: EncodedStore, form: ValueType, name: str, value: Any, before: Any
) -> Any:
    """Encode the item `name` with its unknown fields, and warn if a large value has grown.

    Unknown enum members are kept only in a value that was changed in place. An assigned value has
    no `before` against which to find the untouched parts, so it is stored with its fallbacks.
    """
    transaction = view.transaction
    may_inherit = form.has_records and before is None and name not in view.removed
    if may_inherit:
        _save_unknown_fields_of_replaced(view, form, name)

    stored: Any = None
    if not (form.has_records and transaction.has_unknown):
        stored = encode_declared(transaction, form, value, before)

    # This is no `else`, because encoding can set `has_unknown`. After
    # `self.years[2026] = self.orders`, it is the encoding that fetches the orders.
    if form.has_records and transaction.has_unknown:
        place = (view.store_name, name)
        is_new = name in view.removed
        is_legacy = not transaction.rules.has_exact_values
        stored = transaction.unknown.keep(place, form, value, before, is_new, is_legacy)
        stored = _without_dropped(view, form, stored)
    elif form.has_open_models:
        # A model that allows extra fields keeps a dropped one without reporting it as unknown.
        stored = _without_dropped(view, form, stored)

    if type(stored) is bytes and len(stored) >= LARGE_BYTES_MIN:
        old = view.stored_value(name)
        if type(old) is bytes and len(old) < len(stored):
            view.warn_growing(name, value)

    # The merge copies parts of `before`, which must not bring dropped fields back.
    if form.has_fallbacks and before is not None and form.is_misread(before):
        return _with_unknown_members(form, stored, _without_dropped(view, form, before))
    return stored


def _save_unknown_fields_of_replaced(view: EncodedStore, form: ValueType, name: str) -> None:
    """Save the unknown fields of an item that the write replaces, and need not have fetched."""
    transaction = view.transaction
    if transaction.has_unknown and (view.store_name, name) in transaction.unknown.items:
        return  # they are saved already
    stored = view.stored_value(name)
    if stored is None:
        return

    # Decode the item without tracking first, only to learn whether it has unknown fields.
    notes = transaction.decoder_notes
    notes.has_unknown = False
    try:
        form.fetch(stored, notes)
    except msgspec.ValidationError:  # an item that cannot be read can still be replaced
        return
    # Once the write has met unknown fields, we also save an item that has none, so that rule 2
    # applies. Otherwise rule 3 could give its replacement the fields of an equal record elsewhere.
    if notes.has_unknown or transaction.has_unknown:
        transaction.track_unknown().fetch((view.store_name, name), form, stored)


def _with_unknown_members(form: ValueType, stored: bytes, before: bytes) -> Any:
    """Put back the enum members of `before` for which the command has only seen a fallback.

    An enum's `_missing_` may decode a newer release's "refunded" as OTHER. Unless the command has
    changed that field, it must stay "refunded", and not be stored as "other". A list that the
    command has changed is stored as a whole, however, with its fallbacks.
    """
    stored_if_unchanged = rewritten(form, before)
    return form.with_misread(stored, before, stored_if_unchanged)


def _without_dropped(view: EncodedStore, form: ValueType, stored: bytes) -> bytes:
    """Delete the fields in the class's `drops`, once all nodes have those `drops`.

    Until then, the release may be rolled back to one that needs the fields.
    """
    return without_dropped(form, stored) if view.may_drop else stored
