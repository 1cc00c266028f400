"""Proves that a call of a read is quick, although its command can be slow.

`LRANGE jobs 0 9` takes a microsecond, and `LRANGE jobs 0 -1` may take a second. Other clients'
replies may stay on the `OutputStage` during the first, but have to leave before the second. A spec
names one of these functions as its `quick_if`. A wrong False only costs a little time. They may
raise CommandError for words that the handler will refuse.
"""

from typing import Final

from pyraft_fast._native._entry import Packed
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words, integer, option

ELEMENTS_MAX: Final = 128  # which take under a millisecond, unless each has many kilobytes
_PACKED: Final[type] = Packed  # mypyc looks an imported name up at each use


def always(store: Store, words: Words) -> bool:
    """For a command that fetches a single element, or copies bytes as GET does."""
    return True


def is_small(store: Store, words: Words) -> bool:
    """Whether the command's key has few elements. Only small collections are packed."""
    value = store.get_raw(words[1])
    if value is None or type(value) is _PACKED:
        return True
    try:
        return len(value) <= ELEMENTS_MAX
    except TypeError:  # a number, which the handler refuses
        return True


def has_few_ranks(store: Store, words: Words) -> bool:
    """For `key start stop [WITHSCORES]`, where negative ranks count from the end."""
    if len(words) == 4 or (len(words) == 5 and option(words[4]) == "WITHSCORES"):
        start, stop = integer(words[2]), integer(words[3])
        if (start < 0) == (stop < 0) and stop - start < ELEMENTS_MAX:
            return True
    return is_small(store, words)


def has_low_count(store: Store, words: Words) -> bool:
    """For `key start end [COUNT count]`."""
    if len(words) == 6 and integer(words[5]) <= ELEMENTS_MAX:
        return True
    return is_small(store, words)
