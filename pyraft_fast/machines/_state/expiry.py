"""Decides whether `table[key] = value` keeps the deadline of the item that it replaces.

The line does not say, and either may be meant. We follow Redis, where INCR keeps a TTL and SET
removes it:

    self.hits[ip] += 1               reads a number and assigns one: the deadline stays
    self.sessions[id] = Session()    the item never expires

Either way that is a guess, so the author gets a warning that recommends `Table.set`.
"""

from collections import deque
from datetime import date, timedelta
from enum import Enum
from numbers import Number
from typing import Final

from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

CONTAINERS: Final = (list, set, dict, deque, bytearray)


def keeps_expiry(old: object, new: object) -> bool:
    """Whether assigning `new` keeps the expiry of an item that the command has read as `old`.

    It does for numbers and dates, and for a container that is assigned to its own key.
    """
    if isinstance(new, CONTAINERS):
        return new is old
    return _is_quantity(old) and _is_quantity(new)


def _is_quantity(value: object) -> bool:
    return isinstance(value, (Number, date, timedelta)) and not isinstance(value, (bool, Enum))


def warn_guessed_expiry(command: str, store_name: str, attribute: str, is_kept: bool) -> None:
    """Say what an assignment has done to an expiry, and show the line that states it."""
    effect = "still expires" if is_kept else "will never expire"
    logger.warning(
        "%s assigned to an item of %s that had a deadline, and the item %s. If you mean that, "
        "write self.%s.set(key, value, keep_expiry=%s); otherwise pass keep_expiry=%s",
        command,
        store_name,
        effect,
        attribute,
        is_kept,
        not is_kept,
    )
