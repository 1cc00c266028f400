"""MULTI and EXEC: a client's commands take effect together, with nothing between them.

Each command is checked as far as possible without data, and answered with QUEUED. EXEC puts them
all into one batch, which every node applies in one go. Reads piggyback on that batch at their
positions. A transaction with only reads runs as a single read, at the connection's read level.

We call a transaction *pipelined* if it may be in flight together with its client's other commands,
as a short one with only reads and writes may (`_may_pipeline`). Any other one waits for its
client's earlier commands, and blocks the connection until it is answered.

As in Redis, a failing command undoes none of the others. After WATCH, the whole transaction becomes
one conditional command in the log (see `watches`). So do a few (`_must_be_one_command`).

EXEC starts a transaction in one of four ways:

    conditional             `watching` logs it, calls `encode` for each answer, and delivers one
                            result: an empty list, or nil if a watched key has changed
    with writes             the applier calls `deliver` for each command
    only reads, pipelined   the connection queues it as one read, whose handler is `run_reads`
    only reads, otherwise   likewise, but the transaction itself is that read's requester

To the connection, all of it is one command with one reply.
"""

from functools import cache
from typing import Any, Final

from pyraft_fast._base.limits import (
    BATCH_COMMANDS_MAX,
    COMMAND_BYTES_MAX,
    MIB,
    TRANSACTION_STEPS_MAX,
)
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.costs import COMMAND_STEPS_MAX
from pyraft_fast._commands.gate import WAIT
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._resp import begin_array, encode_into, encoded_reply
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.client_state import WORD_BYTES
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.clients.connections.connection_state import NOTHING, WaitReason
from pyraft_fast._server.clients.connections.parked import ParkedReply
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.host import Host
from pyraft_fast._store.selection import inside
from pyraft_fast._store.targets import database_of
from pyraft_fast._store.watches import Watch, WatchEntry
from pyraft_fast._store.words import arity_error, subcommand_error
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    CrossSlot,
    ExecAbort,
    Moved,
    NoPerm,
    OutOfMemory,
    RaftException,
    TryAgain,
)
from pyraft_fast.protocol.replies import Status

SELECT: Final = "select"
QUEUED: Final = encoded_reply(bytearray(b"+QUEUED\r\n"))
REDIRECTIONS: Final = (Moved, ClusterDown)  # the errors for a slot that this group does not serve
# The statistics of an EXEC that only reads. Nobody shows them, as its commands count by themselves.
UNREPORTED: Final = CommandStats()


