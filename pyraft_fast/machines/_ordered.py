"""Calls that keep their order without being awaited: `calls = node.ordered()`."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

from pyraft_fast._limits import CALLS_MAX
from pyraft_fast.errors import TryAgain, Unavailable, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Ask, Calls
from pyraft_fast.machines._classes.machine import Machine

M = TypeVar("M", bound=Machine)


class OrderedSender:
    """Sends each call when the one before it is answered. Any thread may use it.

    If the cluster fails a call, the calls that are queued behind it are not executed. A command's
    own error does not affect them.
    """

    def __init__(self, find: Callable[[type[Any]], object], ask: Ask) -> None:
        self._find = find  # raises if there is no such machine
        self._ask = ask
        self._lock = threading.Lock()
        self._queue: deque[Future] = deque()  # the first one has been sent

    def __getitem__(self, kind: type[M]) -> type[M]:
        self._find(kind)
        return Calls(kind, self._add)  # type: ignore[return-value]

    def _add(self, words: list[Any]) -> Future:
        call = Future(words)
        with self._lock:
            ahead = len(self._queue)
            if ahead < CALLS_MAX:
                self._queue.append(call)
        if ahead >= CALLS_MAX:
            raise TryAgain(f"{CALLS_MAX:,} ordered calls are waiting; await some of them first")
        if not ahead:
            self._send(call)
        return call

    def _send(self, call: Future | None) -> None:
        while call is not None:  # a loop, because many calls in a row may be answered at once
            try:
                sent = self._ask([*call.cmd])
            except BaseException:  # of a signal handler; later calls must not wait for this one
                sent = Future(call.cmd)
                sent.set(Uncertain("the call was interrupted"))
                self._continue(call, sent)
                raise
            call.depend_on(sent)
            if not sent.done():
                sent.add_done_callback(partial(self._continue, call))
                return
            call = self._answer(call, sent)

    def _continue(self, call: Future, sent: Future) -> None:
        self._send(self._answer(call, sent))

    def _answer(self, call: Future, sent: Future) -> Future | None:
        """Complete the first call, and return the next one to send."""
        skipped: deque[Future] = deque()
        with self._lock:
            self._queue.popleft()
            if isinstance(sent.value, Unavailable):
                skipped, self._queue = self._queue, skipped
            following = self._queue[0] if self._queue else None
        call.follow(sent, lambda value: value)
        for other in skipped:
            other.set(TryAgain(f"not executed, because an earlier call failed: {sent.value}"))
        return following
