"""A machine's dict that is declared through an alias, which release 0.11 stores as one value.

With `type Orders = dict[str, Order]`, the field `orders: Orders` is a table. But it remains one
value below level 12, and until the leader has moved its items into the table
(`_versions.jobs.renewal`).
"""

from typing import Any


class AliasedTable:
    """The descriptor for such a field. It gives the single value or the table's view."""

    def __init__(self, name: str, attribute: str, default: Any) -> None:
        self.name = name
        self.attribute = attribute
        self.default = default  # as declared in the class

    def is_one_value(self, machine: Any) -> bool:
        """Whether this machine has the dict among its single values."""
        return "_fields" in vars(machine) and self.name in machine._fields.whole_tables

    def __get__(self, machine: Any, kind: Any) -> Any:
        if machine is None:
            return self
        if self.is_one_value(machine):
            return machine._fields.get(self.name)
        if self.attribute not in vars(machine):  # the program has made this instance itself
            raise AttributeError(self.attribute, obj=machine)
        return vars(machine)[self.attribute]

    def __set__(self, machine: Any, value: Any) -> None:
        if self.is_one_value(machine):
            machine._fields.set_field(self.name, value)
        else:
            vars(machine)[self.attribute] = value
