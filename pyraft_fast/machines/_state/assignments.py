"""Assignments to a machine's dicts, as in `batch, self.pending = self.pending, {}`.

In Python an assignment binds the name and leaves the old dict alone, so `batch` keeps its items.
Here too, the attribute names the new dict for the rest of the command. The stored table gets the
new items only when the command has returned.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from copy import deepcopy
from typing import Any

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.containers import CounterTable, DefaultTable
from pyraft_fast.machines._state.owner import StateOwner
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.table import Table


@Table.register
class AssignedDict:
    """An ordinary dict that was assigned to a field, with the methods of a `Table` added.

    `Table` is the public type of a dict whose items can expire. In `ttls`, None means never.
    """

    def __init__(self, table: StoredDict, items: dict[Any, Any]) -> None:
        self.table = table
        self.plain = items
        self.ttls: dict[Any, float | None] = {}  # in seconds, where the command has stated them
        self.unstated_keys: set[Any] = set()  # like a table's `unstated_expiries`

    def __getattr__(self, name: str) -> Any:
        return getattr(self.plain, name)

    def __setitem__(self, key: Any, value: Any) -> None:
        if self._needs_word_on_expiry(key, value):
            if self.table.transaction.refuses_mistakes():
                self.unstated_keys.add(key)
            elif self.plain.get(key) is not value:  # at earlier levels, `+=` on a list keeps it
                del self.ttls[key]
        self.plain[key] = value

    def _needs_word_on_expiry(self, key: Any, value: Any) -> bool:
        """Whether an item has a deadline, and gets another value than its own mutable object."""
        if self.ttls.get(key) is None:
            return False
        is_written_back = self.plain.get(key) is value and not self.table.form.is_fixed
        return not (is_written_back and entry_allows(WHOLE_VALUES))

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        """Like `dict.update`. Replacing an item counts as an assignment."""
        if not self.ttls or isinstance(self.plain, Counter):  # a Counter adds to its items
            self.plain.update(*args, **kwargs)
            return
        items = dict(*args, **kwargs)
        if self.table.transaction.refuses_mistakes():
            self.unstated_keys.update(
                key for key in items if self._needs_word_on_expiry(key, items[key])
            )
        else:
            self._forget_expiries(key for key in items if self.plain.get(key) is not items[key])
        self.plain.update(items)

    def __ior__(self, other: Any) -> AssignedDict:
        if isinstance(self.plain, Counter):
            # It keeps the larger of two counts, and removes those that are not positive.
            self.plain |= _unwrapped(other)
            self._forget_expiries(self.ttls.keys() - self.plain.keys())
        else:
            self.update(_unwrapped(other))
        return self

    def __delitem__(self, key: Any) -> None:
        del self.plain[key]
        self._forget_expiries([key])

    def pop(self, key: Any, *default: Any) -> Any:
        """Like `dict.pop`."""
        value = self.plain.pop(key, *default)
        self._forget_expiries([key])
        return value

    def popitem(self, *args: Any, **kwargs: Any) -> tuple[Any, Any]:
        """Like `dict.popitem`. The arguments are for an OrderedDict."""
        key, value = self.plain.popitem(*args, **kwargs)
        self._forget_expiries([key])
        return key, value

    def clear(self) -> None:
        """Like `dict.clear`."""
        self.plain.clear()
        self._forget_expiries(list(self.ttls))

    def _forget_expiries(self, removed_keys: Iterable[Any]) -> None:
        """Keep new items with these keys from inheriting the expiries of the removed ones."""
        transaction = self.table.transaction
        # Below this rule's level, other nodes may let the new item inherit the expiry. A write that
        # every node runs must then do so here too.
        if transaction.rules.forgets_removed_expiries or not transaction.is_replicated_write():
            for key in removed_keys:
                self.ttls.pop(key, None)
                self.unstated_keys.discard(key)

    def __copy__(self) -> dict[Any, Any]:
        return self.plain.copy()

    def __deepcopy__(self, memo: dict[int, Any]) -> dict[Any, Any]:
        return deepcopy(self.plain, memo)

    def set(self, key: Any, value: Any, *, keep_expiry: bool) -> None:
        """Like `Table.set`."""
        if not (keep_expiry and key in self.plain):
            self.ttls[key] = None
        self.plain[key] = value
        self.unstated_keys.discard(key)

    def expire(self, key: Any, seconds: float | None) -> None:
        """Like `Table.expire`."""
        self.seconds_left(key)  # raises KeyError for a missing key
        self.ttls[key] = seconds
        self.unstated_keys.discard(key)

    def seconds_left(self, key: Any) -> float | None:
        """Like `Table.seconds_left`."""
        if key not in self.plain:
            raise KeyError(key)
        return self.ttls.get(key)


def _forward(name: str) -> Callable[..., Any]:
    """Return a method that passes the operator `name` on to the wrapped dict."""

    def method(self: AssignedDict, *args: Any) -> Any:
        found = getattr(self.plain, name, lambda *_: NotImplemented)(*map(_unwrapped, args))
        if found is not self.plain:
            return found

        # This was an operator like `-=`. Those of a Counter remove counts that are not positive.
        if isinstance(found, Counter):
            self._forget_expiries(self.ttls.keys() - found.keys())
        return self  # the attribute must keep the wrapper, with its `ttls`

    return method


# Python looks up operators in the class, without asking `__getattr__`.
for _name in (
    "getitem",
    "contains",
    "iter",
    "reversed",
    "len",
    "eq",
    "repr",
    "or",
    "ror",
    "add",
    "sub",
    "and",
    "pos",
    "iadd",
    "isub",
    "iand",
):
    setattr(AssignedDict, f"__{_name}__", _forward(f"__{_name}__"))


def _unwrapped(value: Any) -> Any:
    return value.plain if type(value) is AssignedDict else value


class Assignments:
    """The dicts that the running command has assigned."""

    def __init__(self) -> None:
        # By store name: the table, the attributes of its machine, and its name among them.
        self._places: dict[str, tuple[StoredDict, dict[str, Any], str]] = {}

    def assign(self, store_name: str, attributes: dict[str, Any], name: str, value: Any) -> None:
        """Let a machine's attribute name another dict."""
        # After the command's first assignment, the attribute may no longer name the table.
        table = self._places[store_name][0] if store_name in self._places else attributes[name]
        # Replacing a dict depends on all its items. This also joins the table to the transaction.
        table.note_full_scan()
        if not table.transaction.is_write:
            raise table.transaction.refuse(store_name)
        attributes[name] = _adopt(table, value)
        self._places[store_name] = table, attributes, name

    def value_of(self, table: StoredDict) -> Any:
        """The current value of a table's attribute."""
        if table.store_name not in self._places:
            return table
        _, attributes, name = self._places[table.store_name]
        return attributes[name]

    def settle(self) -> None:
        """Turn the assignments into changes of their tables. Raises CommandError.

        Call it when all other values are encoded. After `self.months["may"] = self.pending`, that
        item still needs the table's old contents.
        """
        # Encode all new contents before any table is cleared, since
        # `self.a, self.b = self.b, self.a` fills each from the other.
        contents = []
        owners: dict[int, StoredDict] = {}  # by the id of an assigned dict
        for table, attributes, name in self._places.values():
            value = attributes[name]
            # After `self.a = self.b`, Python would show a change to one in both. Two stores cannot
            # do that, so each dict may end up under only one attribute, its owner. A stored table
            # that its own attribute still names is taken; after a swap, it is free.
            is_table_in_use = isinstance(value, StoredDict) and self.value_of(value) is value
            owner = value if is_table_in_use else owners.setdefault(id(_unwrapped(value)), table)
            if owner is not table:
                raise CommandError(
                    f"{table.transaction.command} makes {table.store_name} and {owner.store_name} "
                    "the same dict, but they are stored apart: assign a .copy()"
                )
            if value is not table:
                contents.append((table, _encode(table, value)))
                if isinstance(value, AssignedDict) and table.transaction.refuses_mistakes():
                    _check_expiries(table, value)

        self.undo()
        for table, rows in contents:
            table.clear()
            # We fill `changes` directly, so the cached order of the keys would be stale.
            table.key_order = None
            for name, stored, seconds in rows:
                table.check_write(name)
                table.changes.pop(name, None)  # it gets a new position
                table.changes[name] = stored
                if seconds is not None:
                    table.expire(table.key_of(name), seconds)

    def checkpoint(self, keep: Callable[[Any], None]) -> Callable[[], None]:
        """Return a function that restores the present assignments, for a savepoint.

        If the call through `self.other` fails, the savepoint first calls `undo`, which takes back
        all assignments of the command. The function then repeats those from before the call. `keep`
        is called with each assigned dict, so that the savepoint can restore its contents.
        """
        saved = [
            (store_name, table, attributes, name, attributes[name])
            for store_name, (table, attributes, name) in self._places.items()
        ]
        for *_, value in saved:
            keep(value)

        def restore() -> None:
            for store_name, table, attributes, name, value in saved:
                attributes[name] = value
                self._places[store_name] = table, attributes, name

        return restore

    def undo(self) -> None:
        """Let the attributes name their tables again."""
        for table, attributes, name in self._places.values():
            attributes[name] = table
        self._places.clear()


