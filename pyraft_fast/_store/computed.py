"""The format of log entries that carry the results of machines' writes, and the `Executor`.

One node runs a machine's write, and the others store its result; `_server.machine_writes` explains
why that is safe. This module has the parts that both `_server` and `machines` need, since neither
package imports the other.

A *computed* entry is a batch as its node sent it, behind one more command:

    [ResultHeader: id B, base A, results]  [orders.add pen 3]  [SET a 1]  [orders.add ink 1]

It takes effect only if the machines' state has the id A, and then gives the state the id B.
Otherwise all nodes skip it, and the batch is executed again.

If a batch has nothing but calls, its entry is a change set, which further such batches of any node
may share. Results that are too long for one entry go ahead in PART commands.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, TypeAlias

from pyraft_fast._native._entry import Batch, packb
from pyraft_fast._native._msgpack import new_writer
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.results import LoggedResult, Result, StoreChange
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException, TryAgain

if TYPE_CHECKING:
    from pyraft_fast._store.store import Context, Store

COMPUTED: Final = "computed"  # the name of the header
PART: Final = "computed part"  # the name of a command with a piece of long results
STATE: Final = "@computed"  # the store with the id of the state, under the key ID
PARTS: Final = "@computed.parts"  # the store with the pieces by number, and their entry's ID
ID: Final = "id"


class ResultHeader:
    """The first command of a computed entry. Its words are COMPUTED and these arguments."""

    def __init__(
        self,
        id: bytes,
        base: bytes = b"",
        term: int = 0,
        since_ms: int = 0,
        until_ms: int = 0,
        changing: int = 0,
        parts: int = 0,
        results: bytes = b"",
        batches: Sequence[Sequence[int]] = (),
        moment_us: int = 0,
        moments: bytes = b"",
    ) -> None:
        self.id = id  # the id that the state has after this entry
        self.base = base  # the id of the state that it was computed from
        # The Raft term in which the results hold. A new term extends leases (`ttl_pause`), which
        # the calls could not foresee.
        self.term = term
        # The earliest valid timestamp of the entry. Before it, items that the calls saw as expired
        # would still be alive.
        self.since_ms = since_ms
        # The timestamp must be below this one, at which an item that the calls saw expires, or a
        # caller's deadline passes. 0 means no limit.
        self.until_ms = until_ms
        # How many calls change something. If fewer are stored, later results have assumed changes
        # that never happened, so the node calls `outdate`.
        self.changing = changing
        self.parts = parts  # how many earlier PART commands hold the beginning of `results`
        self.results = results  # msgpack: the result of each call, by its position in the entry
        # Of a change set: each batch's incarnation, start, number and count of calls.
        self.batches = batches
        # No call has seen a later time, except inside an EXEC. 0 if the log has passed all of them.
        self.moment_us = moment_us
        self.moments = moments  # msgpack: the time that each call has seen, by its position

    @property
    def is_handoff(self) -> bool:
        """Whether this entry only asks another node to run a batch. Term 0 marks such an entry.

        The leader asks that during an upgrade, if its own program does not fit the batch. The batch
        goes back to its sender, unless `results` holds a `Delegation` to another node.
        """
        return not self.term

    def has_expired(self, time_ms: int) -> bool:
        """Whether an entry with this time comes too late for its results."""
        return 0 < self.until_ms <= time_ms

    def encode(self) -> bytes:
        """Encode the header as the first command of an entry's payload."""
        out = new_writer(packb, False)
        # The last two words are left out if they are empty.
        word_count = 13 if self.moments else 12 if self.moment_us else 11
        out.begin_array(word_count)
        out.put_encoded(SIGNATURE)
        out.put(self.id)
        out.put(self.base)
        out.put_number(self.term)
        out.put_number(self.since_ms)
        out.put_number(self.until_ms)
        out.put_number(self.changing)
        out.put_number(self.parts)
        out.put(self.results)
        out.begin_array(len(self.batches))
        for incarnation, start, number, count in self.batches:
            out.begin_array(4)
            out.put_number(incarnation)
            out.put_number(start)
            out.put_number(number)
            out.put_number(count)
        if word_count > 11:
            out.put_number(self.moment_us)
        if word_count > 12:
            out.put(self.moments)
        return out.finish()


class Delegation(NamedTuple):
    """A batch that the leader passes to node `nid`, which has a newer version of the program.

    `incarnation`, `start` and `batch` identify it. `payload` holds its encoded commands, and
    `commands` is their number. `schema_checksum` stands for the types that its sender has used.
    """

    nid: str
    incarnation: int
    start: int
    batch: int
    commands: int
    schema_checksum: int
    payload: bytes


def system_command(*commands: list[object]) -> bytes:
    """Encode one or more of the system's own commands as an entry's payload."""
    batch = Batch()
    for words in commands:
        batch.add(words, SYSTEM_TARGET)
    return batch.take()


# A header's target and name, by which it is recognized without decoding it. We drop the first byte,
# since that is the number of words, which varies.
SIGNATURE: Final = system_command([COMPUTED])[1:]


def not_executed(words: Words) -> TryAgain:
    """The error for a call that has reached the log without a usable result."""
    name = unpinned(str(words[0]).lower())
    return TryAgain(f"'{name}' was not executed: it crossed a change in the cluster; send it again")


def outdate(store: Store) -> None:
    """Give the machines' state a new id, so that all results in flight are skipped.

    Call this whenever a machine changes in a way that those results could not foresee.
    """
    # At the old levels at which every node runs the writes, no results are ever in flight.
    if store.behaviour.computes_writes:
        # `version` is the current log index, so all nodes choose the same id.
        store.databases.enter(STATE).data[ID] = b"@%d" % store.version


