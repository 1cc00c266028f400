"""Translates between a table's keys and the names under which its items are stored.

A dict finds keys by equality, but a store finds names by their text. Two rules bridge that gap:

- Equal keys must find the same item, so `orders[7.0]` finds the name "7".
- A new key must come back from its name, since a loop has only the names.

Below level 7, other nodes may lack the conversions that `has_exact_values` enables. So we skip them
there, to arrive at the same names.
"""

from collections.abc import Iterator
from typing import Any, Final, get_args, get_origin

import msgspec
from msgspec.inspect import AnyType, StrType

from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.migrate_signals import Misread
from pyraft_fast.machines._state.spellings import Spellings
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.data.standard_values import standard
from pyraft_fast.machines._values.losses import Loss
from pyraft_fast.machines._values.purpose import LEGACY_STORE_LIMITED, STORE_LIMITED
from pyraft_fast.machines._values.value_type import ValueType

encode_json: Final = msgspec.json.Encoder().encode


class KeyedView(StoreView):
    """A store's view whose items have keys of the type `key_form`."""

    def __init__(
        self, store_name: str, transaction: MachineTransaction, key_form: ValueType
    ) -> None:
        super().__init__(store_name, transaction)
        self.key_form = key_form
        self.has_str_keys = key_form.kind is str  # the keys are their own names
        self.may_change_keys = not self.has_str_keys and _may_change_keys(key_form)
        # If equal keys can have different names, this finds the name that is in use.
        self.spellings = Spellings(self) if has_several_spellings(key_form) else None

        # Keys such as (user, article) are common enough to have a fast path, straight to JSON.
        self.plain_parts = _plain_parts(key_form)
        self._decode_key = msgspec.json.Decoder(key_form.kind).decode if self.plain_parts else None
        self._plain_name: str | None = None  # the name of the last such key, which needs no check

    # From a key to its name

    def name_of(self, key: Any) -> str:
        """Return the name under which to store a key. Raises TypeError for a wrong simple type.

        If an equal key is stored in another spelling, this is that item's name. Raises
        CommandError for a key that would come back as another one.
        """
        name = self._name_of(key)
        if self.may_change_keys:
            self._refuse_changed_key(key, name)
        return name

    def _name_of(self, key: Any) -> str:
        if type(key) is str and self.has_str_keys:
            return key
        if self._is_plain_tuple(key):
            return self._name_of_plain(key)

        key_form = self.key_form
        if type(key) is not key_form.kind and self.transaction.rules.has_exact_values:
            # Turn a number of numpy, or a subclass without data of its own, into the plain value.
            key = standard(key)
        if key_form.is_simple and type(key) is not key_form.kind:
            raise TypeError(
                f"keys of {self.store_name} are {key_form.title}, not {type(key).__name__}"
            )
        name = key_form.name(key)

        if key_form.classes and not key_form.root.fits(key):
            self._refuse_other_class(key, name)
        if self.spellings is not None and not self.has(name):
            return self.spellings.find(key, name)
        return name

    def find_name(self, key: Any) -> str | None:
        """Return the name to look up, or None if the key cannot equal any of the declared type.

        This is more lenient than `name_of`, since `None in self.orders` must simply be false.
        """
        name = self._find_name(key)
        # A key that cannot be stored is absent, but 7 must not find the item of "7".
        if self.may_change_keys and name is not None and self.has(name):
            self._refuse_changed_key(key, name)
        return name

    def _find_name(self, key: Any) -> str | None:
        kind = self.key_form.kind
        if self._is_plain_tuple(key):
            return self._name_of_plain(key)
        # As in a dict, (1.0, 2.0) finds (1, 2), although its text differs.
        if type(key) is tuple and not self.key_form.root.fits(key):
            return self._name_of(_with_integers(key))
        if type(key) is float and not self.key_form.is_simple and not self.key_form.root.fits(key):
            # With exact values, 9.0 finds the 9 of `int | None`.
            is_exact = self.transaction.rules.has_exact_values
            return self._name_of(_with_integers(key) if is_exact else key)
        if type(key) is kind or not self.key_form.is_simple:
            return self._name_of(key)

        # The keys have a simple type, and this one has another. Like a dict, we raise TypeError if
        # it is unhashable.
        hash(key)
        if kind is str and isinstance(key, str):  # `str` would give the name of an enum's member
            return str.__str__(key)
        try:
            return self._name_of(kind(key)) if kind(key) == key else None  # as 1.0 and True equal 1
        except (TypeError, ValueError, OverflowError):  # fmt: skip
            return None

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

    def _refuse_other_class(self, key: Any, name: str) -> None:
        """Raise TypeError or CommandError for a key that only looks like the declared record."""
        try:
            self.key_form.keep(key)
        except Loss:
            raise
        except (msgspec.ValidationError, TypeError, ValueError):  # fmt: skip
            # Most such keys have a name that no item has, and `check_new_key` refuses them. But a
            # record of another class in a union has the name of the declared one.
            if self._is_proper_name(name):
                self._refuse_changed_key(key, name)

    def _is_proper_name(self, name: str) -> bool:
        try:
            return self.key_form.name(self.key_of(name)) == name
        except (msgspec.DecodeError, TypeError):  # fmt: skip
            return False

    def _refuse_changed_key(self, key: Any, name: str) -> None:
        try:
            back = self.key_of(name)
        except (msgspec.DecodeError, TypeError):  # fmt: skip
            return  # `check_new_key` refuses it
        if back != key and self.transaction.refuses_mistakes():
            raise CommandError(
                f"the key {key!r:.100} of {self.store_name} would come back as {back!r:.100}: "
                "declare the keys' exact type"
            )

    def check_new_key(self, name: str) -> None:
        """Raise CommandError if a new item's key breaks a constraint, or would not come back.

        Such a key would break every later loop over the table.
        """
        # We check the round trip only in the write pipeline, which sets `captured`, and where one
        # node decides for all. Constraints are checked in every write.
        checks_round_trip = not self.key_form.is_simple and self.transaction.captured is not None
        if not (checks_round_trip or self.key_form.has_limits) or self.has(name):
            return

        try:
            key = self.key_of(name)
            if self.key_form.has_limits:
                # This encodes the key only to check its constraints.
                is_legacy = not self.transaction.rules.has_exact_values
                self.key_form.root.lower(key, LEGACY_STORE_LIMITED if is_legacy else STORE_LIMITED)

            # The decoded key must give `name` again. A key like a Decimal need not, since 10.5
            # finds the item "10.50" too, unless its text also depends on a library's version.
            is_exempt = (
                self.spellings is not None
                and self.key_form.traits.has_spellings
                and not self.key_form.traits.has_changing_text
            )
            if checks_round_trip and not is_exempt and self.key_form.name(key) != name:
                raise msgspec.ValidationError(f"it would come back as {key!r:.100}")
        except msgspec.DecodeError as error:
            raise CommandError(
                f"{self.transaction.command} cannot use {name!r} as a key of "
                f"{self.store_name}: {error}"
            ) from None

    # From a name to its key

    def key_of(self, name: str) -> Any:
        """The key that is stored under a name."""
        if self._decode_key is not None:
            try:
                return self._decode_key(name)
            except msgspec.DecodeError:
                pass  # another release has stored it, and the general way says what is wrong
        return name if self.has_str_keys else self.key_form.key(name)

    def read_key(self, name: str) -> Any:
        """Like `key_of`, inside a command. Raises TryAgain for a key of another release."""
        try:
            return self.key_of(name)
        except (msgspec.ValidationError, ValueError) as error:
            transaction = self.transaction
            refusal = transaction.unreadable(
                transaction.command, f"a key of {self.store_name}", error
            )
            raise transaction.uncatchable(refusal) from None

    def keys_of(self, names: Iterator[str]) -> Iterator[Any]:
        """The keys that are stored under these names."""
        if self.misread:
            names = map(self._refuse_misread_key, names)
        if self.has_str_keys:
            return names
        return map(self.read_key, names)

    def _refuse_misread_key(self, name: str) -> str:
        """Return `name`, but stop `migrate` if the new class would misread the stored keys.

        The migration has compared the old and new types, and put the mismatches into `misread`.
        Only the items that `migrate` has written itself are sure to have keys of the new type.
        """
        if name not in self.assigned_names and name not in self.changes:
            for mismatch in self.misread[self.store_name]:
                if mismatch.is_in_keys:
                    self.transaction.stop_migrate(Misread(mismatch.reason))
        return name

    # Whether a name is in use

    def has(self, name: str) -> bool:
        """Whether an item exists, without decoding it."""
        if not self.is_used:
            self.enter()
        if self.transaction.read_set is not None:
            self.transaction.read_set.append((self.store_name, name))
        return self.exists(name)

    def exists(self, name: str) -> bool:
        """Like `has`, without adding the item to the read set. The store must be entered."""
        if self.held and name in self.held:
            return True
        if self.changes and name in self.changes:
            return self.changes[name] is not None
        return self.existed_before(name)

    def existed_before(self, name: str) -> bool:
        """Whether an item existed before this command."""
        if self.overlay is not None:
            return self.overlay.has(name)
        if self.stored_deadlines:
            return self.store.find(name) is not None  # this hides an expired item
        return get_untracked(self.data, name) is not None