def assign_table(machine: StateOwner, name: str, value: Any) -> None:
    """Run `machine.name = value` for a field that is a dict."""
    transaction, attributes = machine._work, vars(machine)
    # `self.votes += ...` assigns the same object again, which needs no work.
    if value is not attributes[name]:
        transaction.assignments = transaction.assignments or Assignments()
        # A renamed field keeps the store with its earlier name.
        stored_names = {own: stored for stored, own in machine._fields.attributes.items()}
        store_name = f"{machine.machine_name}.{stored_names.get(name, name)}"
        transaction.assignments.assign(store_name, attributes, name, value)


def _adopt(table: StoredDict, value: Any) -> Any:
    """Return the object that a table's attribute names once `value` is assigned to it.

    That object has the declared kind of dict: a Counter stays a Counter after `self.votes = {}`. A
    value of that kind is not copied, so the command's other references to it stay valid.
    """
    if isinstance(value, StoredDict | AssignedDict):
        source = value if isinstance(value, StoredDict) else value.table
        if _dict_class(source) is _dict_class(table):
            return value
    elif isinstance(value, _dict_class(table)):
        return AssignedDict(table, value)
    if isinstance(table, DefaultTable):
        return AssignedDict(table, defaultdict(table.default_factory, value))
    return AssignedDict(table, _dict_class(table)(dict(value)))


def _dict_class(table: StoredDict) -> type[dict[Any, Any]]:
    if isinstance(table, DefaultTable):
        return defaultdict
    return Counter if isinstance(table, CounterTable) else dict


def _check_expiries(table: StoredDict, value: AssignedDict) -> None:
    """Raise CommandError if an item of an assigned dict loses a deadline without a word on that."""
    if value.unstated_keys:
        raise table.unstated_expiry_error()
    if not (table.deadlines or table.has_deadlines()):
        return
    for key in value.plain.keys() - value.ttls.keys():
        name = table.name_of(key)
        if table.deadline_of(name) is not None and table.exists(name):
            raise CommandError(
                f"{table.transaction.command} assigns a dict to {table.store_name}, whose items "
                f"would lose their deadlines. Remove items with del self.{table.attribute}[key] "
                f"instead, or call self.{table.attribute}.clear() first to start without deadlines"
            )


def _encode(table: StoredDict, value: Any) -> list[tuple[str, Any, float | None]]:
    """Return the name, stored value and remaining seconds of each item of an assigned dict."""
    names = map(table.name_of, value)
    return [
        (name, table.encode_item(table.form, name, item), value.seconds_left(key))
        for name, (key, item) in zip(names, value.items(), strict=True)
    ]
