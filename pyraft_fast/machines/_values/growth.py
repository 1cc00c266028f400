"""Warns about a stored value whose list keeps growing, long before it would be refused.

A list is stored as one value, so each `append` rewrites all of it, and fails once it passes
ITEM_BYTES_MAX. Tests with a few elements show neither problem. So when a write stores a value of
LARGE_BYTES_MIN or more, we suggest a dict of the machine, whose items are stored one by one.
"""

from collections import deque
from typing import Any, Final, get_args

from pyraft_fast._output.loggers import get_logger
from pyraft_fast.machines._values.conversions.state import ITEM_BYTES_MAX
from pyraft_fast.machines._values.messages import title_of
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import record_fields

logger = get_logger(__name__)

LARGE_BYTES_MIN: Final = 64 * 1024  # about 800 rows, and a millisecond for each change
ELEMENTS_MIN: Final = 20  # with fewer, the elements are large rather than many


def warn_if_long(place: str, name: str, value: Any, declared: Any, key_title: str | None) -> bool:
    """Warn if a value is a long collection, or has one as a field. Returns whether it warned.

    `value` has the type `declared`, and is the machine's field `name`. If it is an item of the dict
    `name` instead, `key_title` is the type of that dict's keys. `place` names the value in the
    warning.
    """
    candidates = {name: (value, declared)}
    if models.is_record(type(value)):
        hints = record_fields.hints_of(type(value))
        candidates = {field: (getattr(value, field, None), hint) for field, hint in hints.items()}

    for field, (content, hint) in candidates.items():
        if isinstance(content, list | tuple | deque | set | frozenset | dict):
            if len(content) < ELEMENTS_MIN:
                continue
            logger.warning(
                "%s holds %d elements in one value. Each change rewrites them all, and is refused "
                "past %s bytes. A dict of the machine stores each item by itself: declare `%s`",
                place,
                len(content),
                f"{ITEM_BYTES_MAX:,}",
                f"{field}: {_dict_for(content, hint, key_title)}",
            )
            return True
    return False


def _dict_for(collection: Any, hint: Any, key_title: str | None) -> str:
    """Return the annotation to suggest, such as `dict[int, Entry]` for a `list[Entry]`.

    If the list is inside an item with a `str` key, that is `dict[tuple[str, int], Entry]`.
    """
    arguments = get_args(hint)
    if type(None) in arguments:  # look inside `list[Entry] | None`
        arguments = get_args(arguments[0])
    titles = [*map(title_of, arguments), "Any", "Any"]  # a bare `list` or `dict` has no arguments

    if isinstance(collection, dict):
        key, item = titles[:2]
    elif isinstance(collection, set | frozenset):
        key, item = titles[0], "bool"
    else:
        key, item = "int", titles[0]
    if key_title is not None:
        key = f"tuple[{key_title}, {key}]"
    return f"dict[{key}, {item}]"
