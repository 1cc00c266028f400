"""Shared configuration values that programs can watch for changes.

    await node[Config].set("banner", "sale")

    news = await node[Config].newer()                  # all values
    while True:
        banners.update(news.values)
        news = await node[Config].newer(news.version, wait=None)

A watcher asks for the changes since the last version it saw, so it catches up after a disconnect.

One counter numbers all changes, and only the latest change of each name is kept. A removed name
stays until `forget_removed`, with the value None, because a watcher may ask about it at any time:

    set("a", "x"), set("b", "y"), remove("a")     versions 1, 2 and 3
    newer(1)                                      News(3, {"b": "y", "a": None})
"""

from collections.abc import Iterable
from dataclasses import dataclass

from pyraft_fast._store import rules
from pyraft_fast._store.agreement import UNFINISHED_UPGRADE
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.machines._classes.machine import Machine, read, write


@dataclass
class Value:
    """A value, and the version in which it was set."""

    value: str | None  # None if it was removed
    version: int


@dataclass
class News:
    """The changes up to `version`. Removed values are None."""

    version: int
    values: dict[str, str | None]


class Changed(RaftException):
    """The value has changed since the caller read it."""

    code = "CHANGED"


class Forgotten(RaftException):
    """The watcher has missed the removal of a name that has been forgotten since."""

    code = "FORGOTTEN"


class Config(Machine):
    """Named values with version numbers.

    Each name has its own version. For `expected`, pass the one from `get`, not that of `newer`. A
    watcher whose version is ahead of the node's gets all values again.
    """

    # The catalog of machines records this name for the tool that restores a backup. That tool
    # raises `version`, so that the versions issued after the backup are not issued again.
    __raft_kind__ = "Config"
    __raft_instead_of_repair__ = "change a value with {0}.SET or {0}.REMOVE"

    entries: dict[str, Value]
    names: dict[int, str]  # each name, under its latest version
    version: int = 0  # the number of the latest change
    last_forgotten: int = 0  # the version of the latest removal whose name is gone

    @write
    def set(self, name: str, value: str, expected: int | None = None) -> int:
        """Sets a value if it has the `expected` version (0: unset); returns the new version."""
        return self._set(name, value, expected)

    @write(grows=False)
    def remove(self, name: str, expected: int | None = None) -> int:
        """Removes a value and notifies watchers; returns the new version."""
        return self._set(name, None, expected)

    @write(grows=False)
    def forget_removed(self) -> int:
        """Erases the names that have been removed; returns their number.

        A watcher that has yet to hear of one of those removals gets `Forgotten`.
        """
        if self._work.store.level < rules.FORGOTTEN_NAMES:  # an older node would not tell it
            raise CommandError(UNFINISHED_UPGRADE)
        removed = [name for name, entry in self.entries.items() if entry.value is None]
        for name in removed:
            version = self.entries.pop(name).version
            del self.names[version]
            self.last_forgotten = max(self.last_forgotten, version)
        return len(removed)

    def _set(self, name: str, value: str | None, expected: int | None) -> int:
        known = self.entries.get(name)
        # A removed name has the version of its removal, so `expected=0` means "never set".
        before = 0 if known is None else known.version
        if expected is not None and expected != before:
            raise Changed(f"{name!r} is of version {before}, not {expected}")

        self.names.pop(before, None)
        self.version += 1
        self.names[self.version] = name
        self.entries[name] = Value(value, self.version)
        return self.version

    @read
    def get(self, name: str) -> Value | None:
        """Returns a value with its version, or nil if it was never set."""
        return self.entries.get(name)

    @read(waits=True)
    def newer(self, version: int = 0, wait: float | None = 0) -> News:
        """Returns the changes since `version`, waiting up to `wait` seconds for one."""
        # A watcher that is ahead may come from another cluster, so it must start over. After a
        # stale read, that only repeats values.
        if version > self.version:
            version = 0
        if 0 < version < self.last_forgotten:
            raise Forgotten(
                f"names that were removed after version {version} have been forgotten; drop your "
                "values, and ask for all with version 0"
            )

        if version == self.version:
            # This never returns. The read starts again after a change, or answers `otherwise`.
            self.wait(wait, otherwise=News(version, {}))

        # Versions that have been overwritten since are no longer in `names`, and are skipped.
        missed: Iterable[int] = range(version + 1, self.version + 1)
        if self.version - version > len(self.names):  # far behind: checking every name is faster
            missed = [one for one in self.names if one > version]
        names = [self.names[one] for one in missed if one in self.names]
        return News(self.version, {name: self.entries[name].value for name in names})
