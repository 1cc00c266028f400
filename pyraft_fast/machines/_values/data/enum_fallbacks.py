"""Keeps a write from overwriting an enum member that only another release knows.

Suppose a newer release has stored the `state` "returned". Our enum lacks that member, and its
`_missing_` supplies a *fallback*, UNKNOWN. A write that changes only `count` must not store that
fallback. So we merge three versions of the data:

    old      {"state": "returned", "count": 1}    in the store
    read     {"state": "unknown",  "count": 1}    as we would store it without a change
    new      {"state": "unknown",  "count": 2}    after the write
    result   {"state": "returned", "count": 2}
"""

from typing import Any

from pyraft_fast.machines._values.data.plain import encode


def merge_changes(old: Any, read: Any, new: Any) -> Any:
    """Apply the differences between `read` and `new` to `old`.

    Only dicts are merged. A changed list is taken from `new` as a whole, so the fallbacks in it do
    overwrite the stored members.

    Raises TypeError if a changed dict has lost a key when it was read.
    """
    # `==` would miss a change from 1 to True or a new order of keys, and see a change in every NaN.
    if encode(new) == encode(read):
        return old
    if {type(old), type(read), type(new)} != {dict}:
        return new

    if unread := old.keys() - read.keys():  # several such keys may have become one fallback
        key = min(unread, key=str)
        raise TypeError(f"it would lose the key {key!r:.100}, which only another release knows")

    both = old.keys() & read.keys() & new.keys()
    return new | {key: merge_changes(old[key], read[key], new[key]) for key in both}