class Transaction(Requester):
    """The commands that a connection has sent since MULTI. From EXEC on it collects their answers.

    Each answer is encoded at once, because a handler may return what the next one changes.
    """

    def __init__(self, connection: Connection) -> None:
        self._init_requester()
        self.connection = connection
        self._front = self.connection.front  # faster through the typed field, when compiled
        self.read_mode = self.connection.read_mode
        self.target = self.connection.target  # of the database that the next command works in

        self.commands: list[tuple[BoundCommand, list[str]]] = []
        self._priced = 0  # how many of them have a `price`, which estimates their work
        self._has_data_commands_only = True
        self.has_writes = False
        self.has_calls = False  # it has a write to a machine
        self._has_handler = False  # or a script
        self._has_call_behind_handler = False
        # Set by EXEC if the connection is to queue it as a read of its own; see `exec_words`.
        self.read: BoundCommand | None = None
        self.is_broken = False  # a command was refused, so EXEC is, too
        self._text_bytes = 0
        self.nbytes = 0  # the memory that `commands` takes

        self._override: Any = None  # replaces the answers in `out`, as an error or nil does
        self._is_read = False  # all of it is one read, which returns the whole reply
        self._is_pipelined = False  # the client's later commands do not wait for it
        self._is_awaited = False  # the connection is blocked until EXEC is answered
        self._watch: Watch | None = None  # its id, if it is logged as one conditional command
        self.slot: int | None = None  # of its keys, if there are several groups
        self._all_have_keys = False
        self.connection.caller.begin_queueing()

    def accept(self, connection: Connection, command: BoundCommand, words: list[str]) -> WaitReason:
        """Queue a command that the gate has admitted, or run it if it is one like EXEC or DISCARD.

        Returns what it has to wait for, in which case the dispatcher offers it again later.
        """
        try:
            if command.connection and command.name == "exec":
                return self._exec()
            if not (command.connection and command.spec.admission.in_multi):
                self._add(command.whole, words)  # no command waits inside a transaction
                connection.reply(QUEUED)
            elif connection.waiting:
                return WaitReason.ANSWERS
            else:
                connection.run_alone(command, words)
        except RaftException as error:
            self.is_broken = True
            connection.reply(error)
        return NOTHING

    def _add(self, command: BoundCommand, words: list[Any]) -> None:
        """Queue a command. Raises RaftException if it is not allowed here, or exceeds a limit."""
        # Only RAFT.ONCE has an `unwrap`, so other commands skip the look at their spec.
        if command.unwrap is not None and command.spec.is_envelope:
            raise CommandError("RAFT.ONCE carries one write, and is not for transactions")
        if command.has_subcommands:
            _check_subcommand(command.spec, words)
        if not (command.write or command.read):
            command = self._as_read(command, words)
            self._has_data_commands_only = False

        size = 0
        for word in words:
            size += len(word) if type(word) is str else _size_of(word)
        self._text_bytes += size
        # The list of words and the (command, words) pair each count as one more word.
        nbytes = self.nbytes + size + WORD_BYTES * (len(words) + 2)
        if self._text_bytes > COMMAND_BYTES_MAX or nbytes > bounds.transaction_memory_bytes_max:
            raise CommandError(
                f"a transaction has at most {COMMAND_BYTES_MAX:,} bytes, and takes at most "
                f"{bounds.transaction_memory_bytes_max // MIB} MiB of memory; split it into several"
            )

        self.commands.append((command, words))
        self.nbytes = nbytes
        self.has_writes = self.has_writes or command.write
        if command.has_price:
            self._priced += 1
        if command.write and command.is_machine:
            self.has_calls = True
            self._has_call_behind_handler = self._has_handler
        elif command.write and command.runs_program:
            self._has_handler = True

    def _as_read(self, command: BoundCommand, words: list[str]) -> BoundCommand:
        """Turn a command about the connection or the node into a read, to run at its position."""
        if command.name == SELECT and command.connection:
            return self._select(command, words)
        if not (command.at_once or command.spec.chosen_by(words).admission.inline):
            raise CommandError("Command not allowed inside a transaction")
        function = command.function
        subject = self.connection if command.connection else self._front.host
        return command.as_read(lambda _, words: _at_once(function(subject, words)))

    def _select(self, command: BoundCommand, words: list[str]) -> BoundCommand:
        """A queued SELECT applies to later queued commands at once, and to the client at EXEC."""
        connection = self.connection
        try:
            target = self.target = self._front.dispatch_table.select(words[1])
        except RaftException:
            # A client in database 0 moves to NOWHERE, so that it cannot write there by mistake.
            connection.deselect()
            raise

        def enter(_: object, __: object) -> Status:
            connection.enter(target)
            return Status("OK")

        return command.as_read(enter)

    def _exec(self) -> WaitReason:
        """Start or refuse the transaction, or return what it has to wait for."""
        connection = self.connection
        front = self._front
        is_watched = connection in connection.watching.by_client
        self._is_pipelined = not is_watched and self._may_pipeline()
        if connection.waiting and not self._is_pipelined:
            return WaitReason.ANSWERS
        admitted: list[int] = []
        verdict = self._admit_again(admitted)
        if verdict is WAIT or (verdict is None and front.proposer.flow.is_full):
            connection.caller.begin_queueing()
            return WaitReason.GATE if verdict is WAIT else WaitReason.PROPOSER

        connection.leave_mode(self)
        watched = connection.watching.leave(connection) if is_watched else None
        if verdict is not None or not (self.commands or watched):
            connection.reply([] if verdict is None else verdict)
            return NOTHING

        # `signed` adds the user to scripts and handlers, so that all nodes can check their calls.
        # The gate refuses a signed name, so we do this only when it will not be asked again.
        for at in admitted:
            command, sent = self.commands[at]
            command, sent = connection.permissions.signed(connection, command, sent)
            self.commands[at] = command.whole, sent

        writes = False  # the gate may have replaced some by their errors
        for command, sent in self.commands:
            stats = command.stats_for(sent)
            stats.calls += 1
            writes = writes or command.write

        begin_array(self.out, len(self.commands))
        if watched is not None or (writes and self._must_be_one_command()):
            # It becomes one command in the log, which checks its conditions when it is applied.
            self._watch = connection.watching.propose(self, watched)
            connection.expect(1)
        elif writes:
            front.proposer.write_together(self, connection, self.commands)
            del self.commands[:]  # freeing them later, out of the CPU's cache, is slower
        elif self._is_pipelined:
            # It only reads, and the dispatcher queues it among the connection's other reads.
            self.read = _exec_command(len(self.commands))
        else:
            self._is_read = True
            front.reader.read(self, _exec_command(1), exec_words(self))
            if not self.waiting:  # it needed no round, and has run already
                connection.reply(self._reply(), _exec_command(1))
                return NOTHING
            connection.expect(1)

        if not self._is_pipelined:
            self._is_awaited = True
            connection.state.block()
        return NOTHING

    def _must_be_one_command(self) -> bool:
        """Whether a transaction without WATCH has to be logged like one with it."""
        # Only then does the leader give a machine's write a later time than the handler gets.
        if self._has_call_behind_handler or len(self.commands) >= BATCH_COMMANDS_MAX:
            return True
        # If the slot moves before the batch is applied, each command with a key refuses to run.
        # A PUBLISH among them would run anyway, so then the transaction needs a check of its own.
        return self.slot is not None and not self._all_have_keys

    def _may_pipeline(self) -> bool:
        """Whether it can be in flight together with other commands of its client.

        The conditions, in their order below:

        - It has no command such as SELECT, on which later commands could depend.
        - It is not logged as one command.
        - Its cost need not be estimated from the data, which writes in flight may change.
        - There are no groups, so it needs no check of its slot.
        - The client does not cache keys, so no invalidation has to wait for its answer.
        - It is short, and its reply fits the budget. This last check also reserves the room.
        """
        connection = self.connection
        front = self._front
        budget = connection.budget
        return (
            self._has_data_commands_only
            and not self._has_call_behind_handler
            and self._priced <= 1
            and front.gate.router is None
            and connection.dispatch_table is front.dispatch_table
            and len(self.commands) <= bounds.batch_reads_max
            and budget.admits_all(connection, self.commands)
        )

    def _admit_again(self, admitted: list[int]) -> object:
        """Check all commands again at EXEC, since the node and the user's rules may have changed.

        Returns None to go ahead, WAIT, or the error for the whole transaction. A command that fails
        by itself is replaced by one that returns its error. If the user is restricted, `admitted`
        gets the positions of the others.
        """
        front = self._front
        caller = self.connection.caller
        caller.end_queueing()
        if self.is_broken:
            return ExecAbort("Transaction discarded because of previous errors.")

        for at, (command, words) in enumerate(self.commands):
            verdict = front.gate.admit(caller, command, words)
            if verdict is None:
                if caller.is_restricted:
                    admitted.append(at)
            elif isinstance(verdict, OutOfMemory):
                return ExecAbort(f"Transaction discarded because of: {verdict.wire()}")
            elif isinstance(verdict, (NoPerm, CommandError)):  # as in Redis, the others still run
                self.commands[at] = command.failing(verdict), words
            else:
                return verdict

        if front.gate.router is not None:
            try:
                self.slot, self._all_have_keys = front.dispatch_table.router.common_slot(
                    self.commands
                )
            except CrossSlot as error:
                return error

        # Nothing else runs on any node during a transaction, so its work is limited. A single
        # costly command is allowed, since it would be outside a transaction too.
        if self._priced > 1 and _steps_of(self.commands, front.host) > TRANSACTION_STEPS_MAX:
            return ExecAbort(
                "Transaction discarded because of: its commands would hold up the cluster for too "
                "long; send them in several transactions"
            )
        return front.gate.unavailable()

    def run_reads(self, host: object) -> object:
        """Run a transaction that only reads, and return its reply. Each read can fail alone."""
        if self.slot is not None:
            # This raises a redirection if the slot has moved during the round.
            self._front.dispatch_table.router.check(self.slot)
        for command, words in self.commands:
            self.encode(command.perform(host, words), command)
        return self._reply()

    def deliver(self, value: object, source: object) -> None:
        if self._override is None:
            self._keep(value, source)
        if self._is_pipelined and not self.waiting:
            # The client's next answer may follow in this very batch, before `proceed` runs.
            self.connection.add_reply(self._reply(), None)
            self.connection.wake(self._front.proposer.senders_to_flush)

    def _keep(self, value: object, source: object) -> None:
        """Add an answer to the reply of EXEC, or keep it as the whole reply."""
        if self._watch is not None:
            if not isinstance(value, list):  # a list means that it ran, and has filled `out`
                self._override = value
        elif self._is_read:
            self._override = value
        elif self.slot is not None and isinstance(value, REDIRECTIONS):
            self._override = value  # the slot has moved, so none of the commands runs
        else:
            self.encode(value, source)

    def encode(self, value: Any, command: object) -> None:
        """Encode a command's answer, or an error if the reply gets too large."""
        begin = len(self.out)
        proto = self.connection.proto
        # A blocking command that found nothing cannot wait here, and answers as if it had timed
        # out. This test takes a third of the time of an `isinstance` that fails.
        if issubclass(type(value), Wait):
            value = value.at_once
        encode_into(self.out, value, proto, command)
        if len(self.out) > bounds.reply_bytes_max:
            del self.out[begin:]
            error = f"the answers of a transaction have at most {bounds.reply_bytes_max:,} bytes"
            encode_into(self.out, CommandError(error), proto, command)

    def sender(self) -> Requester:
        return self.connection

    def refuse(self, error: RaftException) -> None:
        """Make `error` the reply of EXEC.

        A read's TRYAGAIN never replaces an earlier error. That may be a write's UNCERTAIN, and the
        client must not conclude that nothing has happened.
        """
        if self._override is None or not isinstance(error, TryAgain):
            self._override = error
        if self._watch is not None:
            self.connection.watching.forget(self._watch)
        Requester.refuse(self, error)

    def proceed(self) -> None:
        """Answer EXEC when the last command is answered."""
        if self.queued:  # the one read of a read-only transaction, which has waited for its round
            self._front.reader.run_reads(self)
        if self._is_awaited and not self.waiting:
            self._is_awaited = False
            self.connection.unblock(self._reply(), None if self.has_writes else _exec_command(1))

    def _reply(self) -> object:
        return encoded_reply(self.out) if self._override is None else self._override


