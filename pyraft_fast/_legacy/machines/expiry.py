"""Guesses whether `table[key] = value` keeps the item's deadline, as levels 7 to 11 do.

They follow Redis, where INCR keeps a TTL and SET removes it:

    self.hits[ip] += 1               reads a number and assigns one: the deadline stays
    self.sessions[id] = Session()    the item never expires
"""

from collections import deque
from datetime import date, timedelta
from enum import Enum
from numbers import Number
from typing import Final

from pyraft_fast.machines._state.tables import StoredDict

CONTAINERS: Final = (list, set, dict, deque, bytearray)


def keeps_expiry(table: StoredDict, name: str, new: object) -> bool:
    """Whether the command has read the item, and assigns a number, a date or the same container.

    A loop over `items()` counts as reading every item. `in`, `keys()` and `values()` do not.
    """
    if not (table.has(name) and (name in table.read_names or table.has_read_items)):
        return False
    old = table.fetch(name)
    if isinstance(new, CONTAINERS):
        return new is old
    return _is_quantity(old) and _is_quantity(new)


def _is_quantity(value: object) -> bool:
    return isinstance(value, (Number, date, timedelta)) and not isinstance(value, (bool, Enum))
