"""Records slow commands for SLOWLOG, and the slowest of each second for LATENCY.

While a handler runs, all clients of its node wait, so operators need to find the slow ones. The
`Stopwatch` times the handlers, and reports those above the lower of two thresholds:
`slowlog-log-slower-than` and `latency-monitor-threshold`. `monitor` has the commands that show
them.
"""

import heapq
import time
from collections import deque
from collections.abc import Callable
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from pyraft_fast._commands.envelope import split_envelope
from pyraft_fast._commands.signed_names import without_signature
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.clients.redaction import (
    SecretParameters,
    shortened,
    without_secret_arguments,
)
from pyraft_fast._server.dispatch.command_stats import NEVER_NS, Stopwatch
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.words import Words

NO_PEER: Final = "0.0.0.0:0"  # not "", because Jedis parses the address of every entry
WORDS_MAX: Final = 32
LENGTH_MAX: Final = 128  # of a word
SECONDS_KEPT: Final = 160  # samples in LATENCY HISTORY
RECENT_MINUTES: Final = 15
SLOWEST_MAX: Final = 8
TOOK: Final = attrgetter("took_us")
NS_PER_US: Final = 1000
NS_PER_MS: Final = 1_000_000


class SlowLogEntry(NamedTuple):
    """A SLOWLOG entry. It names a client only if one of this node's connections sent it."""

    number: int
    seconds: int  # when it ended, epoch
    took_us: int
    words: list[str]
    peer: str
    client: str


class Slowest:
    """The slowest commands of this minute and the RECENT_MINUTES before it, for the status page.

    SLOWLOG keeps the newest entries instead, so many of 30 ms push out one of 2 s.
    """

    def __init__(self) -> None:
        self._by_minute: dict[int, list[SlowLogEntry]] = {}

    def add(self, entry: SlowLogEntry) -> None:
        minute = entry.seconds // 60
        if minute not in self._by_minute:
            self._by_minute = self._around(minute) | {minute: []}
        kept = self._by_minute[minute]
        kept.append(entry)
        if len(kept) > SLOWEST_MAX:
            kept.remove(min(kept, key=TOOK))

    def at(self, seconds: float) -> list[SlowLogEntry]:
        """List them as of this Unix time, the slowest first."""
        recent = self._around(int(seconds) // 60).values()
        return heapq.nlargest(SLOWEST_MAX, chain.from_iterable(recent), key=TOOK)

    def clear(self) -> None:
        self._by_minute.clear()

    def _around(self, minute: int) -> dict[int, list[SlowLogEntry]]:
        """Leave out distant minutes. Those may also lie ahead, after the clock was set back."""
        minutes = self._by_minute.items()
        return {other: kept for other, kept in minutes if abs(minute - other) <= RECENT_MINUTES}


class SlowLog:
    """The slow commands of one node. Loop thread only.

    `is_command` tells by its name whether users can call a command. Only those count for `slowest`.
    """

    def __init__(
        self, stopwatch: Stopwatch, secrets: SecretParameters, is_command: Callable[[str], bool]
    ) -> None:
        self._is_command = is_command
        self._secrets = secrets
        self._stopwatch = stopwatch
        self._count = 0
        self._time: Callable[[], float] = time.time
        self._log_ns = self._event_ns = NEVER_NS  # the thresholds of SLOWLOG and of LATENCY
        self.commands: deque[SlowLogEntry] = deque()
        self.slowest = Slowest()
        self.seconds: deque[tuple[int, int]] = deque(maxlen=SECONDS_KEPT)  # (epoch, ms)
        self.worst_ms = 0  # since the last reset

    def date_with(self, time: Callable[[], float]) -> None:
        """Ask this function for the Unix time of each command that has just run."""
        self._time = time

    def choose(self, settings: Settings) -> None:
        """Apply the configured thresholds and length."""
        # As in Redis, a negative threshold turns SLOWLOG off, and 0 turns LATENCY off.
        self._log_ns = NEVER_NS if settings.slow_us < 0 else settings.slow_us * NS_PER_US
        self._event_ns = settings.latency_ms * NS_PER_MS or NEVER_NS
        self.commands = deque(self.commands, settings.slow_log_max)
        self._stopwatch.report(min(self._log_ns, self._event_ns), self._record)

    def forget_commands(self) -> None:
        self.commands.clear()
        self.slowest.clear()

    def forget_events(self) -> int:
        """Clear the latency history. Returns the number of event types that had samples."""
        found = int(bool(self.seconds))
        self.seconds.clear()
        self.worst_ms = 0
        return found

    def _record(self, took_ns: int, words: Words, requester: object) -> None:
        now = int(self._time())
        if took_ns >= self._log_ns:
            client = getattr(requester, "connection", requester)  # a transaction names its client
            info = getattr(client, "info", None)  # only a connection has it
            words = without_secret_arguments(without_signature(words), self._secrets)
            entry = SlowLogEntry(
                self._count,
                now,
                took_ns // NS_PER_US,
                shortened(words, WORDS_MAX, LENGTH_MAX),
                info.peer if info else NO_PEER,
                info.name if info else "",
            )
            self.commands.append(entry)
            if self._is_command(unpinned(str(split_envelope(words)[1][0]).lower())):
                self.slowest.add(entry)
            self._count += 1

        if took_ns >= self._event_ns:
            took_ms = took_ns // NS_PER_MS
            self.worst_ms = max(self.worst_ms, took_ms)
            if self.seconds and self.seconds[-1][0] == now:
                took_ms = max(took_ms, self.seconds.pop()[1])
            self.seconds.append((now, took_ms))
