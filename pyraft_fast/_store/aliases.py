"""Lets a snapshot keep a list or dict that is stored in two places as one object.

In a large container, the checks after a handler can miss such a part. It then stays shared until a
full check copies it (`full_checks`), and a snapshot may fall in between:

    entry 10    seats[7] = seats[5]
                a snapshot, which writes that record twice
    entry 11    seats[5]["paid"] = True     also changes seat 7
    entry 12    the full check

A node that loaded two separate records would leave seat 7 unpaid, and differ from the others. So
after a database's keys, a snapshot has an ALIAS item with two *paths*: the origin ["seats", 5] and
the alias ["seats", 7]. Loading it puts the origin's object at the alias. All nodes then separate
the two at entry 12.
"""

from collections.abc import Iterator
from functools import reduce
from operator import getitem
from typing import Any

from pyraft_fast._native._snapshot import find_aliases
from pyraft_fast._store.codes import ALIAS, freeze, thaw
from pyraft_fast._store.interfaces import Database
from pyraft_fast.errors import StorageError


def dump_aliases(data: dict[Any, Any]) -> Iterator[tuple[str, int, Any, None]]:
    """Yield the ALIAS items of a database. They must be loaded in this order."""
    for number, paths in enumerate(find_aliases(data)):
        yield f"(shared part {number})", ALIAS, list(freeze(paths)), None


def load_alias(store: Database, frozen: Any) -> None:
    """Load the value of an ALIAS item. Raises StorageError if it is malformed."""
    data = store.data
    try:
        (origin_key, *origin_steps), (key, *steps) = thaw(*frozen)
        # Handlers must not meet raw texts through the alias, and `get` decodes them in place.
        data.get(origin_key)
        part = reduce(getitem, origin_steps, data.live(origin_key))
        data.keep(key, _with_part(data.live(key), steps, part))
    except (LookupError, TypeError, ValueError) as error:
        raise StorageError(f"an alias in a snapshot is malformed: {error!r}") from error


def _with_part(container: Any, steps: list[Any], part: object) -> object:
    """Return `container` with `part` at the end of the steps. Only tuples are built anew."""
    if not steps:
        return part
    step = steps[0]
    inner = _with_part(container[step], steps[1:], part)
    if type(container) is tuple:
        return (*container[:step], inner, *container[step + 1 :])
    if isinstance(container, dict):
        dict.__setitem__(container, step, inner)  # keeps the deadline of a hash's field
    else:
        container[step] = inner
    return container
