"""Blocking handlers, which return `Wait` when they have nothing for their caller yet.

    @may_wait
    def wait_for(node, words):  # WAIT_FOR job: block until the job is done
        if node.data.get(words[1]) != "done":
            return Wait([words[1]], seconds=30)
        return "done"

The node parks the caller's connection, and runs the command again when one of the keys is touched.
Waiting clients cost no log entries and no polling. A command never blocks inside a transaction or
when another handler calls it; it returns `otherwise` instead.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, Final

from pyraft_fast._commands.declarations import GiveBack, declare, declared
from pyraft_fast._store.words import Words, number
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NIL_ARRAY

Own = Callable[..., Any]
Room = Callable[[Any, Any], int]
SECONDS_MAX: Final = 2**63 / 1000


class Unblocked(RaftException):
    """A wait was ended by CLIENT UNBLOCK id ERROR."""

    code = "UNBLOCKED"


class Wait:
    """A handler's request to run again when one of `keys` is touched.

    - `seconds` is the timeout (None: forever), and `otherwise` the answer when it expires. The time
      counts from the call. Inside MULTI, the caller gets `otherwise` at once.
    - `takes` means that the command consumes elements, so each new element wakes one caller.
      Without it, every caller is woken.
    - `room(key, value)` returns how many callers a touched key can satisfy, if that differs from
      its number of elements.
    - Callers with the same `share` compete for the same elements.
    - `words` is the command to run again, if it differs from the original.
    """

    __slots__ = (
        "at_once", "keys", "otherwise", "revise", "room", "seconds", "share", "takes", "words",
    )  # fmt: skip

    def __init__(
        self,
        keys: Iterable[Any],
        seconds: float | timedelta | None = None,
        otherwise: Any = None,
        takes: bool = False,
        room: Room | None = None,
        share: Any = None,
        words: Any = None,
    ) -> None:
        self.keys = (keys,) if isinstance(keys, str) else tuple(dict.fromkeys(keys))
        self.seconds = None if seconds is None else _checked_seconds(seconds)
        self.otherwise = otherwise
        self.at_once = otherwise  # the answer inside a transaction
        self.takes = takes
        self.room = room or (elements if takes else anything)
        self.share = share
        hash(share)  # a mistake must fail the handler, and not the node that parks its caller
        self.words = words
        # Before the command runs again, `revise(words, peek)` may change its words or raise its
        # answer. `peek(key)` is the key's value now. None as a result means "keep waiting".
        self.revise: Callable[[Any, Callable[[Any], Any]], Any] | None = None


def _checked_seconds(given: float | timedelta) -> float:
    seconds = given.total_seconds() if isinstance(given, timedelta) else float(given)
    if seconds != seconds:
        raise CommandError("timeout is not a float or out of range")
    return seconds


class PendingRead(Future):
    """The future of an in-process read that may return `Wait` and run again.

    Call `leave` when the answer is no longer wanted.
    """

    __slots__ = ("_end", "_is_left")

    def __init__(self, name: str) -> None:
        super().__init__((name,))
        self._end: Callable[[], None] | None = None
        self._is_left = False

    def parked(self, end: Callable[[], None]) -> None:
        """Record that the read is blocked, and that `end` cancels the wait."""
        self._end = end
        if self._is_left:
            end()

    def leave(self) -> None:
        """Stop waiting, because the caller has gone or has its answer."""
        self._is_left = True
        if self._end is not None and not self.done():
            self._end()


def elements(key: Hashable, value: Any) -> int:
    """How many callers `value` can satisfy if each consumes one element."""
    try:
        return 0 if value is None else len(value)
    except TypeError:
        return 1


def anything(key: Hashable, value: object) -> int:
    """The `room` of callers that want to see every change."""
    return 1


@dataclass(frozen=True, slots=True)
class Blocking:
    """The part of a spec that says whether the command may answer with `Wait`."""

    may_wait: bool = False
    waits_if: Callable[[Words], bool] | None = None  # which calls may, if not all
    give_back: GiveBack | None = None  # undoes the command if its caller has disconnected


def may_wait[HandlerT: Own](handler: HandlerT) -> HandlerT:
    """Allow the handler to return `Wait`."""
    declare(handler, replace(declared(handler), may_wait=True))
    return handler


def may_take[HandlerT: Own](give_back: GiveBack) -> Callable[[HandlerT], HandlerT]:
    """Like `may_wait`, for a write that consumes something on behalf of its caller.

    If the caller has gone by then, `give_back(words, answer)` returns the writes that put it back.
    """

    def decorate(handler: HandlerT) -> HandlerT:
        declare(handler, replace(declared(handler), may_wait=True, give_back=give_back))
        return handler

    return decorate


def timeout_of(word: object) -> float | None:
    """Parse a blocking command's timeout in seconds; None means forever. Raises CommandError."""
    seconds = number(word, "timeout is not a float or out of range")
    if seconds < 0:
        raise CommandError("timeout is negative")
    if seconds >= SECONDS_MAX:
        raise CommandError("timeout is out of range")
    return seconds or None


def taking(keys: Iterable[Hashable], seconds: float | None) -> Wait:
    """The `Wait` that Redis' blocking commands return when all their keys are empty."""
    return Wait(keys, seconds, NIL_ARRAY, takes=True)
