# cython: always_allow_keywords=True
"""A machine's fields and dicts, as its commands see them.

`self.revenue` is a `Field` descriptor, which reads from the machine's `StoredFields`. `self.orders`
is a `StoredDict`, which imitates a dict and decodes only the items that are used. Both leave the
tracking of changes to `StoreView`.

A dict finds keys by equality, but a store finds names by their text. Much of `StoredDict` bridges
that gap: `orders[7.0]` must find the item "7", and a new key must come back from its name
unchanged.

These fields of `StoreView` describe the running command:

- `held` has its mutable values, of which it has assigned those in `set_names`.
- `changes` has its encoded values, with None for a removal.
- `removed` names each item that the command has removed, even if it has set that item again.
- `deadlines` has the deadlines that the command has set, while `ends` has those in the store.
- `updated` names the items that the command has read with `[]`, `get` or `setdefault` while the
  table had any deadline. `_assign_expiring` uses it to tell `hits[ip] += 1` from `hits[ip] = 1`.

If the command may block, `transaction.looks` collects the items that it has read, so that a change
to one wakes it. There, `self.key` stands for the whole machine.

A view must `enter` the command's transaction before its first use, which sets `is_used` and its
`overlay`. `StoreView.fetch` returns a decoded value or GONE. `assign` and `remove` both begin with
`check_write`, which raises if the command may not write. `forget` runs when the command ends.

The keys' form, `names`, converts in both directions with `name(key)` and `key(name)`. Its
`root.fits(key)` tells whether a key has exactly the declared classes, and `classes` lists the
records in its type. The rule `has_exact_values` is False at early levels, at which we must treat
keys as earlier releases did.

`misread` is empty except while `migrate` runs. If a table was stored with a type that the new class
would misread, it maps the store's name to the reasons. `migrate` may then replace the stored items,
but fails if it decodes them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from copy import deepcopy
from datetime import timedelta
from typing import Any, Final, get_args, get_origin

import msgspec
from msgspec.inspect import AnyType, StrType

from pyraft_fast._commands.state.results import StoreChange
from pyraft_fast._native._keyspace import get_untracked, storable
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.expiry import keeps_expiry, warn_unstated
from pyraft_fast.machines._state.key_order import KeyOrder
from pyraft_fast.machines._state.transaction import (
    GONE,
    MachineTransaction,
    Misread,
    StoreView,
    TooManyItems,
)
from pyraft_fast.machines._state.views import Spellings
from pyraft_fast.machines._values.dict_views import (
    TableItems,
    TableKeys,
    TableValues,
    skipping_removed,
)
from pyraft_fast.machines._values.growth import warn_if_long
from pyraft_fast.machines._values.leaves import standard
from pyraft_fast.machines._values.purpose import LEGACY_STORE_LIMITED, STORE_LIMITED
from pyraft_fast.machines._values.table import Table
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

NONE: Final = object()  # in place of an argument that was not given
EXPIRY_SECONDS_MAX: Final = 10**15  # deadlines are signed 64-bit milliseconds
encode_json: Final = msgspec.json.Encoder().encode


def fields_of(machine: Any) -> StoredFields:
    """Return the `StoredFields` of a `Machine`. In compiled code, the result has its C type."""
    fields: StoredFields = machine._fields
    return fields


class Field:
    """The descriptor for a single-value field."""

    def __init__(self, name: str, default: Any) -> None:
        self.name = name
        self.default = default  # as declared in the class

    def __get__(self, machine: Any, kind: Any) -> Any:
        return self if machine is None else fields_of(machine).get(self.name)

    def __set__(self, machine: Any, value: Any) -> None:
        fields_of(machine).set_field(self.name, value)


class StoredFields(StoreView):
    """The fields of a machine that hold one value. One that was never set has its default."""

    def __init__(
        self,
        store_name: str,
        transaction: MachineTransaction,
        forms: dict[str, ValueType],
        defaults: dict[str, Any],
    ) -> None:
        super().__init__(store_name, transaction)
        # Both map a field's name to a form. `forms` has the declared types, and `codecs` the forms
        # with which commands encode and decode. They are the same, unless `_legacy` has replaced
        # `codecs` with forms that write the bytes of an earlier level.
        self.forms = self.codecs = forms
        self.defaults = defaults  # as they are stored
        # The machine's attributes by their stored names, where the two differ.
        self.attributes: dict[str, str] = {}
        # This is an attribute so that `_legacy` can replace it together with `codecs`.
        self.default_of: Callable[[str], Any] = self._default_of
        self._long_fields: set[str] = set()  # the fields whose growth we have warned about

    def warn_growing(self, name: str, value: Any) -> None:
        if name in self._long_fields:
            return
        field = self.attributes.get(name, name)
        if warn_if_long(f"{self.store_name}.{field}", field, value, self.forms[name].kind, None):
            self._long_fields.add(name)

    def _default_of(self, name: str) -> Any:
        return self.defaults.get(name)

    def form_of(self, name: str) -> ValueType:
        return self.forms[name]

    def codec_of(self, name: str) -> ValueType:
        return self.codecs[name]

    def before(self, name: str) -> Any:
        """The stored form of a field, or of its default."""
        stored = self.found(name)
        return self.default_of(name) if stored is None else stored

    def set_field(self, name: str, value: Any) -> None:
        """Set a field.

        An assigned record inherits the unknown fields of the stored one, unless the field's name is
        in `removed`. Assigning None puts it there, so `self.lead = None; self.lead = User()`
        inherits nothing. Only a write with an overlay tracks unknown fields.
        """
        self.assign(name, value)
        if value is None and self.overlay is not None:
            self.removed.add(name)

    def get(self, name: str) -> Any:
        """The value of a field. Raises AttributeError if it is unset and has no default."""
        value = self.fetch(name)
        if value is GONE:
            default = self.default_of(name)
            # Defaults are encoded, so a default of None is bytes here.
            if default is None:
                raise AttributeError(f"{self.store_name}.{name} has no value yet, and no default")
            form = self.codecs[name]
            value = form.fetch(default)
            # Hold the copy, so that `self.tags.append(...)` on a default is stored too. The read of
            # `open_snapshot` (`is_snapshot`) never ends, so it would never release its copies.
            if not form.is_fixed and not self.transaction.is_snapshot:
                self.held[name] = value
        return value


class StoredDict(StoreView):
    """The implementation of a machine's `dict` and `Table` fields.

    `names` is the type of the keys, and `form` that of the values.
    """

    def __init__(
        self, store_name: str, transaction: MachineTransaction, names: ValueType, form: ValueType
    ) -> None:
        super().__init__(store_name, transaction)
        self.names = names
        self.form = self.value_codec = form
        self.has_str_keys = names.kind is str  # the keys are their own names

        # Keys such as (user, article) are common enough to have a fast path, straight to JSON.
        self.plain_parts = _plain_parts(names)
        self._decode_key = msgspec.json.Decoder(names.kind).decode if self.plain_parts else None
        self._plain_name: str | None = None  # the name of the last such key, which needs no check
        self.may_change_keys = _may_change_keys(names)

        self.is_simple = form.is_simple
        # `fetch` returns a stored value of this class without decoding it.
        self.simple_kind = form.kind if form.is_simple else None
        # The machine's attribute for this table.
        self.attribute = store_name.partition(".")[2]
        # If `is_simple`, `__setitem__` stores a `storable` value of this class unchecked. Unlike
        # `simple_kind`, it is None for a type with constraints, which a write must check.
        self.kind = None if form.has_limits else form.kind

        # Equal keys may have different names, and `Spellings` then finds the one in use. With
        # `has_spellings`, the program can write them, like Decimal("10.5") and Decimal("10.50").
        # With `has_changing_text`, another Python or library may write a key differently, as for
        # IPv6.
        is_respelled = names.traits.has_spellings or names.traits.has_changing_text
        # A key may contain a set whose elements `<` cannot sort, such as a set of sets. Below level
        # 10, its name listed those elements in any order.
        is_respelled = is_respelled or names.traits.has_unsortable_sets
        self.spellings = Spellings(self) if is_respelled else None

        # Whether the running command has begun a loop, and whether it has used `items()`. The
        # latter counts as reading every item.
        self.is_iterated = self.has_read_items = False
        # A loop compares this with its value at the loop's start. It rises when a key is removed,
        # when one is added while `is_iterated` is set, and when the command ends.
        self.resizes = 0
        self.has_warned = False  # about a resize during a loop
        # The items that had a deadline when the command assigned them. `capture` warns about them.
        # A call of `expire` or `set(keep_expiry=...)` states the expiry, and takes the item out.
        self.unstated: set[str] = set()
        self.warned_commands: set[str] = set()  # the commands that were warned about `unstated`
        self._has_long_items = False  # whether we have warned about a growing item

    def warn_growing(self, name: str, value: Any) -> None:
        if not self._has_long_items:
            self._has_long_items = warn_if_long(
                f"an item of {self.store_name}",
                self.attribute,
                value,
                self.form.kind,
                self.names.title,
            )

    def form_of(self, name: str) -> ValueType:
        return self.form

    def codec_of(self, name: str) -> ValueType:
        return self.value_codec

    def check_write(self, name: str) -> None:
        """Also check a new key against its type and constraints."""
        StoreView.check_write(self, name)
        # A loop notices a new key through `resizes`. Without a loop, we spare the lookup.
        if self.is_iterated and not self.has(name):
            self.resizes += 1

        # A key that cannot be decoded from its name would break every later loop over the table. A
        # tuple of plain strings and ints needs no such check.
        if name == self._plain_name:
            return
        # We check the round trip only in the write pipeline, where one node decides for all.
        checks_round_trip = not self.names.is_simple and self.transaction.captured is not None
        if (checks_round_trip or self.names.has_limits) and not self.has(name):
            try:
                key = self.key_of(name)
                if self.names.has_limits:
                    is_legacy = not self.transaction.rules.has_exact_values
                    # This encodes the key only to check its constraints.
                    self.names.root.lower(key, LEGACY_STORE_LIMITED if is_legacy else STORE_LIMITED)
                # The key that a loop decodes from `name` must find the item, so it must give `name`
                # again. Keys like Decimals are exempt, because `Spellings` finds 10.50 by 10.5. A
                # key type that also `has_changing_text` is not exempt.
                has_one_name = (
                    self.spellings is None
                    or self.names.traits.has_changing_text
                    or not self.names.traits.has_spellings
                )
                if checks_round_trip and has_one_name and self.names.name(key) != name:
                    raise msgspec.ValidationError(f"it would come back as {key!r:.100}")
            except msgspec.DecodeError as error:
                raise CommandError(
                    f"{self.transaction.command} cannot use {name!r} as a key of "
                    f"{self.store_name}: {error}"
                ) from None

    def remove(self, name: str) -> None:
        """Also count the resize, so that a running loop warns and skips the removed key."""
        StoreView.remove(self, name)
        self.resizes += 1

    def name_of(self, key: Any) -> str:
        """Return the name under which to store a key. Raises TypeError for a wrong simple type.

        If an equal key is stored in another spelling, this is that item's name.
        """
        if type(key) is str and self.has_str_keys:
            return key
        if self._is_plain_tuple(key):
            return self._name_of_plain(key)

        names = self.names
        if type(key) is not names.kind and self.transaction.rules.has_exact_values:
            # Turn a number of numpy, or a subclass without data of its own, into the plain value.
            key = standard(key)
        if names.is_simple and type(key) is not names.kind:
            raise TypeError(
                f"keys of {self.store_name} are {names.title}, not {type(key).__name__}"
            )
        name = names.name(key)

        if self.may_change_keys:
            self._warn_changed_key(key, name)
        elif names.classes and not names.root.fits(key):
            self._warn_other_class(key)
        if self.spellings is not None and not self.has(name):
            return self.spellings.find(key, name)
        return name

    def _warn_other_class(self, key: Any) -> None:
        """Run a key through its codec, which warns if it only looks like the declared record."""
        with suppress(msgspec.ValidationError, TypeError, ValueError):
            self.names.plain(key, False)

    def _warn_changed_key(self, key: Any, name: str) -> None:
        try:
            back = self.key_of(name)
        except (msgspec.DecodeError, TypeError):
            return  # `check_write` refuses it
        if back != key:
            self.may_change_keys = False  # one warning is enough
            logger.warning(
                "the key %.100r of %s will come back as %.100r: declare the keys' exact type",
                key,
                self.store_name,
                back,
            )

    def _is_plain_tuple(self, key: Any) -> bool:
        kinds = self.plain_parts
        if not kinds or type(key) is not tuple or len(key) != len(kinds):
            return False
        for at in range(len(kinds)):  # noqa: SIM110  # a compiled method cannot have a generator
            if type(key[at]) is not kinds[at]:
                return False
        return True

    def _name_of_plain(self, key: tuple[Any, ...]) -> str:
        encoded = encode_json(key)
        name = self._plain_name = encoded.decode("utf-8")
        return name

    def find_name(self, key: Any) -> str | None:
        """Return the name to look up, or None if the key cannot equal any of the declared type.

        This is more lenient than `name_of`, since `None in self.orders` must simply be false.
        """
        kind = self.names.kind
        if self._is_plain_tuple(key):
            return self._name_of_plain(key)
        # As in a dict, (1.0, 2.0) finds (1, 2), although its text differs. This holds at all
        # levels.
        if type(key) is tuple and not self.names.root.fits(key):
            return self.name_of(_with_integers(key))
        if type(key) is float and not self.names.is_simple and not self.names.root.fits(key):
            # With exact values, 9.0 finds the 9 of `int | None`.
            is_exact = self.transaction.rules.has_exact_values
            return self.name_of(_with_integers(key) if is_exact else key)
        if type(key) is kind or not self.names.is_simple:
            return self.name_of(key)

        # The keys have a simple type, and this one has another. Like a dict, we raise TypeError if
        # it is unhashable.
        hash(key)
        if kind is str and isinstance(key, str):  # `str` would give the name of an enum's member
            return str.__str__(key)
        try:
            return self.name_of(kind(key)) if kind(key) == key else None  # as 1.0 and True equal 1
        except (TypeError, ValueError, OverflowError):
            return None

    def key_of(self, name: str) -> Any:
        """The key that is stored under a name."""
        if self._decode_key is not None:
            try:
                return self._decode_key(name)
            except msgspec.DecodeError:
                pass  # another release has stored it, and the general way says what is wrong
        return name if self.has_str_keys else self.names.key(name)

    def has(self, name: str) -> bool:
        """Whether an item exists, without decoding it."""
        if not self.is_used:
            self.enter()
        if self.transaction.looks is not None:
            self.transaction.looks.append((self.store_name, name))
        return self.exists(name)

    def exists(self, name: str) -> bool:
        """Like `has`, for a command that has called `walk` and so need not record single items."""
        if self.held and name in self.held:
            return True
        if self.changes and name in self.changes:
            return self.changes[name] is not None
        return self.was_there(name)

    def was_there(self, name: str) -> bool:
        """Whether an item existed before this command."""
        if self.overlay is not None:
            return self.overlay.has(name)
        return (self.store.find(name) if self.ends else get_untracked(self.data, name)) is not None

    def __getitem__(self, key: Any) -> Any:
        name = self.find_name(key)
        if name is None or (value := self.fetch(name)) is GONE:
            raise KeyError(key)
        if self.deadlines or self.has_deadlines():
            self.updated.add(name)
        return value

    def get(self, key: Any, default: Any = None) -> Any:
        """Like `dict.get`."""
        name = self.find_name(key)
        if name is None:
            return default
        value = self.fetch(name)
        if value is GONE:
            return default
        if self.deadlines or self.has_deadlines():
            self._note_read(name, value, True)
        return value

    def _note_read(self, name: str, value: Any, is_get: bool) -> None:
        """Count a `get` or `setdefault` as a read, so that an assignment may keep the deadline.

        `is_get` tells which of the two was called. At the newest level, both count for any value,
        as `[]` does at all levels. At earlier levels, a write that every node runs must decide as
        earlier releases did. They also kept the deadline of a str, bytes or tuple that was
        extended, but only if it was read with `[]`. In an old log, only a `get` of a number counts
        here.
        """
        if self.transaction.rules.counts_as_read(self, value, is_get):
            self.updated.add(name)

    def __contains__(self, key: Any) -> bool:
        name = self.find_name(key)
        return name is not None and self.has(name)

    def __setitem__(self, key: Any, value: Any) -> None:
        name = self.name_of(key)
        if not self.is_used:
            self.enter()
        if (self.deadlines or self.has_deadlines()) and self.deadline_of(name) is not None:
            self._assign_expiring(name, value)
        # Only `assign` drops the item's entry in `deadlines`, and moves a removed item to the end.
        elif self.deadlines or self.removed:
            self.assign(name, value)
        elif self.is_simple and type(value) is self.kind and storable(value):
            # This is `assign` for a str or number that needs no encoding.
            self.check_write(name)
            self.changes[name] = value
            if self.key_order is not None:
                self.key_order.put(name)
        else:
            self.assign(name, value)

    def _assign_expiring(self, name: str, value: Any) -> None:
        """Assign to an item that has a deadline, and guess whether that deadline should stay.

        As in Redis, an increment keeps it and a replacement removes it. So it stays only if the
        command has read the item, and `keeps_expiry` finds one of two cases: both values are
        numbers, dates or timedeltas (`hits[ip] += 1`), or they are the same mutable container
        (`tags[id] += [tag]`). Assigning a text, bool, enum or record removes the deadline.

        A loop over `items()` counts as reading every item. `in`, `keys()` and `values()` do not.
        """
        # Earlier levels have their own rule, which gives True or False here. The newest gives None.
        overruled = self.transaction.rules.overrule_expiry(self, name, value)
        keep_expiry = False
        if overruled is not None:
            keep_expiry = overruled
        elif self.has(name):  # or else it has expired, and this is a new item
            self.unstated.add(name)
            if name in self.updated or self.has_read_items:
                keep_expiry = keeps_expiry(self.fetch(name), value)
        self._replace(name, value, keep_expiry)

    def _replace(self, name: str, value: Any, keep_expiry: bool) -> None:
        deadline = self.deadline_of(name) if keep_expiry else None
        self.assign(name, value)
        if deadline is not None:
            self.deadlines[name] = deadline

    def __delitem__(self, key: Any) -> None:
        self.remove(self._existing(key))

    def _existing(self, key: Any) -> str:
        name = self.find_name(key)
        if name is None or not self.has(name):
            raise KeyError(key)
        return name

    def forget(self) -> None:
        """Also end the command's loops, and drop the key spellings that it used."""
        StoreView.forget(self)
        self.is_iterated = self.has_read_items = False
        self.resizes += 1
        if self.unstated:
            self.unstated.clear()
        if self.spellings is not None:
            self.spellings.asked.clear()

    def walk(self) -> None:
        """Record that the command depends on all items."""
        if not self.is_used:
            self.enter()
        if self.transaction.looks is not None:
            self.transaction.looks.append(self.key)
        if self.overlay is not None:
            self.overlay.walk()

    def check_size(self) -> None:
        """Raise TooManyItems if `migrate` goes through a table of more than `walk_max` items.

        A small `migrate` runs like any write: it occupies the leader, and its changes go into one
        log entry. A loop could change every item. After this exception, the migration refuses the
        machine's writes, and runs `migrate` again without the limit.
        """
        if self.transaction.walk_max and len(self.data) > self.transaction.walk_max:
            self.transaction.stop_migrate(TooManyItems())

    def in_order(self, backwards: bool = False) -> Iterator[str]:
        """The names of all items as of this moment, oldest first.

        Nothing is copied, since the stored items stay as they are until the command is done.
        """
        self.walk()
        self.check_size()
        key_order = self._find_key_order()
        return self.stored_names(backwards) if key_order is None else key_order.names(backwards)

    def _find_key_order(self) -> KeyOrder | None:
        """The command's `KeyOrder`, or None while the stored names need no correction."""
        # `stored_names` skips expired items by itself. But a `KeyOrder` remembers the count and the
        # first live name, so that repeated calls need not pass the expired items again.
        if self.key_order is None and (self.changes or self.set_names or self.has_due()):
            self.key_order = KeyOrder(self)
        return self.key_order

    def stored_names(self, backwards: bool) -> Iterator[str]:
        """The names of the items that existed before this command."""
        if self.overlay is not None:
            return self.overlay.names(backwards)
        names: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        return filter(self.store.check_ttl, names) if self.has_due() else names

    def count_stored(self) -> int:
        """How many items existed before this command."""
        return self.store.live_count() if self.overlay is None else self.overlay.count()

    def keys_of(self, names: Iterator[str]) -> Iterator[Any]:
        """The keys that are stored under these names."""
        if self.misread:
            names = map(self._refuse_misread_key, names)
        if self.has_str_keys:
            return names
        return map(self.read_key, names)

    def _refuse_misread_key(self, name: str) -> str:
        """Return `name`, but stop `migrate` if the table's keys were stored with an unfit type.

        We do not examine the key. It is trusted only if `migrate` has written the item itself.
        """
        if name not in self.set_names and name not in self.changes:
            # Each reason begins with a path, which is like "orders.keys()" if it concerns the keys.
            for reason in self.misread[self.store_name]:
                if reason.startswith(f"{self.store_name.partition('.')[2]}.keys()"):
                    self.transaction.stop_migrate(Misread(reason))
        return name

    def read_key(self, name: str) -> Any:
        """Like `key_of`, inside a command. Raises TryAgain for a key of another release."""
        try:
            return self.key_of(name)
        except (msgspec.ValidationError, ValueError) as error:
            transaction = self.transaction
            refusal = transaction.unreadable(
                transaction.command, f"a key of {self.store_name}", error
            )
            raise transaction.deferred(refusal) from None

    def warn_loop(self) -> None:
        """Warn once that keys were added or removed during a loop.

        A dict would raise, but released programs rely on the loop going on.
        """
        self.walk()  # raises if the command has ended
        if not self.has_warned:
            self.has_warned = True
            logger.warning(
                "%s adds or removes keys of %s during a loop, which Python's dict does not allow; "
                "loop over a list() of it",
                self.transaction.command,
                self.store_name,
            )

    def has_due(self) -> bool:
        """Whether an item may have expired that the store, and so its indexes, still contain."""
        if self.overlay is not None and self.overlay.has_due():
            return True
        return bool(self.ends) and self.store.has_due

    def due_names(self, count_max: int) -> list[str] | None:
        """Return the expired items, or None if that means looking at more than `count_max`."""
        overlay = self.overlay
        in_flight = overlay.deadlines if overlay is not None and overlay.has_due() else {}
        names = self.store.due_candidates(count_max - len(in_flight))
        if names is None:
            return None
        return [name for name in names.union(in_flight) if not self.was_there(name)]

    def __iter__(self) -> Iterator[Any]:
        return skipping_removed(self, self.keys_of(self.in_order()))

    def __reversed__(self) -> Iterator[Any]:
        return skipping_removed(self, self.keys_of(self.in_order(backwards=True)))

    def __len__(self) -> int:
        self.walk()
        key_order = self._find_key_order()
        return self.count_stored() if key_order is None else key_order.count()

    def keys(self) -> Any:
        """Like `dict.keys`."""
        return TableKeys(self)

    def values(self) -> Any:
        """Like `dict.values`. For keeping deadlines, this does not count as reading the items."""
        return TableValues(self)

    def items(self) -> Any:
        """Like `dict.items`. For keeping deadlines, a loop over it counts as reading all items."""
        return TableItems(self)

    def pop(self, key: Any, default: Any = NONE) -> Any:
        """Remove an item and return it."""
        name = self.find_name(key)
        if name is not None and (value := self.fetch(name)) is not GONE:
            self.remove(name)
            return value
        if default is NONE:
            raise KeyError(key)
        return default

    def popitem(self) -> tuple[Any, Any]:
        """Remove the newest item and return it."""
        for key in reversed(self):
            return key, self.pop(key)
        raise KeyError(f"{self.store_name} is empty")

    def setdefault(self, key: Any, default: Any = None) -> Any:
        """The value of an item, which is set first if there is none."""
        name = self.name_of(key)
        value = self.fetch(name)
        if value is GONE:
            self.assign(name, default)
            return default
        if self.deadlines or self.has_deadlines():
            self._note_read(name, value, False)
        return value

    def update(
        self, other: Mapping[Any, Any] | Iterable[tuple[Any, Any]] = (), **more: Any
    ) -> None:
        """Set several items."""
        for key, value in dict(other, **more).items():
            self[key] = value

    def clear(self) -> None:
        """Remove all items."""
        names = self.in_order()
        if self._tracks_single_items():
            for name in names:
                self.remove(name)
            return

        # Nothing needs to hear of each item, so we do the work of `remove` in bulk.
        gone = dict.fromkeys(names)
        if gone:
            self.check_write(next(iter(gone)))
            self.changes.update(gone)
            self.removed.update(gone)
            self.updated.clear()
            self.key_order = None
            self.resizes += 1

    def _tracks_single_items(self) -> bool:
        """Whether `clear` must call `remove` for each item, and cannot just note all names."""
        # `remove` discards the command's copy, change and deadline of an item. It also refuses an
        # item in `retyped`, which may not be written while other nodes declare another type.
        if self.held or self.changes or self.deadlines or self.retyped:
            return True
        # The command's index queries and its savepoint must be told of each removal.
        if self.own_changes is not None or self.transaction.savepoint is not None:
            return True
        # The shortcut is confined to the write pipeline, where one node decides for all.
        return self.overlay is None

    def copy(self) -> dict[Any, Any]:
        """A dict with the same items."""
        return dict(self.items())

    def __or__(self, other: Any) -> Any:
        return self.copy() | (other.copy() if isinstance(other, Table) else other)

    def __ror__(self, other: Any) -> Any:
        return other | self.copy()

    def __ior__(self, other: Any) -> Any:
        self.update(other)
        return self

    def __copy__(self) -> dict[Any, Any]:
        return self.copy()

    def __deepcopy__(self, memo: dict[int, Any]) -> dict[Any, Any]:
        return deepcopy(self.copy(), memo)

    def __eq__(self, other: object) -> bool:
        return self.copy() == (other.copy() if isinstance(other, StoredDict) else other)

    def __repr__(self) -> str:
        return repr(self.copy()) if self.transaction.is_open else f"<{self.store_name}>"

    # Expiry

    def set(self, key: Any, value: Any, *, keep_expiry: bool) -> None:
        """Set an item. With `keep_expiry` its deadline stays; otherwise it never expires."""
        name = self.name_of(key)
        self._replace(name, value, keep_expiry and self.has(name))
        self.unstated.discard(name)

    def capture(self, captured: list[StoreChange]) -> None:
        """Also warn, once per command name, if we had to guess an assigned item's expiry."""
        StoreView.capture(self, captured)
        command = self.transaction.command
        if not self.unstated or command in self.warned_commands:
            return
        for name in self.unstated:
            if self.changes.get(name) is not None:
                self.warned_commands.add(command)
                warn_unstated(command, self.store_name, self.attribute, name in self.deadlines)
                return

    def expire(self, key: Any, seconds: float | None) -> None:
        """Expire an item after `seconds`; None removes its expiry. Raises KeyError."""
        name = self._existing(key)
        if isinstance(seconds, timedelta):
            raise TypeError("expire takes a number of seconds: call .total_seconds()")
        if not self.transaction.may_change():
            raise self.transaction.refuse(f"the end of {self.store_name}[{name!r}]")
        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)

        store = self.transaction.store
        is_too_long = seconds is not None and seconds > EXPIRY_SECONDS_MAX
        # A write in an old log must give the result that it had without this cap.
        if is_too_long and self.transaction.rules.computes_writes:
            seconds = EXPIRY_SECONDS_MAX  # `sys.maxsize` or infinity for "never"
        ms = None if seconds is None else max(0, round(seconds * 1000))
        self.deadlines[name] = None if ms is None else store.now_ms + ms
        self.unstated.discard(name)

    def seconds_left(self, key: Any) -> float | None:
        """The time until an item expires, or None if it never does. Raises KeyError."""
        name = self._existing(key)
        deadline = self.deadline_of(name)
        return None if deadline is None else max(0, self.transaction.store.left_ms(deadline)) / 1000

    def deadline_of(self, name: str) -> int | None:
        """An item's deadline, including the running command's changes."""
        if name in self.deadlines:
            return self.deadlines[name]
        if name in self.set_names or name in self.changes:
            return None
        return self.stored_deadline(name)


Table.register(StoredDict)


def _may_change_keys(names: ValueType) -> bool:
    """Whether a key may come back changed from its name: 7 and "7" share one in `int | str`."""
    traits = names.traits
    # A key that is a string is stored without quotes, so it can look like the JSON of another key.
    takes_any_text = traits.takes_text and StrType in traits.kinds and not traits.is_foreign
    return takes_any_text or traits.has_mixed_scalars or AnyType in traits.kinds


def _plain_parts(names: ValueType) -> tuple[type, ...]:
    """The classes in a key such as `tuple[str, int]`. Empty unless all are `int` or `str`."""
    parts = get_args(names.kind)
    is_plain = get_origin(names.kind) is tuple and not names.has_limits
    return parts if is_plain and all(part in (int, str) for part in parts) else ()


def _with_integers(key: Any) -> Any:
    """The key with (1, 2) in place of (1.0, 2.0), which is equal."""
    if type(key) is tuple:
        return tuple(map(_with_integers, key))
    return int(key) if type(key) is float and key.is_integer() else key
