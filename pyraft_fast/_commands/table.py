"""Handler tables, as users write them. This module adapts them to specs.

As in pyraft, a table maps a lower-case name to `[function, flags, min, max]`. With the flag `e` or
`w` a command goes through the log, with `r` it is a linearizable read, and with `a` it runs at once
on this node. `min` and `max` count arguments; a `max` of 0 or less means no limit.

Callbacks such as `on_leader` live in the same table, as a function or a list, but clients cannot
call them. A malformed entry is refused when it is assigned, not when a client first uses it.
"""

import inspect
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from pyraft_fast._commands.declarations import declared
from pyraft_fast._commands.fingerprint import bare
from pyraft_fast._commands.handlers.signatures import entry_of
from pyraft_fast._commands.handlers.specs import spec_for
from pyraft_fast._commands.spec import LOCAL, READ, SPECS, WRITE, CommandSpec
from pyraft_fast._commands.syntax import UNLIMITED
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.words import Words, cited
from pyraft_fast.errors import CommandError

# To mypy, a list of functions with different signatures is no list of callables.
type Handlers = Sequence[Any] | Mapping[str, Any]
CALLBACKS: Final = frozenset(
    {
        "on_start",
        "on_shutdown",
        "on_leader",
        "on_follower",
        "on_candidate",
        "on_leader_lost",
        "on_ready",
        "on_snapshot",
        "on_membership",
    }
)
_FLAGS: Final = frozenset("rwea")
_LOGGED: Final = frozenset("we")
HTTP: Final = frozenset({"post", "host:"})
ARGUMENTS_SHOWN: Final = 128  # characters of an unknown command's words in the error
_CACHED_MAX: Final = 8192  # spellings of names kept for quick lookup


def table_of(handlers: Handlers) -> dict[str, Any]:
    """The table for `handlers=`. In a list, each goes by its function's name. Raises TypeError."""
    if isinstance(handlers, Mapping):
        return dict(handlers)
    table = {}
    for function in handlers:
        if not declared(function).is_typed:
            raise TypeError(
                f"{function!r} is not a handler: put @raft.write_handler or @raft.read_handler "
                "above it, and above any decorators of your own"
            )
        name = function.__name__.lower()
        if name in table or name in SPECS:
            raise TypeError(
                f"there is already a command {name!r}: rename the function, or choose its name "
                f"with a dict, as in handlers={{'my_{name}': {function.__name__}}}"
            )
        table[name] = function
    return table


def spec_of(name: str, entry: Any) -> CommandSpec:
    """The spec of an entry in a handler table."""
    function, flags, least, most = entry
    kind = LOCAL if "a" in flags else READ if _LOGGED.isdisjoint(flags) else WRITE
    return spec_for(name, function, kind, least + 1, most + 1 if most > 0 else UNLIMITED)


class HandlerEntry(list[Any]):
    """A table entry that tells its table when a user changes it in place."""

    __slots__ = ("_changed",)

    def __init__(self, items: Iterable[Any], changed: Callable[[], None]) -> None:
        super().__init__(items)
        self._changed = changed

    def __setitem__(self, index: Any, value: Any) -> None:
        changed = list(self)
        changed[index] = value
        check_entry("entry", changed)
        super().__setitem__(index, value)
        self._changed()


def checked_entry(name: str, entry: Any) -> Any:
    """The entry that a table keeps. A decorated function stands for its own. Raises TypeError."""
    _check_name(name)
    if callable(entry) and declared(entry).is_typed:
        if name in CALLBACKS:
            raise TypeError(f"{name!r} is the name of a callback, so no handler can have it")
        _check_runs(f"handler {name!r}", entry)
        entry = entry_of(entry)
    check_entry(name, entry)
    return entry


def check_entry(name: str, entry: Any) -> None:
    """Raise TypeError, saying what is expected, unless `entry` is a handler or callback entry."""
    if name in CALLBACKS:
        items = entry if isinstance(entry, (list, tuple)) else [entry]
        functions = [item for item in items if callable(item)]
        if not functions:
            raise TypeError(f"callback {name!r} must be a function or a list of functions")
        for function in functions:
            _check_runs(f"callback {name!r}", function)
        return
    shaped = isinstance(entry, (list, tuple)) and len(entry) == 4
    if not (
        shaped
        and callable(entry[0])
        and isinstance(entry[1], str)
        and set(entry[1]) <= _FLAGS
        and all(type(limit) is int for limit in entry[2:])
    ):
        raise TypeError(
            f"handler {name!r} must be [function, flags, min, max] with flags of 'r', 'w', 'e', "
            f"'a', not {entry!r}"
        )
    function, flags, least, most = entry
    if declared(function).is_typed:
        raise TypeError(
            f"handler {name!r} has a decorator that makes its entry: assign the function itself"
        )
    if "a" in flags and set(flags) & _LOGGED:
        raise TypeError(
            f"handler {name!r} has flags {flags!r}: 'a' runs on this node alone, 'w' and 'e' on all"
        )
    if 0 < most < least:
        raise TypeError(
            f"handler {name!r} has min {least} above max {most}; use a max of 0 for no limit"
        )
    _check_runs(f"handler {name!r}", function)


def _check_name(name: object) -> None:
    """Raise TypeError for a name that lookups could never match."""
    if not isinstance(name, str) or name != name.lower():
        raise TypeError(
            f"handler {name!r}: its name must be a str in lower case; clients may send it in any "
            "case"
        )


