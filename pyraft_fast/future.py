"""`Future`, the handle for an answer that arrives later.

The serving thread sets the answer. Other threads can block, poll, register a callback or await it.
"No answer yet" and "the answer is nil" are distinct states.
"""

import asyncio
import threading
from collections import deque
from collections.abc import Callable, Generator, Sequence
from functools import partial
from types import FrameType, TracebackType
from typing import TYPE_CHECKING, Any

from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.asyncio_internals import loop_or_none
from pyraft_fast.errors import (
    HandlerError,
    NoAnswer,
    RaftException,
    is_fatal,
    mark_fatal,
    own,
    program_frames,
    with_class_of_cause,
)

logger = get_logger("pyraft_fast")


if TYPE_CHECKING:
    from collections.abc import Coroutine

    class _Coroutine[R](Coroutine[Any, Any, R]): ...

else:  # asyncio goes by the methods, and an abstract base class would slow down `isinstance`

    class _Coroutine[R]:
        __slots__ = ()


class AwaitableCall[R](_Coroutine[R]):
    """An awaitable that asyncio also takes for a coroutine, as in `create_task`.

    Unlike a coroutine it is under way from the start, and any number of tasks may wait for it.
    """

    __slots__ = ("_runs",)

    _runs: dict[object, Any]  # the generator of `__await__`, by task; set on first use
    cr_running = False  # anyio and debuggers ask for the `cr_` attributes

    def __await__(self) -> Generator[Any, None, R]:
        raise NotImplementedError

    def _give_up(self) -> None:
        """A task ends before it has begun to wait. Do what an interrupted `await` does."""
        raise NotImplementedError

    def send(self, value: Any, /) -> Any:
        """Wait on behalf of the current task; see `collections.abc.Coroutine`."""
        if not hasattr(self, "_runs"):
            self._runs = {}
        task = _current_task()
        run = self._runs.pop(task, None) or self.__await__()
        awaited = run.send(value)
        self._runs[task] = run
        return awaited

    def throw(self, kind: Any, error: Any = None, at: TracebackType | None = None, /) -> Any:
        """Interrupt the current task's wait with an exception."""
        error = kind if error is None else error
        run = getattr(self, "_runs", {}).pop(_current_task(), None)
        if run is not None:
            run.throw(error)
        self._give_up()
        raise error

    def close(self) -> None:
        """Stop waiting."""
        self._give_up()

    @property
    def cr_suspended(self) -> bool:
        """Whether a task is waiting."""
        return self.cr_frame is not None

    @property
    def cr_frame(self) -> FrameType | None:
        """The frame in which a task is waiting."""
        return next((run.gi_frame for run in [*getattr(self, "_runs", {}).values()]), None)


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop
        return None


