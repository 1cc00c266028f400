"""Tells the other nodes of a machine's command that runs for long, or has crashed its process.

The serving process cannot do that itself, since the write may keep the GIL. If this node is lost,
the next leader then knows which call to distrust; see `_server.time_limits.suspects`.
"""

import asyncio
import contextlib
import sys
from collections.abc import Callable
from typing import Final

from pyraft_fast._consensus.driver import Driver
from pyraft_fast._ipc.call_mark import Memory, RunningCall, read_mark
from pyraft_fast._native._system import CallMark
from pyraft_fast.errors import RaftException

POLL_SECONDS: Final = 0.1
GRACE_MS: Final = 1000  # for a call to end after its limit, before this node hands over


class CallWatch:
    """Polls the mark. `send` takes a note to all other members."""

    def __init__(self, mark: Memory, driver: Driver, send: Callable[[bytes], None]) -> None:
        self._mark, self._driver, self._send = CallMark(mark), driver, send
        self._loop = asyncio.get_running_loop()
        self._serial = self._stuck_serial = self._term = 0
        self._since = 0.0
        self._is_announced = False
        self._poll()

    def _poll(self) -> None:
        self._loop.call_later(POLL_SECONDS, self._poll)
        call = self._look()
        if call is not None and (call.ran_ms or call.has_crashed):
            self._is_announced = True
            self._mark.set_ran_ms(call.ran_ms)
            self._send(call.encode())
            is_stuck = 0 < call.limit_ms <= call.ran_ms - GRACE_MS
            if is_stuck and self._serial != self._stuck_serial:
                self._stuck_serial = self._serial
                self._complain(f"is stuck in {call.command}; restart it with kill -9")
            if is_stuck and self._driver.raft.is_leader:
                with contextlib.suppress(RaftException):  # it is alone, or has begun already
                    self._driver.raft.transfer(None)
                self._driver.wake()

    def _look(self) -> RunningCall | None:
        """The running call, with the time since it was first seen."""
        serial, call = read_mark(self._mark)
        now = self._loop.time()
        if serial != self._serial:
            self._serial, self._since, self._term = serial, now, self._driver.raft.term
            if self._is_announced:
                self._is_announced = False
                self._send(RunningCall().encode())
        ran_ms = int((now - self._since) * 1000)
        return call._replace(ran_ms=ran_ms, term=self._term) if serial else None

    def show_term(self, term: int) -> None:
        """Stop an earlier term's write pipeline, which reads the pipe only between time slices."""
        self._mark.set_term(term)

    def serving_died(self) -> None:
        """Name the call that was running, before this process exits too."""
        if (call := self._look()) is not None:
            self._send(call._replace(has_crashed=True).encode())
            self._complain(f"died while it ran {call.command}")

    def _complain(self, text: str) -> None:
        """Write to standard error, since the log goes through the serving process."""
        with contextlib.suppress(OSError):
            sys.stderr.write(f"pyraft-fast: node {self._driver.raft.nid} {text}\n")
