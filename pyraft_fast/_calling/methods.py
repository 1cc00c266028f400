"""How a program calls the commands of its machines: `await node[Orders].add("a", "pen", 3)`.

Each command has an ordinary signature, so frameworks can inspect it. For example,
`app.put("/orders/{id}")(node[Orders].add)` makes it a FastAPI route.

    node[Orders]         `MachineCalls` gives a `Calls` proxy, whose methods return awaitables
    node.sync[Orders]    `Waiting` gives a proxy whose methods block
    node.ordered()       `OrderedSender` gives a `Calls` proxy that sends one call at a time

A proxy only encodes the arguments. Its node or client supplies `ask`, the function that sends them.
A call is under way as soon as it is made, even if nobody awaits it.
"""

import inspect
import operator
import os
import sys
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from pyraft_fast._base.limits import CALLS_MAX
from pyraft_fast._calling import blocked_threads
from pyraft_fast._commands.machine_call import PROGRAM, machine_call, with_words
from pyraft_fast._native._keyspace import storable
from pyraft_fast.errors import TryAgain, Unavailable, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine, check_class
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.answer import Answer, AnswerInRollout
from pyraft_fast.machines._versions.releases.class_chain import classes_of
from pyraft_fast.protocol._tracing import TRACE_MODULE, current_trace

# Sends the words of a command. It may change them in place, to add the machine's version to the
# name.
Ask = Callable[[list[Any]], Future]


class Proxy:
    """A caller's stand-in for a machine. A test may patch its methods, but not its state."""

    _kind: type[Machine]

    def __init__(self, kind: type[Machine], **attributes: object) -> None:
        vars(self).update(attributes, _kind=kind)

    def __dir__(self) -> list[str]:
        return [*shape_of(self._kind).methods]

    def __setattr__(self, name: str, value: object) -> None:
        shape = shape_of(self._kind)

        # Assigning a part of the replicated state on a proxy would seem to work, but change nothing
        # in the cluster. `implicit` fields are those without an annotation. The shape lists fields
        # by their stored names, and `attribute` gives their names in the class.
        if name in map(shape.attribute, (*shape.fields, *shape.tables, *shape.implicit)):
            raise AttributeError(
                f"{self._kind.__name__}.{name} cannot be assigned from outside: call a method "
                "marked @write that assigns it"
            )
        super().__setattr__(name, value)


class Calls(Proxy):
    """The commands of one machine. A type checker sees the machine's class in its place."""

    _ask: Ask

    def __init__(self, kind: type[Machine], ask: Ask) -> None:
        check_class(kind)
        super().__init__(kind, _ask=ask)

    def __getattr__(self, name: str) -> Callable[..., Answer[Any]]:
        method = shape_of(self._kind).methods.get(name)
        if method is None:
            raise AttributeError(
                f"{self._kind.__name__} has no command {name!r}: only methods marked @write or "
                "@read can be called from outside"
            )

        # Once the function is in the instance's dict, Python finds it without `__getattr__`.
        call = _make_method(method, self._ask, _answer_factory(self._kind))
        vars(self)[name] = call
        return call


def _answer_factory(kind: type[Machine]) -> Callable[..., Answer[Any]]:
    """Return the factory for the awaitables of a machine's calls.

    During an upgrade, an earlier version of the machine may run the call, and raise its own copy of
    an exception class. `AnswerInRollout` lets the caller catch that as the current class.

    It is needed only if the program keeps earlier versions (`machine_earlier`), and looks for the
    copies in the top-level packages that define any version.
    """
    packages = {cls.__module__.partition(".")[0] for cls in classes_of(kind).values()}
    return partial(AnswerInRollout, packages) if kind.machine_earlier else Answer


def _make_method(
    method: Method, ask: Ask, make_answer: Callable[..., Answer[Any]]
) -> Callable[..., Answer[Any]]:
    """Build the proxy's function for one method, with the method's name and signature."""
    name = method.name
    answer = method.answer
    is_write = method.is_write

    # A parameter's `form` is the codec for its type, and `word` encodes one argument with it.
    encoders = [parameter.form.word for parameter in method.parameters]

    # A call that passes exactly this many arguments, all by position, needs no binding to the
    # signature. A method with keyword-only parameters always needs it, so it gets -1.
    count = -1 if method.keywords else len(encoders)

    def call(*args: Any, **kwargs: Any) -> Answer[Any]:
        if kwargs or len(args) != count:
            words = method.words(args, kwargs)
        else:
            words = [name, *map(operator.call, encoders, args)]
        if is_write and not storable(words):
            method.check_loggable(words)

        # Pass on the OpenTelemetry context, if the program has imported that library. PROGRAM lets
        # a node in this process hand over the very objects that a read returns. The mark is not
        # sent to other processes.
        traceparent = current_trace() if TRACE_MODULE in sys.modules else None
        return make_answer(ask(machine_call(words, PROGRAM, traceparent)), answer)

    call.__name__ = method.function.__name__
    call.__doc__ = method.function.__doc__
    call.__signature__ = method.signature  # type: ignore[attr-defined]
    inspect.markcoroutinefunction(call)  # so that frameworks await its result
    return call


