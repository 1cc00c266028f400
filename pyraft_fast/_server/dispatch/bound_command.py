"""A command as the dispatch table caches it: its wrapped handler, and how to route its calls.

The server consults these facts for every call. So they are plain fields of one compiled object,
which `DispatchTable` fills in from the command's spec.
"""

import sys
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.envelope import inner_name, is_wrapped
from pyraft_fast._commands.fingerprint import is_own_exception, mark_intended
from pyraft_fast._commands.gate import Signature
from pyraft_fast._commands.spec import CommandSpec, Source
from pyraft_fast._native._keyspace import DigestedCommand
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast._store.handler_warnings import HAS_KEPT_CHANGES
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words
from pyraft_fast.errors import HandlerError, RaftException, failure_of_handler

logger = get_logger(__name__)

UNLIMITED: Final = sys.maxsize


def fail(error: Exception, node: object, words: Words) -> None:
    """With `error` bound, a handler that raises it."""
    raise error


class BoundCommand(Signature):
    """A command that is bound to one node and one database.

    The base class has the fields that the gate reads, such as the `least` and `most` words.
    At most one of three flags is set, and with none it runs at once on this node:

        write         it goes through the log
        read          it runs when the data are current enough
        connection    it acts on its connection; with `at_once`, without waiting for earlier ones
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
        self.failures = failures  # exceptions by command name, shared by the whole node
        # `DispatchTable` shares it among commands of the same name.
        self.stats = stats or CommandStats()
        self.target = 0
        self.connection = False
        self.at_once = False
        self.read_count = 1  # a transaction that runs as one read counts as all its commands
        self.is_machine = False
        self.is_built_in = False  # True for a logged command that runs only our own code

        # Returns the answer of a no-op without the log, or else NotImplemented (`reads.reader`).
        self.noop: Callable[[Any, Any], Any] | None = None
        self.noop_if: Callable[[Any], bool] | None = None  # which calls may be no-ops, if not all
        self.noop_least = 0  # calls with fewer words never are
        self.noop_score = 0  # rises with each no-op, and falls with each real write
        self.noop_rest = 0  # the calls to let pass before `noop` is sampled again

        # This estimates the size of the reply, for calls with at least `estimate_least` words.
        self.estimate_reply: Callable[[Any, Any], int] | None = None
        self.estimate_least = 0

        # This wrapper hashes the command's changes, in the entries that nodes compare.
        self.digested: DigestedCommand | None = None

        # A blocking command such as BLPOP only parks its client. `whole` makes each attempt.
        self.whole = self
        self.waits_if: Callable[[Any], bool] | None = None  # which calls block, if not all

        self.is_long: Callable[[Any], bool] | None = None  # which reads take several turns
        # A quick command may run while other clients' replies are staged.
        self.is_quick = False
        self.quick_if: Callable[[Any], bool] | None = None  # which calls are quick, if not all
        self.has_subcommands = False
        self.has_price = False  # True if its spec can estimate its work from the data
        # For RAFT.ONCE, it finds the wrapped command by its name.
        self.find_inner: Callable[[object], BoundCommand | None] | None = None

    def follow(self, spec: CommandSpec) -> None:
        """Copy the properties of a spec."""
        Signature.follow(self, spec)
        self.has_subcommands = bool(spec.subcommands)
        self.has_price = spec.price is not None
        self.is_machine = spec.source is Source.MACHINE
        # A write only joins a batch, or checks whether it would change anything.
        is_short = spec.fast or (self.write and not self.has_price)
        self.is_quick = is_short and not self.runs_program

    def chosen_by(self, words: Words) -> BoundCommand:
        """The command that runs these words: XREAD without BLOCK, for example, is a plain read."""
        return self if self.waits_if is None or self.waits_if(words) else self.whole

    def stats_for(self, words: Words) -> CommandStats:
        """The statistics for a call. RAFT.ONCE counts as the write that it wraps."""
        if self.find_inner is None or not is_wrapped(words):
            return self.stats
        inner = self.find_inner(inner_name(words))
        # An unknown name or a read cannot be wrapped, and counts against RAFT.ONCE itself. A
        # stand-in with a `refusal` has no `write` flag, even if it stands for a write.
        if inner is None or not (inner.whole.write or inner.refusal is not None):
            return self.stats
        return inner.whole.stats

    def as_read(self, function: Callable[[Any, Any], Any]) -> BoundCommand:
        """A read that runs `function` under the name of this command."""
        command = BoundCommand(self.name, function, 1, UNLIMITED, self.failures, self.stats)
        command.read = True
        command.target = self.target
        command.spec = self.spec
        command.is_internal = self.is_internal
        command.has_subcommands = self.has_subcommands
        command.has_price = self.has_price
        return command

    def failing(self, error: RaftException) -> BoundCommand:
        """A read that answers with `error` in place of this command."""
        return self.as_read(partial(fail, error))

    def perform(self, subject: object, words: Words) -> object:
        """Run the handler on `subject`, the node or a connection. Exceptions become errors."""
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

    def failure(self, error: BaseException, is_timer: bool = False) -> HandlerError:
        """Count an exception of the handler, and return the error for its caller.

        Only a command's first failure is logged. An exception of the program's own classes, such as
        `OutOfStock`, is an intended answer, and is neither logged nor added to `failures`.
        With `is_timer`, the command has run a write that a machine had scheduled. `TimerDriver`
        logs that failure instead, since it knows the name of the write.
        """
        failures = self.failures
        is_own = is_own_exception(error)
        if not is_own:
            failures[self.name] = failures.get(self.name, 0) + 1
            if failures[self.name] == 1 and not is_timer:
                logger.warning("handler %r failed", self.name, exc_info=error)
        # Below level 12, a handler's changes stay when it raises. Its wrapper then marks the
        # exception, so that the caller's error can say so.
        has_changes = vars(error).pop(HAS_KEPT_CHANGES, False)
        failure = failure_of_handler(self.name, error, has_changes)
        if is_own:
            mark_intended(failure)
        self.stats.fail(failure)
        return failure

    def check_failed(self, error: BaseException) -> None:
        """`noop` or `estimate_reply` has raised. The write still runs, so no caller hears of it."""
        if self.spec.source is Source.HANDLER and self.name not in self.failures:
            logger.error("the check before handler %r failed", self.name, exc_info=error)
            self.failures[self.name] = 1
        else:
            # This also takes built-in checks, and a handler's repeated failures. A machine's check
            # is the write itself, so its exception is counted like any other of that write.
            self.failure(error)


def system_write(name: str, refusal: RaftException | None) -> BoundCommand:
    """A command for proposing one of the node's own entries. The applier finds its handler."""
    command = BoundCommand(name, fail, 1, UNLIMITED, {})
    command.write = True
    command.target = SYSTEM_TARGET
    command.refusal = refusal
    return command
