"""Lets a command fetch, assign and remove a store's items as Python objects.

`fetch` decodes a private copy. A mutable copy is kept in `held`, so that a second `fetch` gives the
same object, and `settle` finds changes in place.

Each access is reported to whichever of these exist:

    transaction.read_set     so that a change to the item wakes the command, if it blocks
    transaction.savepoint    so that a failed call through `self.other` can be undone
    own_changes, key_order   so that the command's queries and loops see its changes
"""

from typing import Any, Final

import msgspec

from pyraft_fast.errors import CommandError, NeedsServingThread, TryAgain
from pyraft_fast.machines._state.encoded_store import EncodedStore
from pyraft_fast.machines._state.encoding import encode_declared, encode_with_unknown
from pyraft_fast.machines._state.migrate_signals import Mismatch, Misread
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.value_type import ValueType

GONE: Final = sentinel("GONE")  # stands for a missing item, since None is a valid value


class StoreView(EncodedStore):
    """One store as the running command sees it. Subclasses say which type each item has."""

    def __init__(self, store_name: str, transaction: MachineTransaction) -> None:
        super().__init__(store_name, transaction)
        self.is_simple = False  # whether all values are stored without encoding
        self.simple_kind: Any = None  # their class, if so

        # `_versions` sets the rest. In the next two, the store's name stands for all its items.
        # These items may not be written yet, because other nodes declare another type.
        self.retyped: set[str] = set()
        # While `migrate` runs, the items that were stored with a type which the new class would
        # misread, each with the reasons. `migrate` may replace them, but fails if it reads them.
        self.misread: dict[str, list[Mismatch]] = {}
        # Whether items may lack a generated default, because the leader has yet to store them all.
        self.is_incomplete = False

    def codec_of(self, name: str) -> ValueType:
        """Return an item's form: the declared one, or a variant that an earlier level needs."""
        raise NotImplementedError

    def stored_or_default(self, name: str) -> Any:
        """Return the stored value with which `settle` compares a fetched item, or None."""
        return self.stored_value(name)

    # Reading

    def fetch(self, name: str) -> Any:
        """The value of an item, or GONE."""
        self._note_use(name)
        if self.held and name in self.held:
            if self.own_changes is not None:
                self.own_changes.note_fetch(name, self.held[name])
            return self.held[name]

        if self.changes and name in self.changes:
            stored = self.changes[name]
        else:
            stored = self.stored_value(name)
        if stored is None:
            return GONE
        return stored if type(stored) is self.simple_kind else self._decode(name, stored)

    def _note_use(self, name: str) -> None:
        """Record an item for a command that may wait for it, or may have to undo a change to it."""
        if not self.is_used:
            self.enter()
        if self.transaction.read_set is not None:
            self.transaction.read_set.append((self.store_name, name))
        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)

    def _decode(self, name: str, stored: Any) -> Any:
        """Return a private copy of a stored value, and hold it if it can be changed in place.

        Raises TryAgain if this release cannot read the value, or not yet.
        """
        # A value in `changes` was written by `migrate` itself, and so has the new type.
        if self.misread and name not in self.changes:
            for mismatch in self.misread.get(name) or self.misread.get(self.store_name) or []:
                self.transaction.stop_migrate(Misread(mismatch.reason))

        form = self.codec_of(name)
        notes = self.transaction.decoder_notes
        notes.lacks_generated = notes.has_unknown = False
        try:
            value = form.fetch(stored, notes)
        except msgspec.ValidationError as error:
            raise self.transaction.uncatchable(self.unreadable(name, error)) from None

        has_made_up_default = notes.lacks_generated and self.is_incomplete and form.has_generated
        if has_made_up_default and not self._stores_generated_default(form):
            self.refuse_incomplete(f"{self.store_name}[{name!r}]", name)

        if self._keeps_unknown():
            if notes.has_unknown or (self.transaction.has_unknown and form.has_records):
                # Decode it again, now recording which object has which unknown fields. Doing that
                # the first time would slow down all the writes that meet none. Once the write has
                # met some, records without any are recorded too. They would otherwise pass for new
                # records, which inherit the unknown fields of an item that they replace.
                value = self.transaction.track_unknown().fetch(
                    (self.store_name, name), form, stored
                )
            elif self.is_fixed(form) and form.has_records and self.transaction.keeps_fetched:
                # An immutable value is never held, so `track_unknown` can find it only here.
                self.transaction.fetched.append((form, value))

        # A read of a snapshot file never ends, so it would never release the copies that it held.
        if not self.is_fixed(form) and not self.transaction.is_snapshot:
            self.held[name] = value
            if self.own_changes is not None:
                self.own_changes.note_fetch(name, value)
                # The index has decoded the item by itself and got another default, so the command's
                # queries must place it anew.
                if notes.lacks_generated:
                    self.own_changes.note_change(name)
        return value

    def is_fixed(self, form: ValueType) -> bool:
        """Whether the command need not look for changes inside a value.

        Only a write that every node runs must overlook the same changes as an earlier release.
        """
        return form.is_fixed and not (form.hides_changes and self.overlay is not None)

    def _keeps_unknown(self) -> bool:
        """Whether the command keeps unknown fields. Reads and dry runs store none, and need not."""
        if self.overlay is not None:
            return True
        transaction = self.transaction
        if not transaction.is_write:
            return False
        return transaction.rules.keeps_unknown and transaction.is_replicated_write()

    def _stores_generated_default(self, form: ValueType) -> bool:
        """Whether the command will store a default that decoding has just made up.

        Only a write in the pipeline does, and only for a mutable value, which it holds. A read that
        it calls through `self.other` stores nothing.
        """
        savepoint = self.transaction.savepoint
        is_inner_read = savepoint is not None and savepoint.is_read
        return self.overlay is not None and not self.is_fixed(form) and not is_inner_read

    def refuse_incomplete(self, item: str, name: str | None = None) -> None:
        """Have the generated default of an item stored, and raise TryAgain until it is.

        `item` describes it for the error. Without a `name`, the command needs all items.
        """
        transaction = self.transaction
        # At earlier levels, the command goes on if the default's factory seems to give a constant.
        if not transaction.rules.awaits_default(self, name):
            return

        why = f"{item} is still waiting for the default of a new field"
        error = TryAgain(f"'{transaction.command}' was not executed: {why}")
        # `default_writer` sends the default through the log. Without it, the caller must wait for
        # the leader's pass over all items. A direct read may not change the writer's requests.
        if transaction.rules.computes_writes and transaction.default_writer is not None:
            if transaction.in_direct_read():
                raise NeedsServingThread
            # A loop would stop again at the next item, so it asks for all of them at once.
            wanted = None if getattr(self, "is_iterated", False) else name
            transaction.default_writer.request(self, wanted)
        raise transaction.uncatchable(error)

    def unreadable(self, name: str, error: Exception) -> Exception:
        """The error for an item that cannot be decoded."""
        transaction = self.transaction
        return transaction.unreadable(transaction.command, f"{self.store_name}[{name!r}]", error)

    # Writing

    def assign(self, name: str, value: Any) -> None:
        """Set an item, which loses its deadline.

        A value that cannot be stored raises CommandError: here if its form `is_fixed`, and
        otherwise in `settle`, since the command may still change it.
        """
        self.check_write(name)
        form = self.codec_of(name)
        if self.removed and name in self.removed and self.changes.get(name, GONE) is None:
            del self.changes[name]  # it gets a new position

        if self.is_fixed(form):
            self.changes[name] = self.encode_item(form, name, value)
        else:
            self.list_as_fetched(name)
            self.changes.pop(name, None)
            self.held[name] = value
            self.assigned_names.add(name)

        if self.key_order is not None:
            self.key_order.put(name)
        if self.deadlines:
            self.deadlines.pop(name, None)

    def remove(self, name: str) -> None:
        """Remove an item that is there."""
        self.check_write(name)
        self.list_as_fetched(name)
        savepoint = self.transaction.savepoint
        # New items join the table in the order of `held` or `changes`. If this removal is undone,
        # the item must get its place there back.
        if savepoint is not None and (name in self.assigned_names or name in self.changes):
            savepoint.note_order(self.held if name in self.held else self.changes)

        self.held.pop(name, None)
        self.assigned_names.discard(name)
        self.deadlines.pop(name, None)
        self.changes[name] = None
        self.removed.add(name)
        self.unstated_expiries.discard(name)
        self.read_names.discard(name)
        if self.key_order is not None:
            self.key_order.remove(name)

    def check_write(self, name: str) -> None:
        """Prepare to set or remove an item, and tell the savepoint and the indexes about it.

        Raises CommandError if the caller may not write, and TryAgain if the item is `retyped`.
        """
        if not self.is_used:
            self.enter()
        if not self.transaction.may_change():
            raise self.transaction.refuse(f"{self.store_name}[{name!r}]")

        # An empty field may change its type, but must stay empty until all nodes agree. `retyped`
        # depends on this node's program, so it must not fail a write that every node runs.
        if self.retyped and self.overlay is not None and self.retyped & {name, self.store_name}:
            error = TryAgain(
                f"'{self.transaction.command}' was not executed: this release has another type "
                f"for {self.store_name}[{name!r}], which it can store once all nodes run it"
            )
            raise self.transaction.uncatchable(error)

        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)
        self.edits += 1
        if self.own_changes is not None:
            self.own_changes.note_change(name)

    def list_as_fetched(self, name: str) -> None:
        """Add a held value to `transaction.fetched`, if it has records that came from the store.

        Call it before the value leaves `held`. After `self.done[k] = self.open.pop(k)`, the record
        must not pass for a new one, which would inherit the unknown fields of `done[k]`.
        """
        if self._keeps_unknown() and name in self.held and name not in self.assigned_names:
            form = self.codec_of(name)
            if form.has_records and self.transaction.keeps_fetched:
                self.transaction.fetched.append((form, self.held[name]))
                self.fetched_ids.add(id(self.held[name]))

    def settle(self) -> None:
        """Add the held values that have changed to `changes`. Raises CommandError."""
        for name, value in self.held.items():
            is_set = name in self.assigned_names
            before = None if is_set else self.stored_or_default(name)
            form = self.codec_of(name)
            stored = self.encode_item(form, name, value, before)
            if is_set or stored != before:
                self.changes[name] = stored

    def encode_item(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Check a value against its type and constraints, and return it encoded.

        `before` is the stored value from which it was decoded, if any. Raises a CommandError that
        names the item.
        """
        try:
            if self._keeps_unknown():
                return encode_with_unknown(self, form, name, value, before)
            return encode_declared(self.transaction, form, value, before)
        except (msgspec.ValidationError, TypeError, ValueError, OverflowError) as error:
            raise CommandError(
                f"{self.transaction.command} cannot store {self.store_name}[{name!r}] "
                f"as {form.title}: {explained(error)}"
            ) from None
