"""MULTI to EXEC: commands of one client that take effect together, with nothing between them.

A transaction first collects: each command is checked as far as that needs no data, and answered
with QUEUED. EXEC puts all of them into one batch, one behind the other. The log holds a batch whole
or not at all, and every node applies it in one go; reads among them ride in it, at their places.
Where there are only reads they run as one read, at the level of their connection.

As in Redis (https://redis.io/docs/latest/develop/using-commands/transactions/) a command that fails
undoes none of the others, and all answers come as one list. It refuses to know what commands mean.

Behind WATCH all of it is one command of the log, which does nothing where a watched key has changed
(`watching`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._resp import encode_into
from pyraft_fast.errors import CommandError, ExecAbort, RaftException, TryAgain
from pyraft_fast.limits import COMMAND_BYTES_MAX, REPLY_BYTES_MAX, TRANSACTION_COMMANDS_MAX
from pyraft_fast.protocol.replies import Status
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.row import UNLIMITED, Row
from pyraft_fast.worker.commands.once import NAME as ONCE
from pyraft_fast.worker.growth import out_of_memory
from pyraft_fast.worker.records import OURS
from pyraft_fast.worker.waiting import Wait

if TYPE_CHECKING:
    from pyraft_fast.serving.clients.connection import Connection
    from pyraft_fast.serving.clients.dispatch import Desk
    from pyraft_fast.worker.data.watches import Watch, Watched

SELECT: Final = "select"
QUEUED: Final = Status("QUEUED")


class Transaction(Origin):
    """What a connection sent since its MULTI; from EXEC on the one whom the answers go to.

    Each answer is encoded when it is there: a handler may return what the next one changes.
    """

    __slots__ = (
        "_answered", "_connection", "_instead", "_is_read", "_is_told", "_nbytes", "_watch",
        "commands", "is_broken", "offset",
    )  # fmt: skip

    def __init__(self, connection: Connection) -> None:
        super().__init__()
        self.level = connection.level
        self.offset = connection.offset  # of the database that the next command works in
        self.commands: list[tuple[Row, list[str]]] = []
        self.is_broken = False  # a command was refused, so EXEC is, too
        self._connection = connection
        self._nbytes = 0
        self._answered = 0  # of the commands; `out` has their answers
        self._instead: Any = None  # in the place of all answers: an error, or nil
        self._is_read = False  # all of it is one read, which returns a list
        self._is_told = False
        self._watch: Watch | None = None  # that must be whole

    @property
    def connection(self) -> Connection:
        """Who sent it."""
        return self._connection

    def add(self, row: Row, words: list[str]) -> None:
        """Take one more command. Raises RaftException for one that cannot be in a transaction."""
        if row.name == ONCE:
            raise CommandError("RAFT.ONCE carries one write, and is not for transactions")
        row = row.whole  # nobody waits inside a transaction
        if row.at_once:
            row = _stand_in(row, self._connection)
        elif row.name == SELECT and row.connection:
            row = self._select(row, words)
        elif row.refuses:
            row.function(None, words)
        elif not (row.write or row.read):
            raise CommandError("Command not allowed inside a transaction")
        elif self._connection.desk.is_full and self._connection.desk.has_no_room(row, words):
            raise out_of_memory()
        self._nbytes += sum(map(len, words))
        if len(self.commands) >= TRANSACTION_COMMANDS_MAX or self._nbytes > COMMAND_BYTES_MAX:
            raise CommandError(
                f"a transaction has at most {TRANSACTION_COMMANDS_MAX:,} commands and "
                f"{COMMAND_BYTES_MAX:,} bytes"
            )
        self.commands.append((row, words))

    def _select(self, row: Row, words: list[str]) -> Row:
        """SELECT counts for the commands behind it at once, and for its connection at EXEC."""
        connection = self._connection
        try:
            offset = self.offset = connection.desk.rows.select(words[1])
        except RaftException:
            connection.keep_out()
            raise

        def enter(_: Any, __: Any) -> Status:
            connection.enter(offset)
            return Status("OK")

        return as_read(row, enter)

    def has_no_room(self, desk: Desk) -> bool:
        """Where a node is full: whether any of the commands may need more memory."""
        return any(desk.has_no_room(row, words) for row, words in self.commands)

    def execute(self, desk: Desk) -> None:
        """Let all of it take effect; the connection is blocked until that is answered.

        Raises CommandError when it does not fit into an entry of the log; then nothing happens.
        """
        for row, _ in self.commands:
            row.tally.calls += 1
        if any(row.write for row, _ in self.commands):
            desk.proposer.write_together(self, self.commands)
            self._connection.block()
            return
        self._is_read = True
        self._connection.block()
        desk.read(self, _as_one(self.commands), ["exec"])
        if not self.waiting:  # answered already; who called this goes on with what comes next
            self._is_told = True
            self._connection.blocked = False
            self._connection.answer(self._reply())

    def execute_if_whole(self, desk: Desk, watched: Watched) -> None:
        """The same, if no key of a watch has changed by then; otherwise EXEC answers nil."""
        for row, _ in self.commands:
            row.tally.calls += 1
        desk.watching.propose(self, watched)
        self._watch = watched.watch
        self._connection.block()

    def answer(self, value: Any) -> None:
        """Of Origin."""
        self.waiting -= 1
        if self._watch is not None:
            if not isinstance(value, list):  # else the answers are in `out`
                self._instead = value
        elif not self._is_read:
            self.encode(value)
        elif isinstance(value, list):
            for each in value:
                self.encode(each)
        else:
            self._instead = value

    def encode(self, value: Any) -> None:
        """Write the next answer down, or that there is no room for it."""
        row, begin = self.commands[self._answered][0], len(self.out)
        self._answered += 1
        if isinstance(value, Wait):
            value = value.otherwise
        encode_into(self.out, value, self._connection.proto, row)
        if len(self.out) > REPLY_BYTES_MAX:
            del self.out[begin:]
            error = f"the answers of a transaction have at most {REPLY_BYTES_MAX:,} bytes"
            encode_into(self.out, CommandError(error), self._connection.proto, row)

    def refuse(self, error: RaftException) -> None:
        """Of Origin. What the writes are told counts, which may have happened."""
        self.waiting -= 1
        if self._instead is None or not isinstance(error, TryAgain):
            self._instead = error
        if self._watch is not None:
            self._connection.desk.watching.forget(self._watch)

    def settle(self) -> None:
        """Of Origin: answer EXEC when the last command is answered."""
        self.dirty = False
        if self.reads:
            self._connection.desk.run_reads(self)
        if not (self.waiting or self._is_told):
            self._is_told = True
            self._connection.unblock(self._reply(), None)

    def _reply(self) -> Any:
        if self._instead is not None or self._connection.mute:
            return self._instead
        return {"bypass": b"*%d\r\n" % self._answered + self.out}

    def lapse(self, error: RaftException) -> None:
        """Of Origin: its connection is closed, which says it all."""


def _stand_in(row: Row, connection: Connection) -> Row:
    """PING and the like, which are asked about a connection, as a read of the data."""
    function = row.function
    return as_read(row, lambda _, words: function(connection, words))


def as_read(row: Row, function: Callable[[Any, Any], Any]) -> Row:
    """A read of the data in the place of a command about a connection."""
    asked = Row(row.name, function, 1, UNLIMITED, row.failures)
    asked.read, asked.tally = True, row.tally
    return asked


def _as_one(reads: list[tuple[Row, list[str]]]) -> Row:
    """One read in the place of several, each of which may fail for itself."""

    def function(host: Any, _: Any) -> list[Any]:
        return [row.perform(host, words) for row, words in reads]

    together = Row("exec", function, 1, UNLIMITED, {})
    together.read = True
    return together


def run_queueing(desk: Desk, connection: Connection, commands: list[list[str]]) -> int:
    """Take what comes behind a MULTI, up to its end; returns how many commands were taken."""
    for position, words in enumerate(commands):
        transaction: Transaction | None = connection.transaction
        if transaction is None or connection.closing:
            return position
        row = connection.rows.find(words[0], transaction.offset)
        if row is None or not row.least <= len(words) <= row.most:
            transaction.is_broken = True
            connection.reply(desk.unusable(connection, row, words))
        elif row.name == "exec":
            return position + _end(desk, connection, transaction)
        elif row.name in OURS and OURS[row.name].in_multi:
            desk.run_alone(connection, row, words)
        else:
            _queue(connection, transaction, row, words)
    return len(commands)


def _queue(connection: Connection, transaction: Transaction, row: Row, words: list[str]) -> None:
    try:
        transaction.add(row, words)
    except RaftException as error:
        transaction.is_broken = True
        connection.reply(error)
    else:
        connection.reply(QUEUED)


def _end(desk: Desk, connection: Connection, transaction: Transaction) -> int:
    """EXEC. Returns 1, or 0 when it is to come again, as there is no room for more writes now."""
    refusal = desk.refusal()
    if transaction.is_broken:
        refusal = ExecAbort("Transaction discarded because of previous errors.")
    elif refusal is None and desk.is_full and transaction.has_no_room(desk):
        refusal = ExecAbort(f"Transaction discarded because of: {out_of_memory().wire()}")
    elif refusal is None and desk.proposer.full:
        return 0
    connection.transaction = None
    watch = desk.watching.leave(connection)
    if refusal is not None:
        connection.reply(refusal)
    elif watch is None and not transaction.commands:
        connection.reply([])
    else:
        try:
            if watch is None:
                transaction.execute(desk)
            else:
                transaction.execute_if_whole(desk, watch)
        except CommandError as error:
            connection.reply(error)
    return 1
