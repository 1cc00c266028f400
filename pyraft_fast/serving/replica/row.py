"""One command as the serving loop knows it: how many words, which way it takes, what runs."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyraft_fast._digest import Noted
from pyraft_fast.errors import HandlerError, RaftException
from pyraft_fast.limits import DATABASES_MAX
from pyraft_fast.serving.replica.timing import Tally
from pyraft_fast.worker.gate import Signature

logger = logging.getLogger(__name__)

UNLIMITED: Final = sys.maxsize
NOWHERE: Final = -DATABASES_MAX  # the offset of who works in no database


def fail(error: RaftException, node: Any, words: Any) -> None:
    """With `error` bound, a handler that raises it."""
    raise error


class Row(Signature):
    """One command: `least` and `most` count words, the name included.

    At most one of `write`, `read`, `connection` is set; a row with none runs on this node at
    once. `at_once` marks connection commands that need not wait for the commands before them.

    `offset` is the worker's that it is called at, in the log, too; a negative one is of a database
    (`worker.data.databases`).

    Of a write: `idle` is a read that gives its answer where it changes nothing (see `reader`),
    and `weigh` says about how much it answers, from `weigh_least` words on.
    """

    def __init__(
        self,
        name: str,
        function: Callable[..., Any],
        least: int,
        most: int,
        failures: dict[str, int],
    ) -> None:
        super().__init__(name, least, most)
        self.function = function
        self.failures = failures
        self.tally = Tally()  # of its name, where `Rows` made it
        self.offset = 0
        self.connection = self.at_once = False
        self.idle: Callable[[Any, Any], Any] | None = None
        self.idle_if: Callable[[Any], bool] | None = None  # which calls may be idle, if not all
        self.idle_least = 0  # calls with fewer words never are
        self.idle_score = self.idle_rest = 0
        self.weigh: Callable[[Any, Any], int] | None = None
        self.weigh_least = 0
        self.noted: Noted | None = None  # what runs in its place where the guard looks
        self.whole = self  # the command itself, where this row lets its caller wait for it
        self.waits_if: Callable[[Any], bool] | None = None  # which words need it, if not all do

    def chosen_by(self, words: Any) -> Row:
        """The row that runs these words: XREAD without BLOCK, for example, is a plain read."""
        return self if self.waits_if is None or self.waits_if(words) else self.whole

    def as_read(self, function: Callable[[Any, Any], Any]) -> Row:
        """A read that runs `function` under the name of this command."""
        row = Row(self.name, function, 1, UNLIMITED, self.failures)
        row.read, row.offset, row.tally = True, self.offset, self.tally
        return row

    def failing(self, error: RaftException) -> Row:
        """A read that answers with `error` in place of this command."""
        return self.as_read(partial(fail, error))

    def perform(self, subject: Any, words: Any) -> Any:
        """Run the handler; its exceptions become error values."""
        try:
            value = self.function(subject, words)
            if value is None:
                self.tally.missed += 1
            return value
        except RaftException as error:
            self.tally.fail(error)
            return error
        except BaseException as error:  # sys.exit() in a handler must not end the loop
            return self.failure(error)

    def failure(self, error: BaseException) -> HandlerError:
        """The error value for an exception of the handler; the first is logged in full."""
        failures = self.failures
        failures[self.name] = failures.get(self.name, 0) + 1
        if failures[self.name] == 1:
            logger.warning("handler %r failed", self.name, exc_info=error)
        try:
            text = str(error)
        except Exception:  # of the user's own class
            text = "(no text)"
        told = HandlerError(f"handler {self.name!r} failed: {type(error).__name__}: {text}")
        self.tally.fail(told)
        return told