def _check_runs(what: str, function: Callable[..., object]) -> None:
    """Raise TypeError for coroutine and generator functions: calling one does not run its body."""
    if (
        inspect.iscoroutinefunction(function)
        or inspect.isgeneratorfunction(function)
        or inspect.isasyncgenfunction(function)
    ):
        raise TypeError(
            f"{what} must be a plain function: {function!r} is a coroutine or a generator, "
            "so calling it would not run its body"
        )


class HandlerDict(dict[str, Any]):
    """A worker's `handler` table; every change is checked and announced."""

    __slots__ = ("_changed",)

    def __init__(self, entries: Mapping[str, Any], changed: Callable[[], None]) -> None:
        super().__init__()
        self._changed = changed
        self.update(entries)

    def __setitem__(self, name: str, entry: Any) -> None:
        entry = checked_entry(name, entry)
        if name not in CALLBACKS:
            entry = HandlerEntry(entry, self._changed)
        super().__setitem__(name, entry)
        self._changed()

    def update(self, *args: Any, **kwargs: Any) -> None:
        """As `dict.update`."""
        for name, entry in dict(*args, **kwargs).items():
            self[name] = entry

    def __ior__(self, other: Any) -> HandlerDict:  # type: ignore[override,misc]
        self.update(other)
        return self

    def setdefault(self, name: str, entry: Any = None) -> Any:
        """As `dict.setdefault`."""
        if name not in self:
            self[name] = entry
        return self[name]

    def __delitem__(self, name: str) -> None:
        super().__delitem__(name)
        self._changed()

    def pop(self, name: str, *default: Any) -> Any:
        """As `dict.pop`."""
        entry = super().pop(name, *default)
        self._changed()
        return entry

    def popitem(self) -> tuple[str, Any]:
        """As `dict.popitem`."""
        item = super().popitem()
        self._changed()
        return item

    def clear(self) -> None:
        """As `dict.clear`."""
        super().clear()
        self._changed()


class Table:
    """Looks up names in a worker's tables, and caches the result until a table changes."""

    __slots__ = ("_find", "_lock", "_made", "_names", "rows")

    def __init__(self, find: Callable[[str], Any], names: Callable[[], Iterable[str]]) -> None:
        self.rows: dict[str, CommandSpec] = {}  # by name as typed
        # Each spec with what it was made from, so that a change costs only one new spec.
        self._made: dict[str, tuple[list[Any], CommandSpec]] = {}
        self._find = find
        self._names = names
        self._lock = threading.Lock()

    def resolve(self, name: str) -> CommandSpec | None:
        """The spec for `name` in any case, or None for unknown names and callbacks."""
        return self.rows.get(name) or self._resolve(name)

    def _resolve(self, name: str) -> CommandSpec | None:
        low = name.lower()
        if low in CALLBACKS:
            return None
        with self._lock:  # so that a change in another thread cannot leave an old spec behind
            entry = self._find(low)
            if entry is None and "@" in low:  # a machine's command, pinned to a version
                low = unpinned(low)
                entry = self._find(low)
                if entry is not None and declared(entry[0]).method is None:
                    return None
            if entry is None:
                return None
            if max(len(self.rows), len(self._made)) >= _CACHED_MAX:
                self.rows.clear()
                self._made.clear()
            parts, made = [id(entry[0]), *entry[1:], declared(entry[0])], self._made.get(low)
            if made is None or made[0] != parts:
                made = self._made[low] = parts, spec_of(low, entry)
            self.rows[name] = made[1]
            return made[1]

    def forget(self) -> None:
        """Clear the cache after a table has changed."""
        with self._lock:
            self.rows.clear()

    def specs(self) -> list[CommandSpec]:
        """Every command, sorted by name."""
        found = map(self.resolve, sorted(set(self._names()) - CALLBACKS))
        return [spec for spec in found if spec is not None]

    def own_specs(self) -> list[CommandSpec]:
        """The commands that are not built in. It makes no specs for the hundreds that are."""
        names = [name for name in self._names() if not self._is_ours(name)]
        found = map(self.resolve, sorted(names))
        return [spec for spec in found if spec is not None and not spec.is_built_in]

    def _is_ours(self, name: str) -> bool:
        entry = self._find(name) if name in SPECS else None
        return entry is not None and bare(entry[0]) is SPECS[name].function


def is_http(words: Words) -> bool:
    """Whether this is part of an HTTP request, in which case nothing after it may run.

    A web page can make a browser send lines of its choice to any port.
    """
    return str(words[0]).lower() in HTTP or (len(words) == 3 and str(words[2]).startswith("HTTP/"))


def http_error() -> CommandError:
    """The reply to an HTTP request, sent before the connection is closed."""
    return CommandError("this port speaks the Redis protocol, not HTTP")


def unknown_command(words: Words) -> CommandError:
    """The error for a command without a spec, worded as Redis does."""
    shown = ""
    for word in words[1:]:
        if len(shown) >= ARGUMENTS_SHOWN:
            break
        shown += f"'{cited(word)[: ARGUMENTS_SHOWN - len(shown)]}' "
    name = cited(words[0])[:ARGUMENTS_SHOWN]
    return CommandError(f"unknown command '{name}', with args beginning with: {shown}")