class Waiting:
    """Blocking calls for threads: `node.sync[Orders].add(...)` returns the result itself."""

    def __init__(self, find: Callable[[type[Any]], object], ask: Ask) -> None:
        self._find = find  # raises if there is no such machine
        self._ask = ask
        self._by_class: dict[type[Machine], Any] = {}

    def __getitem__[M: Machine](self, kind: type[M]) -> M:
        self._find(kind)
        if kind not in self._by_class:
            self._by_class[kind] = _BlockingProxy(Calls(kind, self._ask))
        return self._by_class[kind]  # type: ignore[no-any-return]


class MachineCalls:
    """A node's machines: `calls[Orders]` for coroutines, and `calls.sync[Orders]` for threads.

    `ask` also takes `blocks=True`, which says that the thread is about to wait for the answer.
    """

    def __init__(self, find: Callable[[type[Any]], object], ask: Callable[..., Future]) -> None:
        self._find = find  # raises if there is no such machine
        self._ask = ask
        self._by_class: dict[type[Machine], Any] = {}
        self.sync = Waiting(find, partial(ask, blocks=True))

    def __getitem__[M: Machine](self, kind: type[M]) -> type[M]:
        self._find(kind)
        if kind not in self._by_class:
            self._by_class[kind] = Calls(kind, self._ask)
        return self._by_class[kind]  # type: ignore[no-any-return]


class _BlockingProxy(Proxy):
    """Wraps each method of a `Calls` proxy, so that it waits for its answer."""

    _calls: Calls

    def __init__(self, calls: Calls) -> None:
        super().__init__(calls._kind, _calls=calls)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        call = getattr(self._calls, name)
        may_block = shape_of(self._kind).methods[name].waits

        def wait(*args: Any, **kwargs: Any) -> Any:
            if may_block:
                # This thread may run a *leader task*, which must stop when its node loses the
                # leadership. We register the wait, so that the node can then interrupt it.
                return blocked_threads.wait_for(call(*args, **kwargs))
            return call(*args, **kwargs).get(None)

        wait.__name__ = call.__name__
        wait.__doc__ = call.__doc__
        wait.__signature__ = call.__signature__  # type: ignore[attr-defined]
        vars(self)[name] = wait
        return wait


class OrderedSender:
    """Sends each call when the one before it is answered. Any thread may use it.

    If a call fails with Unavailable, the calls that are queued behind it are not executed, since
    they may depend on it. After Uncertain, the failed call could even take effect after them. A
    command's own error does not affect them.
    """

    def __init__(self, find: Callable[[type[Any]], object], ask: Ask) -> None:
        self._find = find  # raises if there is no such machine
        self._ask = ask
        self._start_anew()

    def _start_anew(self) -> None:
        """Empty the queue. A forked child would wait forever behind its parent's calls."""
        self._lock = threading.Lock()
        self._queue: deque[Future] = deque()  # the first one has been sent
        self._pid = os.getpid()

    def __getitem__[M: Machine](self, kind: type[M]) -> type[M]:
        self._find(kind)
        return Calls(kind, self._add)  # type: ignore[return-value]

    def _add(self, words: list[Any]) -> Future:
        """Queue a call, and send it if it is first. Raises TryAgain if the queue is full."""
        if self._pid != os.getpid():
            self._start_anew()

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
        """Send the first call in the queue, and further ones until an answer has to be awaited."""
        while call is not None:  # Recursion could overflow if many calls are answered at once.
            if call.is_abandoned:
                call = self._skip(call)
                continue

            try:
                # `ask` may change the words, so it gets a copy that keeps their trace context.
                sent = self._ask(with_words(call.cmd, list(call.cmd)))
            except BaseException:  # A signal handler has raised. Do not leave the queue stuck.
                sent = Future(call.cmd)
                sent.set(Uncertain("the call was interrupted"))
                self._continue(call, sent)
                raise

            call.depend_on(sent)
            if not sent.done():
                sent.add_done_callback(partial(self._continue, call))
                return
            call = self._answer(call, sent)

    def _skip(self, call: Future) -> Future | None:
        """End the first call, which was cancelled, and return the next one to send."""
        with self._lock:
            self._queue.popleft()
            following = self._queue[0] if self._queue else None
        call.set(TryAgain("not executed, because it was cancelled before it was sent"))
        return following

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
        call.follow(sent, lambda value: value)  # takes over its value and traceback
        for other in skipped:
            other.set(TryAgain(f"not executed, because an earlier call failed: {sent.value}"))
        return following
