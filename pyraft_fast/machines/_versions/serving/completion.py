"""Adds the defaults that a machine's values lack, so that a later default cannot change them.

A release that adds `currency: str = "EUR"` to a dataclass finds accounts without that field. The
leader goes through them between commands, and sends the completed values through the log. So even a
default like `uuid4` is made once. Once all nodes have the class, commands store only complete
values, so one pass is enough. The same pass deletes the removed fields that `drops` names.
"""

from collections.abc import Iterator
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from pyraft_fast._base.limits import KIB
from pyraft_fast._native._entry import packb
from pyraft_fast._store.computed import Interrupted
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._values.class_changes.rewriting import rewritten, without_dropped
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._versions.releases.release import Release

PAGE_NAMES: Final = 1000  # a few milliseconds
PAGE_BYTES: Final = 128 * KIB
HASH_BYTES: Final = 16


class Page(NamedTuple):
    """The completed values for one log entry."""

    visited: int  # the number of items that we have looked at so far
    store_name: str
    # A flat list of (name, old value, new value). With the old value, a node can skip an item that
    # a command has written while the page was on its way.
    items: list[Any]


def hashed(stored: Any) -> list[bytes]:
    """Return the hash that stands for an old value in a page, to keep the log entry small.

    It is wrapped in a list, which no stored value is, so the two cannot be confused.
    """
    return [blake2b(packb(stored), digest_size=HASH_BYTES).digest()]


def is_unchanged(stored: Any, old: Any) -> bool:
    """Whether a stored value is still the old value of a page, which may be `hashed`."""
    return bool(old == (hashed(stored) if type(old) is list else stored))


def fills(release: Release, field: str, only_generated: bool = False) -> Iterator[Page]:
    """The `pages` for all values of a machine's field."""
    view = release.view_of(field)
    # `dict.keys` bypasses the store's own iteration, which would record a use of all keys.
    names = list(dict.keys(view.data)) if field in release.tables else [field]
    yield from pages(view, names, only_generated)


def pages(view: StoreView, names: list[str], only_generated: bool) -> Iterator[Page]:
    """Yield the completed items in pages, which may be empty. Commands may run between pages.

    With `only_generated`, we take only the items that hold up reads because they lack a generated
    default, and delete no field.
    """
    items: list[Any] = []
    size = 0
    for count, name in enumerate(names, 1):
        stored = view.data.get(name)
        completed = completed_item(view, name, stored, only_generated)
        if completed != stored:
            items += [name, hashed(stored), completed]
            size += len(name) + len(stored) + len(completed)
        if count % PAGE_NAMES == 0 or size > PAGE_BYTES or count == len(names):
            yield Page(count, view.store_name, items)
            items = []
            size = 0


def completed_item(view: StoreView, name: str, stored: Any, only_generated: bool) -> Any:
    """A stored value with its defaults. It stays as it is if the class cannot read it."""
    try:
        # `stored` is None if the item is absent, as when a command has deleted it between pages.
        return _complete(view, name, stored, only_generated) if stored else stored
    except MemoryError, Interrupted:
        raise
    except BaseException:  # SystemExit too; commands that fetch this item report the error
        return stored


def _complete(view: StoreView, name: str, stored: Any, only_generated: bool) -> Any:
    """Return a value with its defaults and, unless `only_generated`, without dropped fields."""
    form = view.transaction.current_rules().writer_of(view.form_of(name))
    notes = noting()
    # If a later release has changed "EUR" to "USD", old accounts must still get the first default.
    completed = view.with_first_defaults(name, stored)
    value = form.fetch(completed, notes)
    if only_generated and not notes.lacks_generated:
        return stored

    # Encoding the value adds the defaults, and `rewritten` also keeps what the class lacks. We skip
    # that if an enum's `_missing_` has stood in for another release's member, which encoding would
    # overwrite. A default that does not fit its type, as in `phone: str = None`, makes the result
    # unreadable, so we discard such a result.
    if notes.lacks_default and not notes.has_fallback:
        if not (notes.has_unknown or form.traits.has_two_formats):
            completed = form.with_defaults(completed, value)
        elif form.can_fetch(with_defaults := rewritten(form, completed)):
            completed = with_defaults
    # A dropped field shows up as unknown, except in an open model: one that allows extra fields.
    if (notes.has_unknown or form.has_open_models) and not only_generated:
        completed = without_dropped(form, completed)
    # The records in a timer's arguments get their defaults from the types of the write it calls.
    return view.completed(completed) if isinstance(view, TimerTable) else completed
