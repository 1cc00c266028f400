# cython: always_allow_keywords=True
"""The object that a command finds in `self.orders`: it imitates a dict, whose items may expire.

Most methods turn a key into its name, and then call `fetch`, `has`, `assign` or `remove`, so only
the items in use are decoded.

Assigning another value does not say whether an item keeps its deadline, so the write must state
that with `set` or `expire`. Earlier levels guess from the reads that lookups note in `read_names`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import deepcopy
from datetime import timedelta
from typing import Any, Final

from pyraft_fast._native._borrow import Loop
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import storable
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.scans import ScannableView
from pyraft_fast.machines._state.store_view import GONE, StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._state.write_set import WriteSet
from pyraft_fast.machines._values.dict_views import (
    TableItems,
    TableKeys,
    TableValues,
    skipping_removed,
)
from pyraft_fast.machines._values.growth import warn_if_long
from pyraft_fast.machines._values.table import Table
from pyraft_fast.machines._values.value_type import ValueType

NOT_GIVEN: Final = sentinel("NOT_GIVEN")  # in place of an argument that was not given
EXPIRY_SECONDS_MAX: Final = 10**15  # deadlines are signed 64-bit milliseconds


class StoredDict(ScannableView):
    """The implementation of a machine's `dict` and `Table` fields. `form` is the values' type."""

    def __init__(
        self, store_name: str, transaction: MachineTransaction, key_form: ValueType, form: ValueType
    ) -> None:
        super().__init__(store_name, transaction, key_form)
        self.attribute = store_name.partition(".")[2]  # the table's name in its machine
        self.form = form
        self.value_codec = form  # at earlier levels, `_legacy` puts their variant of `form` here
        self.is_simple = form.is_simple
        self.simple_kind = form.kind if form.is_simple else None
        self._unconstrained_class = None if form.has_limits else form.kind

        # Whether the running command has used `items()`, which counts as reading every item. At
        # earlier levels, an item that was read keeps its expiry in `table[key] = count + 1`.
        self.has_read_items = False
        self._has_long_items = False  # whether we have warned about a growing item

    # The methods of a dict

    def __getitem__(self, key: Any) -> Any:
        name = self.find_name(key)
        if name is None or (value := self.fetch(name)) is GONE:
            raise KeyError(key)
        if self.deadlines or self.has_deadlines():
            self.read_names.add(name)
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

    def __contains__(self, key: Any) -> bool:
        name = self.find_name(key)
        return name is not None and self.has(name)

    def __setitem__(self, key: Any, value: Any) -> None:
        name = self.name_of(key)
        if not self.is_used:
            self.enter()
        if (self.deadlines or self.has_deadlines()) and self.deadline_of(name) is not None:
            self._assign_expiring(name, value)
        elif self.deadlines or self.removed:
            # The fast path would not drop a pending deadline, or move a removed item to the end.
            self.assign(name, value)
        elif self.is_simple and type(value) is self._unconstrained_class and storable(value):
            # The fast path is `assign` for a str or number that needs no encoding. `storable` rules
            # out those that msgpack cannot carry, such as an int of more than 64 bits.
            self.check_write(name)
            self.changes[name] = value
            if self.key_order is not None:
                self.key_order.put(name)
        else:
            self.assign(name, value)

    def update(
        self, other: Mapping[Any, Any] | Iterable[tuple[Any, Any]] = (), **more: Any
    ) -> None:
        """Set several items."""
        for key, value in dict(other, **more).items():
            self[key] = value

    def __delitem__(self, key: Any) -> None:
        self.remove(self._existing_name(key))

    def _existing_name(self, key: Any) -> str:
        name = self.find_name(key)
        if name is None or not self.has(name):
            raise KeyError(key)
        return name

    def pop(self, key: Any, default: Any = NOT_GIVEN) -> Any:
        """Remove an item and return it."""
        name = self.find_name(key)
        if name is not None and (value := self.fetch(name)) is not GONE:
            self.remove(name)
            return value
        if default is NOT_GIVEN:
            raise KeyError(key)
        return default

    def popitem(self) -> tuple[Any, Any]:
        """Remove the newest item and return it."""
        for key in reversed(self):
            return key, self.pop(key)
        raise KeyError(f"{self.store_name} is empty")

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
            self.read_names.clear()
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
        # Only a write in the pipeline, which has an overlay, removes items in bulk.
        return self.overlay is None

    def __iter__(self) -> Iterator[Any]:
        return self._loop_keys(False)

    def __reversed__(self) -> Iterator[Any]:
        return self._loop_keys(True)

    def __len__(self) -> int:
        self.note_full_scan()
        key_order = self._find_key_order()
        return self.count_stored() if key_order is None else key_order.count()

    def keys(self) -> Any:
        """Like `dict.keys`."""
        return TableKeys(self)

    def values(self) -> Any:
        """Like `dict.values`."""
        return TableValues(self)

    def items(self) -> Any:
        """Like `dict.items`."""
        return TableItems(self)

    def copy(self) -> dict[Any, Any]:
        """A dict with the same items."""
        items = dict(self.items())
        if self.spellings is not None and len(items) < len(self):
            self.spellings.refuse_equal_keys("a copy would lose some of them")
        return items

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

    # Loops, and the work of the dict views

    def _loop_keys(self, backwards: bool) -> Iterator[Any]:
        keys = self.keys_of(self.in_order(backwards))
        self.is_iterated = True
        return skipping_removed(self, keys)

    def loop_values(self, backwards: bool) -> Iterator[Any]:
        """Iterate over the values."""
        return self._loop(backwards, None)

    def loop_items(self, backwards: bool) -> Iterator[tuple[Any, Any]]:
        """Iterate over the pairs of key and value."""
        self.has_read_items = True
        if self.has_str_keys:
            return self._loop(backwards, str)
        if self.key_form.is_simple:  # such as ints
            return self._loop(backwards, getattr(self.key_form, "key"))  # noqa: B009 - cpdef
        # `read_key` raises TryAgain if another release has stored a key that we cannot read.
        return self._loop(backwards, self.read_key)

    def fetch_item(self, name: str) -> tuple[Any, Any]:
        """Return the key and value of an existing item, as `items()` would."""
        self.has_read_items = True
        return name if self.has_str_keys else self.read_key(name), self.fetch(name)

    def _loop(self, backwards: bool, key_of: Callable[[str], Any] | None) -> Iterator[Any]:
        """Iterate over the values, or over the items if `key_of` turns names into keys.

        The transaction holds each mutable value that is fetched, since the command may change it in
        place. A search through a million items must not hold them all. So `Loop` inspects the
        objects that a value consists of, and forgets it if the command has neither changed nor kept
        it. Without `classes` it forgets none.
        """
        names = self.in_order(backwards)
        may_forget = self._has_inspectable_values() and not self._needs_unchanged_values()
        classes = self.form.classes if may_forget else None
        self.is_iterated = True
        return Loop(self, names, key_of, classes, self.form.traits.immutable_classes)

    def _has_inspectable_values(self) -> bool:
        """Whether the transaction holds values of this type, and `Loop` can see their changes."""
        if self.form.is_fixed:  # they cannot change in place, and so are not held
            return False
        if self.form.traits.is_opaque:  # they have a mutable class that we cannot look into
            return False
        if not self.form.traits.has_changing_hashables:
            return True
        # An opaque class with a hash may change in place too. But up to level 9, it counts as
        # immutable: `value_codec` then lacks this trait, and may even be fixed.
        return not (self.value_codec.is_fixed or self.value_codec.traits.has_changing_hashables)

    def _needs_unchanged_values(self) -> bool:
        """Whether the running command must hold even the values that it does not change."""
        # While one machine calls another through `self.other(...)`, a savepoint refers to every
        # value that it might have to restore.
        if self.transaction.savepoint is not None:
            return True
        # If stored items lack a generated default, a write in the pipeline must store those that it
        # has seen, or the next decoding would make up other values.
        return self.is_incomplete and self.overlay is not None

    # Expiry

    def set(self, key: Any, value: Any, *, keep_expiry: bool) -> None:
        """Set an item. With `keep_expiry` its deadline stays; otherwise it never expires."""
        name = self.name_of(key)
        self._replace(name, value, keep_expiry and self.has(name))
        self.unstated_expiries.discard(name)

    def expire(self, key: Any, seconds: float | None) -> None:
        """Expire an item after `seconds`; None removes its expiry. Raises KeyError."""
        name = self._existing_name(key)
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
        self.unstated_expiries.discard(name)

    def seconds_left(self, key: Any) -> float | None:
        """The time until an item expires, or None if it never does. Raises KeyError."""
        name = self._existing_name(key)
        deadline = self.deadline_of(name)
        return None if deadline is None else max(0, self.transaction.store.left_ms(deadline)) / 1000

    def deadline_of(self, name: str) -> int | None:
        """An item's deadline, including the running command's changes."""
        if name in self.deadlines:
            return self.deadlines[name]
        if name in self.assigned_names or name in self.changes:
            return None
        return self.stored_deadline(name)

    def _note_read(self, name: str, value: Any, is_get: bool) -> None:
        """Count a `get` or `setdefault` as a read, for `_assign_expiring`.

        At earlier levels, a write that every node runs counts them only for some types of values.
        `table[key]` counts at every level, so `__getitem__` does not ask the rules.
        """
        if self.transaction.rules.counts_as_read(self, value, is_get):
            self.read_names.add(name)

    def _assign_expiring(self, name: str, value: Any) -> None:
        """Assign to an item that has a deadline, which stays until the command states another."""
        keep_expiry = self.transaction.rules.overrule_expiry(self, name, value)
        # Writing back the item's own object is a change in place, so there is nothing to state.
        if (
            keep_expiry is None
            and self.held.get(name, GONE) is value
            and entry_allows(WHOLE_VALUES)
        ):
            keep_expiry = True
        is_unstated = keep_expiry is None and self.has(name)  # or else the item has expired
        self._replace(name, value, keep_expiry or is_unstated)
        if is_unstated:
            self.unstated_expiries.add(name)

    def _replace(self, name: str, value: Any, keep_expiry: bool) -> None:
        deadline = self.deadline_of(name) if keep_expiry else None
        self.assign(name, value)
        if deadline is not None:
            self.deadlines[name] = deadline

    # Overrides of the base classes

    def form_of(self, name: str) -> ValueType:
        return self.form

    def codec_of(self, name: str) -> ValueType:
        return self.value_codec

    def check_write(self, name: str) -> None:
        """Also check a new key."""
        StoreView.check_write(self, name)

        # Strings, numbers and plain tuples of them always come back from their names. `_plain_name`
        # is the name last made from a tuple of ints and strs without constraints.
        if (self.key_form.has_limits or not self.key_form.is_simple) and name != self._plain_name:
            self.check_new_key(name)

    def remove(self, name: str) -> None:
        """Also count the resize, so that a running loop skips the removed key."""
        StoreView.remove(self, name)
        self.resizes += 1

    def unstated_expiry_error(self) -> Exception:
        return CommandError(
            f"{self.transaction.command} assigns to an item of {self.store_name} that has a "
            "deadline, and does not say what becomes of it. To keep it, write "
            f"self.{self.attribute}.set(key, value, keep_expiry=True); to remove it, pass "
            "keep_expiry=False"
        )

    def forget(self) -> None:
        """Also end the command's loops, and drop the key spellings that it used."""
        WriteSet.forget(self)
        self.is_iterated = self.has_read_items = False
        self.resizes += 1
        if self.spellings is not None:
            self.spellings.asked.clear()

    def warn_growing(self, name: str, value: Any) -> None:
        if not self._has_long_items:
            self._has_long_items = warn_if_long(
                f"an item of {self.store_name}",
                self.attribute,
                value,
                self.form.kind,
                self.key_form.title,
            )


Table.register(StoredDict)
