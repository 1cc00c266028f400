"""Handlers that may wait: what they answer when there is nothing for their caller yet.

    @may_wait
    def wait_for(node, words):                         # WAIT_FOR job: until it is done
        if node.data.get(words[1]) != "done":
            return Wait([words[1]], seconds=30)
        return "done"

The caller's connection is parked on its node. When one of the keys was touched, the command runs
again. Who waits costs no log entry and no polling. Inside a transaction, or called by another
handler, nobody waits: there the answer is `otherwise`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.worker.marks import GiveBack, mark, marks_of
from pyraft_fast.worker.words import number

Own = Callable[[Any, Any], Any]
Room = Callable[[Any, Any], int]
HandlerT = TypeVar("HandlerT", bound=Own)
SECONDS_MAX: Final = 2**63 / 1000


class Unblocked(RaftException):
    """Ends a wait from outside: CLIENT UNBLOCK id ERROR, or the stream is gone."""

    code = "UNBLOCKED"


class Wait:
    """Run the command again when one of `keys` was touched, for `seconds` (None: for ever).

    `otherwise` is the answer when the time is over. `takes`: the command takes something out of its
    key, so one new element is for one caller; else all callers look again.

    `room(key, value)` says how many callers may find something under a key that was touched, if
    not as many as there are elements. Those with the same `share` take from the same ones. `words`
    are what runs again, if not the command as it was.
    """

    __slots__ = ("keys", "otherwise", "revise", "room", "seconds", "share", "takes", "words")

    def __init__(
        self,
        keys: Iterable[Any],
        seconds: float | None = None,
        otherwise: Any = None,
        takes: bool = False,
        room: Room | None = None,
        share: Any = None,
        words: Any = None,
    ) -> None:
        self.keys = tuple(dict.fromkeys(keys))
        self.seconds = seconds
        self.otherwise = otherwise
        self.takes = takes
        self.room = room or (elements if takes else anything)
        self.share = share
        self.words = words
        # Before the command runs again, `revise(words, look)` may change its words or raise its
        # answer. `look(key)` is the key's value now. None as a result means "keep waiting".
        self.revise: Callable[[Any, Callable[[Any], Any]], Any] | None = None


class Look(Future):
    """The answer to a read of this program that may answer `Wait`, and then runs again.

    `leave` says that nobody waits for it any more.
    """

    __slots__ = ("_end", "_is_left")

    def __init__(self, name: str) -> None:
        super().__init__((name,))
        self._end: Callable[[], None] | None = None
        self._is_left = False

    def parked(self, end: Callable[[], None]) -> None:
        """It waits somewhere, and `end` ends that."""
        self._end = end
        if self._is_left:
            end()

    def leave(self) -> None:
        """Its caller is gone, or has the answer."""
        self._is_left = True
        if self._end is not None and not self.done():
            self._end()


def elements(key: Any, value: Any) -> int:
    """How many callers may find something who take one element each."""
    try:
        return 0 if value is None else len(value)
    except TypeError:
        return 1


def anything(key: Any, value: Any) -> int:
    """The same of callers who look at any change."""
    return 1


def may_wait(handler: HandlerT) -> HandlerT:
    """Let the handler answer with `Wait`."""
    mark(handler, may_wait=True)
    return handler


def may_take(give_back: GiveBack) -> Callable[[HandlerT], HandlerT]:
    """The same for a write that takes something out for its caller.

    If that one is gone by then, `give_back(words, answer)` says which writes put it where it was.
    """

    def say(handler: HandlerT) -> HandlerT:
        mark(handler, may_wait=True, give_back=give_back)
        return handler

    return say


def waits(function: Callable[..., Any]) -> bool:
    """Whether this very function may answer with `Wait`."""
    return marks_of(function).may_wait


def give_back_of(function: Callable[..., Any]) -> GiveBack | None:
    """What was said by `may_take`."""
    return marks_of(function).give_back


def timeout_of(word: Any) -> float | None:
    """Seconds that a command of Redis waits at most; None for ever. Raises CommandError."""
    seconds = number(word, "timeout is not a float or out of range")
    if seconds < 0:
        raise CommandError("timeout is negative")
    if seconds >= SECONDS_MAX:
        raise CommandError("timeout is out of range")
    return seconds or None


def taking(keys: Iterable[Any], seconds: float | None) -> Wait:
    """What Redis' own blocking commands answer when there is nothing to take."""
    return Wait(keys, seconds, NIL_ARRAY, takes=True)