def multi(connection: Connection, words: list[str]) -> bool:
    """The handler of MULTI."""
    if connection.transaction is not None:
        raise CommandError("MULTI calls can not be nested")
    connection.begin_transaction(Transaction(connection))
    return True  # OK, and quicker to encode


class ExecWords(list):  # type: ignore[type-arg]
    """The words of an EXEC that runs as one read. They lead its handler to the transaction."""

    transaction: Transaction


def exec_words(transaction: Transaction) -> ExecWords:
    """The words with which a transaction that only reads is queued."""
    words = ExecWords.__new__(ExecWords)
    words.append("exec")
    words.transaction = transaction
    return words


@cache
def _exec_command(read_count: int) -> BoundCommand:
    """A command for a transaction that runs as one read, and counts as `read_count` reads."""
    return BoundCommand.for_transaction(_run_reads, UNREPORTED, read_count)


def _run_reads(host: object, words: ExecWords) -> object:
    return words.transaction.run_reads(host)


def _size_of(word: Any) -> int:
    return word.size if type(word) is RawText else len(word)


def _check_subcommand(spec: CommandSpec, words: list[str]) -> None:
    """Raise the errors that Redis finds before it queues a subcommand."""
    chosen = spec.chosen_by(words)
    if spec.is_built_in and len(words) > 1:
        if chosen is spec:
            raise subcommand_error(spec.name, words[1])
        # Redis' arity is the exact number of words, or if it is negative, the least number.
        if len(words) < abs(chosen.arity) or 0 < chosen.arity < len(words):
            raise arity_error(chosen.name)


