"""Warns about a stored value whose list keeps growing, long before it would be refused."""

from __future__ import annotations

from collections import deque
from typing import Any, Final, get_args

from pyraft_fast._output.loggers import get_logger
from pyraft_fast.machines._values import models, records
from pyraft_fast.machines._values.messages import title_of
from pyraft_fast.machines._values.value_type import ITEM_BYTES_MAX

logger = get_logger(__name__)

LARGE_BYTES_MIN: Final = 64 * 1024  # about 800 rows, and a millisecond for each change
ELEMENTS_MIN: Final = 20  # with fewer, the elements are large rather than many


def warn_if_long(place: str, name: str, value: Any, kind: Any, key_title: str | None) -> bool:
    """Show the dict that should replace a long collection. Returns whether there is one.

    `value` is the machine's field `name`, or with `key_title` an item of the dict `name`.
    """
    parts = {name: (value, kind)}
    if models.is_record(type(value)):
        hints = records.hints_of(type(value))
        parts = {field: (getattr(value, field, None), hint) for field, hint in hints.items()}
    for field, (part, hint) in parts.items():
        if isinstance(part, list | tuple | deque | set | frozenset | dict):
            if len(part) < ELEMENTS_MIN:
                continue
            logger.warning(
                "%s holds %d elements in one value. Each change rewrites them all, and is refused "
                "past %s bytes. A dict of the machine stores each item by itself: declare `%s`",
                place,
                len(part),
                f"{ITEM_BYTES_MAX:,}",
                f"{field}: {_dict_for(part, hint, key_title)}",
            )
            return True
    return False


def _dict_for(collection: Any, hint: Any, key_title: str | None) -> str:
    """`dict[int, Entry]` for a `list[Entry]`. Inside an item, that item's key comes first."""
    arguments = get_args(hint)
    if type(None) in arguments:
        arguments = get_args(arguments[0])
    titles = [*map(title_of, arguments), "Any", "Any"]
    if isinstance(collection, dict):
        key, item = titles[:2]
    elif isinstance(collection, set | frozenset):
        key, item = titles[0], "bool"
    else:
        key, item = "int", titles[0]
    if key_title is not None:
        key = f"tuple[{key_title}, {key}]"
    return f"dict[{key}, {item}]"