class _Waker:
    """Resumes the tasks of one event loop from other threads, with one wake-up for many answers."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._waiters: deque[asyncio.Future[None]] = deque()
        self._is_due = False

    def wake(self, waiter: asyncio.Future[None], _: object) -> None:
        if loop_or_none() is self.loop:
            if not waiter.done():
                waiter.set_result(None)
            return
        self._waiters.append(waiter)
        if self._is_due:
            return
        try:
            self._is_due = True
            self.loop.call_soon_threadsafe(self._resume)
        except RuntimeError:  # the loop is closed
            self._waiters.clear()
        except BaseException:  # from a signal handler
            self._is_due = False
            raise

    def _resume(self) -> None:
        self._is_due = False
        while self._waiters:
            if not (waiter := self._waiters.popleft()).done():
                waiter.set_result(None)


_threads = threading.local()


class Future(AwaitableCall[Any]):
    """An answer that another thread sets once.

    As in pyraft, `cmd` holds the command's words and `worker_offset` selects its handler table. If
    the answer is an exception, `get()` and `await` raise it, and `value` holds it as a falsy
    object. `value` is None until the answer arrives; use `done()` to tell that from a nil answer.

    When the last wait for it times out or is interrupted, the future is *paused*: a blocked command
    such as BLPOP takes nothing, since its caller may be gone. Asking again resumes it.
    """

    __slots__ = (
        "_callbacks", "_done", "_is_seen", "_lock", "_source", "_traceback", "_waiters", "cmd",
        "is_abandoned", "is_paused", "resolver_thread_id", "value", "worker_offset",
    )  # fmt: skip

    _traceback: TracebackType | None  # where the program raised the answer; set only for errors

    def __init__(self, cmd: Sequence[Any] = (), worker_offset: int = 0) -> None:
        self.cmd = cmd
        self.worker_offset = worker_offset
        self.value: Any = None
        self.resolver_thread_id = 0  # the thread that will answer, if known; it must not wait
        self._done = self._is_seen = self.is_abandoned = self.is_paused = False
        self._lock = threading.Lock()
        self._waiters: list[threading.Lock] = []
        self._callbacks: list[Callable[[Future], object]] = []
        self._source: Future | None = None

    def done(self) -> bool:
        """Whether the answer has arrived."""
        if self.is_paused:
            self._unpause()
        return self._done

    def set(self, value: Any) -> bool:
        """Set the answer and wake all waiters. If it is already set, keep it and return False."""
        if isinstance(value, RaftException):
            if not self._done and not hasattr(self, "_traceback"):
                raised = value.__cause__ if type(value) is HandlerError else None
                self._traceback = program_frames(
                    (value if raised is None else raised).__traceback__
                )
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
            if self.resolver_thread_id and self.resolver_thread_id == threading.get_ident():
                raise RaftException(
                    "a handler must not wait for a command of its own node; return the future, "
                    "or call the other handler's function directly"
                )
            self._wait(timeout)
        self._is_seen = True
        value = self.value
        if isinstance(value, BaseException):
            raise self._to_raise(value)
        return value

    def _to_raise(self, error: BaseException) -> BaseException:
        if not isinstance(error, RaftException):
            return error.with_traceback(None)
        if self.resolver_thread_id == threading.get_ident():
            return own(error)  # a handler must catch the same errors on nodes of every release
        return with_class_of_cause(error).with_traceback(getattr(self, "_traceback", None))

    def _wait(self, timeout: float | None, left: float | None = None) -> None:
        """Block for `timeout` seconds, or for what is `left` of them."""
        seconds = timeout if left is None else left
        waiter = threading.Lock()
        waiter.acquire()
        try:
            if not self._join(self._waiters, waiter):
                return
            if waiter.acquire(timeout=-1 if seconds is None else max(0.0, seconds)):
                return
        except BaseException:  # from a signal handler
            self._leave(self._waiters, waiter)
            self._give_up()
            raise
        self._leave(self._waiters, waiter)
        if self._pause() or not self._done:  # or else the answer came at the last moment
            shown = " ".join(str(word) for word in self.cmd[:2])
            raise NoAnswer(f"no answer within {timeout} s: {shown}".rstrip(": "))

    def _join(self, waiting: list[Any], one: object) -> bool:
        """Add a waiter or a callback to its list. Returns False if the answer is already here."""
        with self._lock:
            if self._done:
                return False
            waiting.append(one)
        if self.is_paused:
            self._unpause()
        return True

    def _leave(self, waiting: list[Any], one: object) -> None:
        with self._lock:
            if not self._done and one in waiting:
                waiting.remove(one)

    def add_done_callback(self, callback: Callable[[Future], object]) -> None:
        """Call `callback(self)` when the answer arrives, or at once if it already has.

        The callback runs in the answering thread and must not block. Its exceptions are logged.
        """
        self._is_seen = True
        if not self._join(self._callbacks, callback):
            self._call(callback)

    def add_serving_callback(self, callback: Callable[[Future], object]) -> None:
        """Like `add_done_callback`, for the node's own code. An exception in it halts the node."""
        self.add_done_callback(partial(run_serving_callback, callback))

    def follow(self, source: Future, change: Callable[[Any], Any]) -> None:
        """Complete this future with `change(source.value)` when `source` is done."""

        def complete(done: Future) -> None:
            self._take_traceback(done)
            self.set(change(done.value))

        source.add_done_callback(complete)
        self.depend_on(source)

    def _take_traceback(self, source: Future | None) -> None:
        if source is not None and hasattr(source, "_traceback"):
            self._traceback = source._traceback

    def depend_on(self, source: Future) -> None:
        """Let `source` be abandoned, paused and resumed along with this future."""
        self._source = source
        if self.is_abandoned:
            source.abandon()
        elif self.is_paused:
            self._pause_changed()

    # Giving up

    def abandon(self) -> None:
        """Declare that the answer is no longer wanted. Safe to call in a signal handler.

        A blocked command stops waiting. A command that is already running continues.
        """
        self.is_abandoned = True  # before looking at the source; `depend_on` does the reverse
        if self._source is not None:
            self._source.abandon()

    def _give_up(self) -> None:
        if not self._pause() and self._done and not self._is_seen and self._put_back():
            self.value = None

    def _put_back(self) -> bool:
        """Return what the command took for a caller that has gone, if that is possible."""
        return self._source is not None and self._source._put_back()

    def _pause(self) -> bool:
        """Pause, unless the answer is here or others are waiting for it."""
        with self._lock:
            if self._done or self._waiters or self._callbacks:
                return False
            self.is_paused = True
        self._pause_changed()
        return True

    def _unpause(self) -> None:
        self.is_paused = False
        self._pause_changed()

    def _pause_changed(self) -> None:
        source, forwarded = self._source, None
        # Another thread may change it again.
        while source is not None and forwarded != self.is_paused:
            forwarded = source.is_paused = self.is_paused
            source._pause_changed()

    def _call(self, callback: Callable[[Future], object]) -> None:
        try:
            callback(self)
        except Exception as error:
            if is_fatal(error) and (loop := loop_or_none()) is not None:
                # Its work is half done, so the node must stop, as for any other of its callbacks.
                loop.call_exception_handler({"message": "a callback failed", "exception": error})
            else:
                logger.exception("callback of a future failed: %r", callback)

    def __await__(self) -> Generator[Any, None, Any]:
        """Wait inside a coroutine, in any event loop."""
        if not self._done:
            loop = asyncio.get_running_loop()
            waker = getattr(_threads, "waker", None)
            if waker is None or waker.loop is not loop:
                waker = _threads.waker = _Waker(loop)
            waiter: asyncio.Future[None] = loop.create_future()
            forward = partial(waker.wake, waiter)
            try:
                if self._join(self._callbacks, forward):
                    yield from waiter
            except GeneratorExit:  # the collector may run here while this thread has the lock
                raise
            except BaseException:
                self._leave(self._callbacks, forward)
                self._give_up()
                raise
        return self.get(0)

    def __repr__(self) -> str:
        shown = f"done, {self.value!r}" if self._done else "open"
        return f"Future({self.cmd!r}: {shown})"


class CompletedFuture(Future):
    """The answer of a command that has run in its caller's thread.

    With `gives_way`, awaiting it lets the event loop run other tasks first.
    """

    __slots__ = ("_gives_way",)

    def __init__(self, cmd: Sequence[Any], value: Any, gives_way: bool) -> None:
        Future.__init__(self, cmd)
        self._gives_way = gives_way
        if isinstance(value, RaftException):
            self.set(value)
        else:
            self.value, self._done = value, True

    def __await__(self) -> Generator[Any, None, Any]:
        if self._gives_way:
            yield  # as asyncio.sleep(0) does
        return self.get(0)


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


def run_serving_callback(callback: Callable[[Any], object], future: object) -> None:
    """Call a future's callback, and mark any exception as one that halts the node."""
    try:
        callback(future)
    except Exception as error:
        mark_fatal(error)
        raise
