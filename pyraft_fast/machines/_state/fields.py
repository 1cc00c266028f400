"""A machine's fields that hold a single value, such as `revenue: int = 0`.

They share one store, in which each is an item under the field's name. `self.revenue` is a `Field`
descriptor in the class, which passes each access on to the machine's `StoredFields`.
"""

from collections.abc import Callable, Collection
from typing import Any

from pyraft_fast.machines._state.store_view import GONE, StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.growth import warn_if_long
from pyraft_fast.machines._values.value_type import ValueType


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
        # The aliased dicts that are still stored here, each as one value. `_versions` sets this.
        self.whole_tables: Collection[str] = ()
        self._long_fields: set[str] = set()  # the fields whose growth we have warned about

    def warn_growing(self, name: str, value: Any) -> None:
        """Warn once that a large field grows, since each change encodes all of it again."""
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

    def stored_or_default(self, name: str) -> Any:
        """Return a field's encoded value, or else its encoded default, or None."""
        stored = self.stored_value(name)
        return self.default_of(name) if stored is None else stored

    def set_field(self, name: str, value: Any) -> None:
        """Set a field.

        An assigned record inherits the unknown fields of the stored one, unless the field's name is
        in `removed`. Assigning None puts it there, so `self.lead = None; self.lead = User()`
        inherits nothing. Only a write in the pipeline tracks unknown fields.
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
            # Hold the copy, so that `self.tags.append(...)` on a default is stored too. A read of a
            # snapshot file never ends, so it would never release its copies.
            if not self.is_fixed(form) and not self.transaction.is_snapshot:
                self.held[name] = value
        return value