def has_several_spellings(key_form: ValueType) -> bool:
    """Whether equal keys of this type may be stored under different names."""
    traits = key_form.traits
    return (
        traits.has_spellings  # Decimal("10.5") and Decimal("10.50")
        or traits.has_changing_text  # an IPv6 address, which another Python may write differently
        or traits.has_unsortable_sets  # a set of sets, which had no fixed order below level 10
    )


def _may_change_keys(key_form: ValueType) -> bool:
    """Whether a key may come back changed from its name: 7 and "7" share one in `int | str`."""
    traits = key_form.traits
    # A key that is a string is stored without quotes, so it can look like the JSON of another key.
    takes_any_text = (
        traits.takes_text and StrType in traits.scalar_types and not traits.is_unknown_to_msgspec
    )
    return takes_any_text or traits.has_mixed_scalars or AnyType in traits.scalar_types


def _plain_parts(key_form: ValueType) -> tuple[type, ...]:
    """The classes in a key such as `tuple[str, int]`. Empty unless all are `int` or `str`."""
    parts = get_args(key_form.kind)
    is_plain = get_origin(key_form.kind) is tuple and not key_form.has_limits
    return parts if is_plain and all(part in (int, str) for part in parts) else ()


def _with_integers(key: Any) -> Any:
    """The key with (1, 2) in place of (1.0, 2.0), which is equal."""
    if type(key) is tuple:
        return tuple(map(_with_integers, key))
    return int(key) if type(key) is float and key.is_integer() else key
