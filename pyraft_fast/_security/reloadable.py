"""A value that is loaded from files and reloaded when they change.

Certificates and secrets are replaced while a node runs. Callers use `get` each time they need the
value, and it checks the files at most once a second. If the new files are refused, the old value
stays in use and the reason is logged once.
"""

import os
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyraft_fast.errors import ConfigError

POLL_SECONDS: Final = 1.0
RETRY_SECONDS: Final = 30.0  # refused files can become good: a certificate that is not valid yet


class Reloadable[T]:
    """The value that `load` builds from `files`. Raises ConfigError if the first load fails.

    `check(old, new)` raises ConfigError to refuse a new value. `warn` gets a line for each change.
    `known` is a value that was loaded earlier. With it, the first load counts as a reload.
    """

    def __init__(
        self,
        what: str,
        load: Callable[[], T],
        check: Callable[[T, T], None],
        files: Callable[[], Sequence[str | None]],
        warn: Callable[[str], None],
        known: T | None = None,
    ) -> None:
        self._what = what
        self._load = load
        self._check = check
        self._files = files
        self._warn = warn
        self._names = files()  # CONFIG SET may name others
        self._stamps = self._stat_files()
        self._value = load() if known is None else known
        self._polled = self._tried = time.monotonic()
        self._changes = 0
        self._problem = ""
        if known is not None:
            self._reload()

    def get(self) -> T:
        """Return the value in use."""
        now, names = time.monotonic(), self._files()
        if now - self._polled >= POLL_SECONDS or names != self._names:
            self._polled, self._names = now, names
            stamps = self._stat_files()
            is_due = now - self._tried >= RETRY_SECONDS
            if stamps != self._stamps or (self._problem and is_due):
                self._stamps, self._tried = stamps, now
                self._reload()
        return self._value

    @property
    def refused(self) -> str:
        """The name of the value if its files were refused at the last look, or else ""."""
        return self._what if self._problem else ""

    def info(self) -> dict[str, object]:
        """For monitoring: how often the value changed, and why the current files are refused."""
        self.get()
        return {"name": self._what, "changes": self._changes, "problem": self._problem}

    def _reload(self) -> None:
        try:
            value = self._load()
            self._check(self._value, value)
        except ConfigError as error:
            if str(error) != self._problem:
                self._problem = str(error)
                self._warn(f"cannot reload the {self._what}, so the old one stays in use: {error}")
            return
        self._problem = ""
        if value != self._value:
            self._value = value
            self._changes += 1
            self._warn(f"the {self._what} has changed, and the new one is in use")

    def _stat_files(self) -> list[tuple[str, int, int, int]]:
        """Return a stamp for each file that changes with its content or its permissions."""
        stamps = []
        for file in filter(None, self._names):
            try:
                found = os.stat(file)
            except OSError:
                stamps.append((file, 0, 0, 0))
            else:
                stamps.append((file, found.st_ino, found.st_size, found.st_ctime_ns))
        return stamps