def count_parts(store: Store, entry_id: bytes) -> int:
    """How many pieces of an entry's results are stored."""
    data = store.databases.enter(PARTS).data
    # One of the keys is ID, and the others are pieces.
    return len(data) - 1 if data.get_unpacked(ID) == entry_id else 0


def do_part(context: Context, words: Words) -> None:
    """Apply `PART id number bytes`. The pieces have no effect until their header follows."""
    _, entry_id, number, piece = words
    parts = context.store.databases.enter(PARTS)
    # Only the next piece in order is taken. Piece 0 of another entry discards the stored ones.
    if number == count_parts(context.store, entry_id):
        if not number:
            parts.flush()
            parts.data[ID] = entry_id
        parts.data[str(number)] = piece


# Makes the caller's error from a command's name and the exception of its program.
MakeFailure: TypeAlias = Callable[[str, BaseException], RaftException]


class Interrupted(BaseException):
    """Raised inside a command that has reached its time limit. Programs must not catch it."""


class NamedRead(Protocol):
    """Some of the program's code that stores nothing: a read, or the validators of a write."""

    @property
    def name(self) -> str:
        """The name of its command."""

    def read(self, words: Any, /) -> Any:
        """Run the code for one call."""


class CallGuard:
    """Runs the program's code outside the leader's pipeline.

    This base class only calls that code, as tools do. A node uses `CallSupervisor`, which adds time
    limits and keeps a call that has crashed one node from crashing the next.
    """

    def dry_run(self, run: Callable[[Any], Any], words: Any) -> Any:
        """Try a write on this node with `run(words)`, and store nothing.

        A write that changes nothing can be answered without the log. For any other, this returns
        NotImplemented.
        """
        return run(words)

    def run_remote_read(self, run: NamedRead, words: Any) -> Any:
        """Run a read for another process.

        If the read crashes this node, that client sends it to the next one. So it needs more
        protection than a local read, whose caller would die with the node.
        """
        return run.read(words)

    def run_local_read(self, run: NamedRead, words: Any) -> Any:
        """Run a read for this process."""
        return run.read(words)


class Executor:
    """The server's interface to a node's machines. This base class is for a node without any.

    The leader calls `begin`, then `run` for each call, and then `end`; that stores nothing. When
    the results are committed, every node calls `apply` or `store`, and then asks for the answers.
    """

    def __init__(self) -> None:
        # For each write, a checksum of its types and its machine's. The server keeps references to
        # this dict, so change it only in place.
        self.schema_checksums: dict[str, int] = {}
        # For each command with secrets among its parameters, whether the word at a position is one.
        self.secrets: dict[str, Callable[[int], bool]] = {}
        # The names of the writes that we add to machines to run their timers, which are calls that
        # are scheduled for later.
        self.timer_writes: set[str] = set()
        # The names of the writes whose last call on this node changed nothing. Their next call may
        # be worth a `dry_run`.
        self.idle: set[str] = set()
        self.guard = CallGuard()

    def guard_with(self, guard: CallGuard) -> None:
        """Replace the default guard. The server's own is created later than the executor."""
        self.guard = guard

    def is_timer(self, words: list[Any]) -> bool:
        """Whether a call runs the program's code for a timer.

        Its words are `write key due_ms [error [command]]`. If `error` is not empty, the call only
        records that the timer has failed.
        """
        return words[0] in self.timer_writes and not any(words[3:4])

    def begin(self, in_flight: list[list[list[StoreChange]]]) -> None:
        """Let the following calls see the stored state plus the changes of these batches.

        They come oldest first, and each is a list of the changes that `run` has returned.
        """

    def run(self, words: list[Any], failure: MakeFailure) -> Result:
        """Run a call or a migration's step, and store nothing. `failure` makes an error reply."""
        raise NotImplementedError

    def capture(self, write: Callable[[], object]) -> list[StoreChange]:
        """Run a function as a write, and return its changes without storing them.

        Migrations use this between batches. Unlike with `run`, later calls do not see the changes.
        """
        raise NotImplementedError

    def watch_unknown(self) -> None:
        """Until `end`, look out for stored fields that only a newer program knows.

        This node's older code could lose such a field. So the caller must drop the result of a
        call that meets one, and delegate the batch.
        """

    def has_met_unknown(self) -> bool:
        """Whether a call has fetched or replaced an item with such fields since `watch_unknown`."""
        return False

    def abort(self, error: RaftException) -> Result:
        """Make `error` the result of a call that was interrupted or refused, and clean up."""
        raise NotImplementedError

    def end(self) -> tuple[bool, int]:
        """Finish the calls, and say for which times their results hold.

        Returns whether they dealt with deadlines, so that their results depend on the time, and the
        earliest deadline of the items that they saw, or 0 for none.
        """
        return False, 0

    def apply(self, words: list[Any], result: LoggedResult) -> None:
        """Store the result of a call or of a migration's step."""
        raise NotImplementedError

    def store(self, changes: list[StoreChange]) -> None:
        """Store the changes of one call. A change set uses this in place of `apply`."""
        raise NotImplementedError

    def answer(
        self,
        words: list[Any],
        result: LoggedResult,
        error: RaftException | None,
        is_awaited: bool,
        keeps_types: bool,
    ) -> object:
        """Return a call's value, its error, or a `Wait` if it blocks until the state changes.

        `error` is the call's exception, if it was raised on this node. `is_awaited` says that its
        caller is on this node. `keeps_types` says that the caller is Python code, which gets the
        value still encoded, as a `PackedAnswer`, and decodes it into its own classes.
        """
        raise NotImplementedError

    def value_of(
        self,
        result: LoggedResult,
        error: RaftException | None,
        is_awaited: bool,
        keeps_types: bool,
    ) -> object:
        """Like `answer`, for a call that does not wait."""
        raise NotImplementedError
