"""A command's entry in the dispatch table: its arity, its route and its handler."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.envelope import inner_name, is_wrapped
from pyraft_fast._commands.fingerprint import is_own_exception
from pyraft_fast._commands.gate import Signature
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.state.value_check import HAS_KEPT_CHANGES
from pyraft_fast._commands.targets import SYSTEM_TARGET
from pyraft_fast._commands.words import Words
from pyraft_fast._native._keyspace import DigestedCommand
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast.errors import HandlerError, RaftException, failure_of_handler

logger = get_logger(__name__)

UNLIMITED: Final = sys.maxsize


def fail(error: Exception, node: object, words: Words) -> None:
    """With `error` bound, a handler that raises it."""
    raise error


class BoundCommand(Signature):
    """A command as one node dispatches it: a spec, bound to a database by `DispatchTable`.

    At most one of `write`, `read` and `connection` is set. With none, the command runs locally.
    `at_once` marks connection commands that need not wait for earlier ones. `target` names its
    worker and its database (`_commands.targets`).

    For a write, `noop` gives the answer when nothing would change (see `reader`). `estimate_reply`
    estimates the reply size of calls with at least `estimate_least` words.
    """

    def __init__(
        self,
        name: str,
        function: Callable[..., Any],
        least: int,
        most: int,
        failures: dict[str, int],
        stats: CommandStats | None = None,
    ) -> None:
        Signature.__init__(self, name, least, most)
        self.function = function
        self.failures = failures
        # `DispatchTable` shares it among commands of the same name.
        self.stats = stats or CommandStats()
        self.target = 0
        self.connection = False
        self.at_once = False
        self.read_count = 1  # a transaction that runs as one read counts as all its commands
        self.is_built_in = False  # set for the log: it runs none of the program's code
        self.noop: Callable[[Any, Any], Any] | None = None
        self.noop_if: Callable[[Any], bool] | None = None  # which calls may be no-ops, if not all
        self.noop_least = 0  # calls with fewer words never are
        self.noop_score = 0
        self.noop_rest = 0
        self.estimate_reply: Callable[[Any, Any], int] | None = None
        self.estimate_least = 0
        self.digested: DigestedCommand | None = None  # the wrapper for entries that are digested
        self.whole = self  # for a blocking command, the underlying command
        self.waits_if: Callable[[Any], bool] | None = None  # which calls block, if not all
        self.is_long: Callable[[Any], bool] | None = None  # which reads to run in steps
        self.has_subcommands = False
        self.has_price = False
        # For RAFT.ONCE, it finds the wrapped command by its name.
        self.find_inner: Callable[[object], BoundCommand | None] | None = None

    def follow(self, spec: CommandSpec) -> None:
        Signature.follow(self, spec)
        self.has_subcommands = bool(spec.subcommands)
        self.has_price = spec.price is not None

    def chosen_by(self, words: Words) -> BoundCommand:
        """The command that runs these words: XREAD without BLOCK, for example, is a plain read."""
        return self if self.waits_if is None or self.waits_if(words) else self.whole

    def stats_for(self, words: Words) -> CommandStats:
        """The statistics for a call. RAFT.ONCE counts as the write that it wraps."""
        if self.find_inner is None or not is_wrapped(words):
            return self.stats
        inner = self.find_inner(inner_name(words))
        if inner is None or not (inner.whole.write or inner.refusal is not None):
            return self.stats
        return inner.whole.stats

    def as_read(self, function: Callable[[Any, Any], Any]) -> BoundCommand:
        """A read that runs `function` under the name of this command."""
        command = BoundCommand(self.name, function, 1, UNLIMITED, self.failures, self.stats)
        command.read = True
        command.target = self.target
        command.spec = self.spec
        command.has_subcommands = self.has_subcommands
        command.has_price = self.has_price
        return command

    def failing(self, error: RaftException) -> BoundCommand:
        """A read that answers with `error` in place of this command."""
        return self.as_read(partial(fail, error))

    def perform(self, subject: object, words: Words) -> object:
        """Run the handler; its exceptions become error values."""
        try:
            value = self.function(subject, words)
            if value is None:
                self.stats.missed += 1
            return value
        except RaftException as error:
            self.stats.fail(error)
            return error
        except BaseException as error:  # sys.exit() in a handler must not end the loop
            return self.failure(error)

    def failure(self, error: BaseException) -> HandlerError:
        """The error value for an exception of the handler.

        The first is logged in full. The program's own classes are answers, and not failures.
        """
        failures = self.failures
        if not is_own_exception(error):
            failures[self.name] = failures.get(self.name, 0) + 1
            if failures[self.name] == 1:
                logger.warning("handler %r failed", self.name, exc_info=error)
        has_changes = vars(error).pop(HAS_KEPT_CHANGES, False)
        failure = failure_of_handler(self.name, error, has_changes)
        self.stats.fail(failure)
        return failure


def system_write(name: str, refusal: RaftException | None) -> BoundCommand:
    """A command for proposing one of the node's own entries. The applier finds its handler."""
    command = BoundCommand(name, fail, 1, UNLIMITED, {})
    command.write = True
    command.target = SYSTEM_TARGET
    command.refusal = refusal
    return command
