"""The answer to a command that a program has called.

`node[Orders].add(...)` sends its command at once, and returns an `Answer`. That wraps the command's
future, and decodes the result to the method's return type. It also helps to find a forgotten
`await`.
"""

import contextlib
import sys
from collections.abc import Generator
from functools import lru_cache
from typing import Any, Final, cast

import msgspec

from pyraft_fast._commands.pins import pinned_version
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._output.unclaimed import log_failed_call
from pyraft_fast.errors import HandlerError, NoAnswer
from pyraft_fast.future import AwaitableCall, Future
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._failures import subclasses_of
from pyraft_fast.protocol._plain import unpack_plain

logger = get_logger(__name__)

ANSWER_SECONDS: Final = 10.0  # a node answers much sooner, unless the command blocks


class Answer[R](AwaitableCall[R]):
    """The answer to a command, which comes later: await it, make it a task, or call `get`.

    Errors are raised. The command runs even if nobody waits for it; an error is then logged.
    """

    __slots__ = ("_is_awaited", "_value_type", "future")

    def __init__(self, future: Future, value_type: ValueType) -> None:
        self.future = future
        self._value_type = value_type
        self._is_awaited = False

    def __del__(self) -> None:
        if not self._is_awaited:
            self.future.add_done_callback(_report)
        elif self.future.is_paused:  # `get` timed out, and nobody can ask again
            # A blocked command keeps its place for the next `get`, so give that up.
            self.future.abandon()

    def __bool__(self) -> bool:
        return refuse_truth(f"a call to {_name(self.future)}")

    def done(self) -> bool:
        """Whether the answer has arrived."""
        return self.future.done()

    def get(self, timeout: float | None = ANSWER_SECONDS) -> R:
        """Return the answer. Raises NoAnswer after `timeout` seconds; None waits forever."""
        self._is_awaited = True
        try:
            answer = self.future.get(timeout)
        except NoAnswer:  # the caller may ask again
            raise
        except BaseException as error:  # also Ctrl-C, or a time limit in a signal handler
            self.cancel()
            self._adapt(error)
            raise
        return self._take(answer)

    def cancel(self) -> None:
        """Stop waiting. A blocked command gives up its place, but one that is running goes on.

        Cancelling a coroutine that awaits the answer does the same. A write that has been sent
        still takes effect.
        """
        self._is_awaited = True
        if not self.future.is_abandoned:
            self.future.abandon()

    def _give_up(self) -> None:
        """Cancel the call. `AwaitableCall` calls this if its task ends before it begins to wait."""
        self.cancel()

    def __await__(self) -> Generator[Any, None, R]:
        self._is_awaited = True
        try:
            answer = yield from self.future.__await__()
        except BaseException as error:
            self.cancel()
            self._adapt(error)
            raise
        return self._take(answer)

    def _adapt(self, error: BaseException) -> None:
        """Let a subclass change an error in place, just before the caller gets it."""

    def _take(self, answer: Any) -> R:
        """Decode the result. Raises WrongAnswer if it does not fit the declared return type."""
        try:
            return self._value_type.take(answer)  # type: ignore[no-any-return]
        except msgspec.ValidationError as error:
            # A write's answer may still be encoded, and the message should show its value.
            if type(answer) is PackedAnswer:
                answer = unpack_plain(answer.data)
            raise WrongAnswer(
                f"{_name(self.future)} ran, but it returned {answer!r:.100} and is declared to "
                f"return {self._value_type.title} ({explained(error)}); {self._advice()}"
            ) from None

    def _advice(self) -> str:
        return "correct its annotation"


class AnswerInRollout[R](Answer[R]):
    """An answer from a machine whose earlier version may still be running the commands.

    A program often keeps that version as a copy of its old module, with copies of its exceptions.
    The command then raises `v1.NotFound`, which the caller's `except v2.NotFound` would miss. So we
    make the error an instance of every class of that name in the program's top-level `packages`.
    """

    __slots__ = ("packages",)

    def __init__(self, packages: set[str], future: Future, value_type: ValueType) -> None:
        super().__init__(future, value_type)
        self.packages = packages

    def _advice(self) -> str:
        version = pinned_version(str(self.future.cmd[0])) if self.future.cmd else 0
        return (
            f"this caller accepts the answer of version {version} or later. If a later version "
            "has changed that type, mark the command with its own `since`. Otherwise "
            f"{super()._advice()}"
        )

    def _adapt(self, error: BaseException) -> None:
        # A HandlerError wraps the exception that the program's code has raised.
        cause = error.__cause__ if isinstance(error, HandlerError) else None
        error_class = type(error if cause is None else cause)

        # Find the program's other classes of that name. The error classes that we make at run time
        # copy its name and module, and must not be combined again. Those of `errors` and `raised`
        # override `wire`, which gives an error's text for clients, so we use that as their marker.
        # As a side effect, a program's class that defines `wire` is skipped too.
        alike = {
            cls
            for cls in subclasses_of(Exception)
            if cls.__qualname__ == error_class.__qualname__
            and "wire" not in vars(cls)
            and cls.__module__.partition(".")[0] in self.packages
            and not isinstance(error, cls)
        }

        if alike and error_class.__module__.partition(".")[0] in self.packages:
            with contextlib.suppress(TypeError):  # Python cannot combine every set of classes
                object.__setattr__(
                    error, "__class__", _combined_class(cast(Any, type(error)), frozenset(alike))
                )


@lru_cache(maxsize=256)
def _combined_class(error_class: Any, others: frozenset[type]) -> type:
    """Return a subclass of `error_class` and of all `others`, which keeps its name."""
    members = {"__module__": error_class.__module__, "__qualname__": error_class.__qualname__}
    # Defining `wire` marks the class as combined, so that `_adapt` skips it.
    return type(
        error_class.__name__,
        (error_class, *others),
        members | {"wire": getattr(error_class, "wire", None)},
    )


class WrongAnswer(HandlerError, msgspec.ValidationError):
    """A command returned something that its annotation does not allow."""


def refuse_truth(call: str) -> bool:
    """Raise TypeError in the `__bool__` of a call, which as a condition would always hold."""
    # The `repr` of a task tests its coroutine with `if`, and a call may be that coroutine.
    if sys._getframemodulename(2) == "asyncio.base_tasks":
        return True
    raise TypeError(f"{call} is neither true nor false: await it first, or compare it with None")


def _name(future: Future) -> str:
    """Return a command's name for messages, without the version in `orders.add@2`."""
    return str(future.cmd[0]).partition("@")[0] if future.cmd else "a command"


def _report(future: Future) -> None:
    if isinstance(future.value, BaseException):
        message = "%s failed, and nobody awaited its answer: %s"
        log_failed_call(logger, future, message, _name(future), future.value)
