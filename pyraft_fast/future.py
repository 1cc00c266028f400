"""`Future`, the handle for an answer that arrives later.

The serving thread sets the answer. Other threads can block, poll, register a callback or await it.
"No answer yet" and "the answer is nil" are distinct states.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Generator, Sequence
from typing import Any

from pyraft_fast.errors import NoAnswer, RaftException, own

logger = logging.getLogger("pyraft_fast")


class Future:
    """An answer that another thread sets once.

    As in pyraft, `cmd` holds the command's words and `worker_offset` selects its handler table. If
    the answer is an exception, `get()` and `await` raise it, and `value` holds it as a falsy
    object. `value` is None until the answer arrives; use `done()` to tell that from a nil answer.
    """

    __slots__ = (
        "_callbacks", "_done", "_is_abandoned", "_lock", "_source", "_waiters", "cmd", "giver",
        "value", "worker_offset",
    )  # fmt: skip

    def __init__(self, cmd: Sequence[Any] = (), worker_offset: int = 0) -> None:
        self.cmd = cmd
        self.worker_offset = worker_offset
        self.value: Any = None
        self.giver = 0  # id of the thread that will answer, if known; it must not wait
        self._done = False
        self._lock = threading.Lock()
        self._waiters: list[threading.Lock] = []
        self._callbacks: list[Callable[[Future], object]] = []
        self._source: Future | None = None
        self._is_abandoned = False

    def done(self) -> bool:
        """Whether the answer has arrived."""
        return self._done

    def set(self, value: Any) -> bool:
        """Set the answer and wake all waiters. If it is already set, keep it and return False."""
        if isinstance(value, RaftException):
            value = own(value, is_value=True)
        with self._lock:
            if self._done:
                return False
            self.value = value
            self._done = True
            waiters, self._waiters = self._waiters, []
            callbacks, self._callbacks = self._callbacks, []
        for waiter in waiters:
            waiter.release()
        for callback in callbacks:
            self._call(callback)
        return True

    def get(self, timeout: float | None = None) -> Any:
        """Wait up to `timeout` seconds for the answer, or forever if that is None.

        Raises NoAnswer, a TimeoutError, if the time runs out; the answer may still arrive. Raises
        the answer if it is an exception. Raises RaftException rather than deadlock if called in the
        thread that has to answer, as a handler of the same node would.
        """
        if not self._done:
            if self.giver and self.giver == threading.get_ident():
                raise RaftException(
                    "a handler must not wait for a command of its own node; return the future, "
                    "or call the other handler's function directly"
                )
            self._wait(timeout)
        value = self.value
        if isinstance(value, RaftException):
            raise own(value)
        if isinstance(value, BaseException):
            raise value.with_traceback(None)
        return value

    def _wait(self, timeout: float | None) -> None:
        waiter = threading.Lock()
        waiter.acquire()
        with self._lock:
            if self._done:
                return
            self._waiters.append(waiter)
        if waiter.acquire(timeout=-1 if timeout is None else max(0.0, timeout)):
            return
        with self._lock:
            if waiter not in self._waiters:  # the answer came at the last moment
                return
            self._waiters.remove(waiter)
        shown = " ".join(str(word) for word in self.cmd[:2])
        raise NoAnswer(f"no answer within {timeout} s: {shown}".rstrip(": "))

    def add_done_callback(self, callback: Callable[[Future], object]) -> None:
        """Call `callback(self)` when the answer arrives, or at once if it already has.

        The callback runs in the answering thread and must not block. Its exceptions are logged.
        """
        with self._lock:
            if not self._done:
                self._callbacks.append(callback)
                return
        self._call(callback)

    def follow(self, source: Future, change: Callable[[Any], Any]) -> None:
        """Complete this future with `change(source.value)` when `source` is done."""
        with self._lock:
            self._source, is_abandoned = source, self._is_abandoned
        source.add_done_callback(lambda done: self.set(change(done.value)))
        if is_abandoned:
            source.abandon()

    def abandon(self) -> None:
        """Declare that the answer is no longer wanted.

        A blocked command stops waiting. A command that is already running continues.
        """
        with self._lock:
            self._is_abandoned, source = True, self._source
        if source is not None:
            source.abandon()

    def _call(self, callback: Callable[[Future], object]) -> None:
        try:
            callback(self)
        except Exception:
            logger.exception("callback of a future failed: %r", callback)

    def __await__(self) -> Generator[Any, None, Any]:
        """Wait inside a coroutine, in any event loop."""
        if not self._done:
            loop = asyncio.get_running_loop()
            waiter: asyncio.Future[None] = loop.create_future()

            def wake() -> None:
                if not waiter.done():
                    waiter.set_result(None)

            def tell(_: Future) -> None:
                with contextlib.suppress(RuntimeError):  # the waiting loop is closed
                    loop.call_soon_threadsafe(wake)

            self.add_done_callback(tell)
            yield from waiter
        return self.get(0)

    def __repr__(self) -> str:
        shown = f"done, {self.value!r}" if self._done else "open"
        return f"Future({self.cmd!r}: {shown})"


def in_thread(function: Callable[[], Any], name: str) -> Future:
    """Run `function` in a new thread, and return a future of its result or exception."""
    done = Future((name,))

    def run() -> None:
        try:
            done.set(function())
        except BaseException as error:  # the waiter handles it
            done.set(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return done
