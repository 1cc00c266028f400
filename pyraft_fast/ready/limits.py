"""Rate limits and quotas that hold across all servers.

    use = await node[Limits].use(user, limit=100, seconds=60)
    if not use.is_granted:
        raise TooManyRequests(retry_after=use.seconds)

Usage is counted in fixed *windows*. A window is a counter that the first use creates, and that
expires after `seconds`. So up to twice the limit can pass around the moment when it ends. A quota
is a window that never ends.

One name can have several windows, such as 10 a second and 1,000 an hour. A call finds its window by
the length, or else by the time at which it ends.

A denied request changes nothing. While nearly all requests are denied, `idle=True` lets the
caller's node answer those without a log entry.
"""

from dataclasses import dataclass
from typing import Final

from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Table
from pyraft_fast.ready._checks import check_amount, is_upgraded

WINDOWS_MAX: Final = 16  # open windows per name

# Two ends this close count as the same. That allows for a caller's clock, rounding and latency.
SAME_END_SECONDS: Final = 2.0


@dataclass
class Used:
    """The usage in one window."""

    amount: int = 0


@dataclass(frozen=True)
class Use:
    """The result of a request."""

    is_granted: bool
    left: int  # the amount still available
    seconds: float | None  # until the limit resets; None if it never does


@dataclass(frozen=True)
class Window:
    """A window of a name, as the call that opened it described it."""

    seconds: float | None  # None for a quota
    limit: int
    is_first: bool  # its counter is in `Limits.used`, and not in `further_used`


# Stands for a counter in `used` whose length was not recorded, as in the data of release 0.6.
UNKNOWN_WINDOW: Final = Window(0.0, 0, is_first=True)


