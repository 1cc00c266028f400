"""A command as the dispatch table caches it: its wrapped handler, and how to route its calls.

The server consults these facts for every call. So they are plain fields of one compiled object.
Each kind of command has one constructor here, and its facts never change afterwards.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.envelope import inner_name, is_wrapped
from pyraft_fast._commands.fingerprint import is_own_exception, mark_intended
from pyraft_fast._commands.gate import GatedCommand
from pyraft_fast._commands.spec import UNDESCRIBED, CommandSpec
from pyraft_fast._commands.syntax import UNLIMITED
from pyraft_fast._native._keyspace import DigestedCommand
from pyraft_fast._native._routing import Route
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast._store.handler_warnings import HAS_KEPT_CHANGES
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.errors import HandlerError, RaftException, failure_of_handler

logger = get_logger(__name__)


def fail(error: Exception, node: object, words: Words) -> None:
    """With `error` bound, a handler that raises it."""
    raise error


def _without_words(function: Callable[[], object], node: object, words: Words) -> object:
    return function()


class Hooks(NamedTuple):
    """The functions that look at a new call before it runs, bound to one node and one database.

    `BoundCommand` and `GatedCommand` describe them, under the same names.
    """

    route: Route | None = None
    is_long: Callable[[Any], bool] | None = None
    quick_if: Callable[[Any], bool] | None = None
    estimate_reply: Callable[[Any, Any], int] | None = None
    noop: Handler | None = None
    prepare: Callable[[list[Any]], None] | None = None
    grows: Callable[[Words], bool] | None = None
    unwrap: Callable[[Words], tuple[GatedCommand | None, Words]] | None = None
    find_inner: Callable[[object], Any] | None = None


NO_HOOKS: Final = Hooks()


class BoundCommand(GatedCommand):
    """A command that is bound to one node and one database.

    The base class has the fields that the gate reads. At most one of three flags is set, and with
    none it runs at once on this node:

        write         it goes through the log
        read          it runs when the data are current enough
        connection    it acts on its connection; with `at_once`, without waiting for earlier ones
    """

    def __init__(
        self,
        name: str,
        function: Callable[..., Any],
        failures: dict[str, int],
        stats: CommandStats | None = None,
        spec: CommandSpec = UNDESCRIBED,
        target: int = 0,
        words_min: int = 1,
        words_max: int = UNLIMITED,
        refusal: RaftException | None = None,
    ) -> None:
        """A command that runs `function` at once on this node. It copies nothing from `spec`."""
        GatedCommand.__init__(self, name, spec, words_min, words_max)
        self.refusal = refusal
        self.function = function
        self.failures = failures  # exceptions by command name, shared by the whole node
        # `DispatchTable` shares it among commands of the same name.
        self.stats = stats or CommandStats()
        self.target = target
        self.connection = False
        self.at_once = False
        self.read_count = 1  # a transaction that runs as one read counts as all its commands
        self.runs_program = False  # a script, a handler or a machine, which may take any time
        self.is_machine = False
        self.has_subcommands = False
        self.has_price = False  # True if its spec can estimate its work from the data

        # Returns the answer of a no-op without the log, or else NotImplemented (`reads.reader`).
        self.noop: Handler | None = None
        self.noop_if: Callable[[Any], bool] | None = None  # which calls may be no-ops, if not all
        self.noop_words_min = 0  # calls with fewer words never are

        # This estimates the size of the reply, for calls with at least `estimate_words_min` words.
        self.estimate_reply: Callable[[Any, Any], int] | None = None
        self.estimate_words_min = 0

        # A blocking command such as BLPOP only parks its client. `whole` makes each attempt.
        self.whole = self
        self.waits_if: Callable[[Any], bool] | None = None  # which calls block, if not all

        self.is_long: Callable[[Any], bool] | None = None  # which reads take several turns
        # A quick command may run while other clients' replies are staged.
        self.is_quick = False
        self.quick_if: Callable[[Any], bool] | None = None  # which calls are quick, if not all
        # For RAFT.ONCE, it finds the wrapped command by its name.
        self.find_inner: Callable[[object], BoundCommand | None] | None = None

        # Only these three change as the command is used.
        self.noop_score = 0  # rises with each no-op, and falls with each real write
        self.noop_rest = 0  # the calls to let pass before `noop` is sampled again
        # This wrapper hashes the command's changes, in the entries that nodes compare.
        self.digested: DigestedCommand | None = None

    @staticmethod
    def for_calls(
        spec: CommandSpec,
        function: Callable[..., Any],
        failures: dict[str, int],
        stats: CommandStats | None = None,
        target: int = 0,
        hooks: Hooks = NO_HOOKS,
        is_signed: bool = False,
    ) -> BoundCommand:
        """The command that checks and routes new calls, as its spec says."""
        command = BoundCommand(
            spec.name, function, failures, stats, spec, target, spec.words_min, spec.words_max
        )
        command._follow_spec()
        command.is_internal = command.is_internal or is_signed
        # Most writes in an envelope run the program's code, so flow control treats all as slow.
        command.runs_program = command.runs_program or hooks.unwrap is not None

        command.route = hooks.route
        command.is_long = hooks.is_long
        command.quick_if = hooks.quick_if
        command.estimate_reply = hooks.estimate_reply
        command.noop = hooks.noop
        command.prepare = hooks.prepare
        command.grows = hooks.grows
        command.unwrap = hooks.unwrap
        command.find_inner = hooks.find_inner
        return command

    @staticmethod
    def for_connection(
        spec: CommandSpec,
        function: Callable[..., Any],
        failures: dict[str, int],
        stats: CommandStats | None = None,
    ) -> BoundCommand:
        """The command for new calls whose handler gets the connection in place of the node."""
        command = BoundCommand(
            spec.name, function, failures, stats, spec, 0, spec.words_min, spec.words_max
        )
        command._follow_spec()
        command.connection = True
        command.at_once = spec.admission.at_once
        return command

    @staticmethod
    def for_log(
        name: str,
        spec: CommandSpec,
        function: Handler,
        failures: dict[str, int],
        stats: CommandStats,
        target: int,
    ) -> BoundCommand:
        """A write as the log runs it. The gate has checked its words before it was logged."""
        command = BoundCommand(name, function, failures, stats, spec, target)
        command.write = True
        return command

    @staticmethod
    def for_system(name: str, refusal: RaftException | None) -> BoundCommand:
        """A write for proposing one of the node's own entries. The applier finds its handler."""
        command = BoundCommand(name, fail, {}, target=SYSTEM_TARGET, refusal=refusal)
        command.write = True
        return command

    @staticmethod
    def for_function(
        name: str, function: Callable[[], object], failures: dict[str, int]
    ) -> BoundCommand:
        """A read that calls a function of the program, as `node.until` does."""
        command = BoundCommand(name, partial(_without_words, function), failures)
        command.read = True
        return command

    @staticmethod
    def for_transaction(
        function: Callable[..., Any], stats: CommandStats, read_count: int
    ) -> BoundCommand:
        """A transaction that runs as one read, and counts as `read_count` reads."""
        command = BoundCommand("exec", function, {}, stats)
        command.read = True
        command.read_count = read_count
        command.runs_program = True  # any of its reads may, and the applier then limits their time
        return command

    @staticmethod
    def refusing(name: str, error: RaftException, failures: dict[str, int]) -> BoundCommand:
        """A stand-in that answers with `error`, at once and on this node alone."""
        return BoundCommand(name, partial(fail, error), failures, refusal=error)

    def as_blocking(self, begin: Handler, waits_if: Callable[[Any], bool] | None) -> BoundCommand:
        """A command that parks its client with `begin`, and has this one as its `whole`."""
        command = self._like(begin, self.words_min, self.words_max)
        command.whole = self
        command.waits_if = waits_if
        return command

    def as_attempt(self, noop: Handler) -> BoundCommand:
        """This write, for each attempt of a call that may block. It has no hook but `noop`."""
        command = self._like(self.function, self.words_min, self.words_max)
        command.write = True
        command.noop = noop
        return command

    def as_read(self, function: Callable[..., Any], has_limits: bool = False) -> BoundCommand:
        """A read that runs `function` under the name of this command.

        It takes any number of words, unless it `has_limits`, which are those of this command.
        """
        if has_limits:
            command = self._like(function, self.words_min, self.words_max)
        else:
            command = self._like(function, 1, UNLIMITED)
        command.read = True
        command.is_internal = self.is_internal
        command.has_subcommands = self.has_subcommands
        command.has_price = self.has_price
        return command

    def failing(self, error: RaftException) -> BoundCommand:
        """A read that answers with `error` in place of this command."""
        return self.as_read(partial(fail, error))

    def _follow_spec(self) -> None:
        """Copy the fields that the server reads for every new call."""
        spec = self.spec
        self.write = spec.write
        self.read = spec.read
        self.is_internal = spec.admission.is_internal
        self.runs_program = spec.runs_program
        self.is_machine = spec.source is Source.MACHINE
        self.has_subcommands = bool(spec.subcommands)
        self.has_price = spec.charges.price is not None
        self.noop_if = spec.no_op.applies_if
        self.noop_words_min = spec.no_op.words_min
        self.estimate_words_min = spec.pacing.estimate_words_min
        # A write only joins a batch, or checks whether it would change anything.
        is_short = spec.permissions.fast or (self.write and not self.has_price)
        self.is_quick = is_short and not self.runs_program

    def _like(self, function: Handler, words_min: int, words_max: int) -> BoundCommand:
        """A command with the name, spec, target and statistics of this one."""
        return BoundCommand(
            self.name, function, self.failures, self.stats, self.spec, self.target,
            words_min, words_max,
        )  # fmt: skip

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
