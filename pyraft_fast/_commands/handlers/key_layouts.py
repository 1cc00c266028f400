"""The positions of a handler's keys among its words, which decide the group that runs it.

A docstring can state them, and is no part of a fingerprint. So a write's layout is part of the
agreement, and the log never goes by a node's own program.
"""

from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, Keys
from pyraft_fast._store.agreement import Agreement, HandlerVersion, KeyLayout


def is_data_handler(spec: CommandSpec) -> bool:
    """Whether it is a program's read or write, or a built-in one under another name."""
    return (spec.source is Source.HANDLER or bool(spec.alias_of)) and not spec.local


def layout_of(spec: CommandSpec) -> KeyLayout:
    """A handler's layout. It is empty unless positions alone tell its keys."""
    keys = spec.keys
    if not is_data_handler(spec) or keys == NO_KEYS or keys.behind or spec.permissions.find_keys:
        return ()
    if spec.grouping.refusal or spec.grouping.keyspace or not spec.grouping.has_slot:
        return ()
    return keys.first, keys.last, keys.step, keys.count_at, keys.count_step


def agreed_layout(agreement: Agreement, name: str) -> KeyLayout:
    """The layout of the version in force. It is empty for any other command than a handler."""
    meaning = agreement.commands.get(name)
    return meaning.layout if isinstance(meaning, HandlerVersion) else ()


def keys_at(layout: KeyLayout) -> Keys:
    """The inverse of `layout_of`."""
    if not layout:
        return NO_KEYS
    first, last, step, count_at, count_step = layout
    return Keys(first, last, step, count_at, count_step=count_step)