def _at_once(value: object) -> object:
    """Replace a pending reply by its answer on a timeout, since a transaction cannot wait."""
    if not isinstance(value, ParkedReply):
        return value
    value.leave(value.otherwise)
    return value.otherwise


def _steps_of(commands: list[tuple[BoundCommand, list[str]]], host: Host) -> int:
    """Estimate the work of commands on the present data, in the steps of a script's budget.

    A *step* is the unit in which scripts are charged for work. A price may use the command's reply,
    which does not exist yet. Without it, those of geo commands and of commands that return pages,
    such as SCAN, are far too high, so they are left out.
    """
    steps = 0
    for command, words in commands:
        spec = command.spec
        context = inside(host, database_of(command.target))
        if spec.charges.price is not None and not spec.charges.pages and spec.docs.group != "geo":
            named = [spec.alias_of or spec.name, *words[1:]]
            steps += min(spec.charges.price(context, named, None), COMMAND_STEPS_MAX)
    return steps


def discard(connection: Connection) -> WatchEntry | None:
    """End a client's transaction, if it has one, and its watch. Returns the watch."""
    if isinstance(connection.transaction, Transaction):
        connection.leave_mode(connection.transaction)
    connection.caller.end_queueing()
    return connection.watching.leave(connection)


def is_checked_at_exec(
    connection: Connection, command: BoundCommand | None, words: list[str]
) -> bool:
    """Whether to queue a command although the gate has refused it for too many arguments.

    Redis checks only the minimum for a command with optional arguments. So it queues `RPOP key 0
    0`, which then fails by itself at EXEC, and we do the same.
    """
    if command is None or not isinstance(connection.transaction, Transaction):
        return False
    spec = command.spec
    return (
        spec.is_built_in
        and (command.read or command.write)
        and spec.words_min < spec.words_max < len(words)
    )


def refused(
    connection: Connection, command: BoundCommand | None, error: RaftException
) -> RaftException:
    """The gate has refused a command, which spoils its transaction. Returns the error to send."""
    # A refused EXEC ends the transaction. A client that has not logged in gets the gate's error
    # unchanged.
    if command is not None and command.name == "exec" and connection.caller.is_authenticated:
        discard(connection)
        return ExecAbort(f"Transaction discarded because of: {error.wire().removeprefix('ERR ')}")
    if isinstance(connection.transaction, Transaction):
        connection.transaction.is_broken = True
    return error