class Limits(Machine):
    """Rate limits and quotas by name. Each length of window counts by itself.

    A name can have up to 16 windows. Two of them share a count if they have the same limit and end
    at the same time. To keep them apart, use names such as "ann:hour" and "ann:day".

    Retries by a client or by `node.retrying` are safe. If you repeat `use` or `give_back` yourself,
    it counts twice.
    """

    __raft_instead_of_repair__ = "lower a count with {0}.GIVE_BACK, or erase it with {0}.RESET name"

    # The counters are in two tables, because release 0.6 knows only `used`, with one for each name.
    # The other two fields stay empty until the cluster `is_upgraded` to release 0.7, since a leader
    # of 0.6 would not keep them up to date.
    used: Table[str, Used]
    further_used: Table[str, Used]  # a name's other counters, under keys such as "3600.0 ann"
    window_lengths: Table[str, list[Window]]  # each name's windows; some may have ended

    @write(idle=True)
    def use(self, name: str, limit: int, seconds: float | None = None, amount: int = 1) -> Use:
        """Uses `amount` if it fits within `limit`, which resets after `seconds`."""
        check_amount(self, amount)
        if seconds is not None and not seconds > 0:
            raise CommandError(
                f"a window must be longer than 0 seconds, not {seconds:g}; for a limit that never "
                "resets, leave `seconds` out"
            )

        window = self._find_window(name, seconds, limit)
        if window is None:
            # Such an amount never fits, so we open no window, and name no time for a retry.
            if amount > limit:
                return Use(False, limit, None)
            window = self._open_window(name, seconds, limit)

        table, key = self._usage_at(name, window)
        used = table[key]
        is_granted = used.amount + amount <= limit
        if is_granted:
            used.amount = max(0, used.amount + amount)  # old logs have negative amounts
        return Use(is_granted, limit - used.amount, table.seconds_left(key))

    @write(grows=False)
    def give_back(self, name: str, amount: int = 1, seconds: float | None = None) -> int:
        """Frees `amount` in the window of `seconds`, or in all; returns the amount still in use."""
        check_amount(self, amount)
        usages = self._usages(name, seconds)
        for used in usages:
            used.amount = max(0, used.amount - amount)
        return max((used.amount for used in usages), default=0)

    @write(grows=False)
    def reset(self, name: str) -> bool:
        """Erases a name with all its counts; false if it has none."""
        windows = self._windows_of(name)
        for window in windows:
            table, key = self._usage_at(name, window)
            del table[key]
        self.window_lengths.pop(name, None)
        return bool(windows)

    @read
    def amount(self, name: str, seconds: float | None = None) -> int:
        """Returns the amount in use in the window of `seconds`, or the highest of all."""
        return max((used.amount for used in self._usages(name, seconds)), default=0)

    def _usages(self, name: str, seconds: float | None) -> list[Used]:
        """Return the counter of the window of `seconds`, or all of a name's counters for None."""
        if seconds is None:
            windows = self._windows_of(name)
        else:
            window = self._find_window(name, seconds, None)
            windows = [] if window is None else [window]
        places = [self._usage_at(name, window) for window in windows]
        return [table[key] for table, key in places]

    def _usage_at(self, name: str, window: Window) -> tuple[Table[str, Used], str]:
        """Return the table and the key under which a window's counter is stored."""
        if window.is_first:
            return self.used, name
        return self.further_used, f"{window.seconds} {name}"

    def _windows_of(self, name: str) -> list[Window]:
        """Return a name's open windows, which are those whose counters have not expired."""
        windows = []
        for window in self.window_lengths.get(name, []):
            table, key = self._usage_at(name, window)
            if key in table:
                windows.append(window)
        if name in self.used and not any(window.is_first for window in windows):
            windows.append(UNKNOWN_WINDOW)
        return windows

    def _find_window(self, name: str, seconds: float | None, limit: int | None) -> Window | None:
        """Return the open window that a call means, if any. Only `use` has a `limit` to pass."""
        windows = self._windows_of(name)
        for window in windows:
            if window.seconds == seconds:
                return window
        for window in windows:
            if self._continues(name, window, seconds, limit):
                return window
        return None

    def _continues(
        self, name: str, window: Window, seconds: float | None, limit: int | None
    ) -> bool:
        """Whether a call belongs to a window that was not opened with the same `seconds`.

        A daily limit may pass the seconds until midnight: 7,200 at 22:00, and 3,600 at 23:00. Both
        calls mean the same window, which we recognize by its end and its limit.
        """
        if not is_upgraded(self):  # as in release 0.6, each name has only one window
            return True

        table, key = self._usage_at(name, window)
        left = table.seconds_left(key)
        if left is None or seconds is None or window.seconds is None:
            return left == seconds  # a quota matches only a quota
        if window == UNKNOWN_WINDOW:
            # We assume that it was opened with `seconds`, unless it has too much time left for
            # that.
            return left <= seconds + SAME_END_SECONDS

        # A short window gets less tolerance, or limits for 1 and for 2 seconds would be merged.
        tolerance = min(SAME_END_SECONDS, window.seconds / 10)
        if not abs(seconds - left) <= tolerance:
            return False
        # For `use`, the limit must match too, since two different limits may end together by
        # chance. Below the level WINDOWS_BY_END, calls without a limit also come here, and never
        # match.
        if limit is not None or self._work.store.level < rules.WINDOWS_BY_END:
            return limit == window.limit

        # `give_back` and `amount` pass no limit, so we can only go by the end. But if a window of
        # 60 seconds has just ended, `seconds=60` means that one, not an hour with 60 seconds left.
        return all(other.seconds != seconds for other in self.window_lengths[name])

    def _open_window(self, name: str, seconds: float | None, limit: int) -> Window:
        others = self._windows_of(name)
        if len(others) >= WINDOWS_MAX:
            raise CommandError(
                f"{name!r} has {WINDOWS_MAX} windows of different lengths; pass the same `seconds` "
                "in every call for one limit"
            )

        # The length is part of the counter's key. It is stored as a float, so 60 must become 60.0
        # now, or later calls would look under another key.
        length = None if seconds is None else float(seconds)
        window = Window(length, limit, is_first=name not in self.used)
        table, key = self._usage_at(name, window)
        table[key] = Used()
        table.expire(key, seconds)
        if is_upgraded(self):
            self._record_windows(name, [*others, window])
        return window

    def _record_windows(self, name: str, windows: list[Window]) -> None:
        """Store a name's list of windows, and let it expire with the last of them."""
        self.window_lengths.pop(name, None)  # so that the new list inherits no expiry
        self.window_lengths[name] = windows

        longest = 0.0
        for window in windows:
            table, key = self._usage_at(name, window)
            left = table.seconds_left(key)
            if left is None:  # a quota never ends, so the list stays
                return
            longest = max(longest, left)
        self.window_lengths.expire(name, longest)

    def _seconds_left(self, name: str) -> float | None:
        """Return when a name's first window ends. Only the `use` in `_legacy.ready` calls this."""
        return self.used.seconds_left(name) if name in self.used else None
