"""On every node: decides whether an entry with results takes effect, and hands out those results.

Safety rests on this module. Its decisions depend on the log alone, so all nodes make the same ones,
whoever executed the entry. The applier calls `read_header` and `judge`. Then it calls either
`entry_skipped`, or `begin` and `end` around the entry's commands.

An entry has one of two forms:

- A *change set* has nothing but calls, and its results hold all that a node needs. So only a
  caller's own node decodes the commands. The leader decodes nothing: it still has the `ChangeSet`
  from which it has made the entry's bytes, and judges that like any other. It keeps none if the
  results go in parts or a call waits. Batches of several nodes may share the entry, and count
  together or not at all.
- A *mixed* entry may have other commands too, such as a SET between two calls. The applier runs
  those as usual, and asks `answer` when it comes to a call.

Changes are not merged, but stored call by call. The machine's change feed reports each of them, and
a read that a client has sent between two calls must not see the second.
"""

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from pyraft_fast._commands.data.once import Once, again
from pyraft_fast._commands.envelope import NumberedWrite, inner_command, is_wrapped
from pyraft_fast._commands.machine_call import source_of
from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._native._entry import HEADER_SIZE, CommandDecoder, Header, unpackb
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._server.writes.sessions import STALE, Sessions
from pyraft_fast._store.computed import (
    ID,
    PARTS,
    SIGNATURE,
    STATE,
    Executor,
    ResultHeader,
    count_parts,
    not_executed,
    outdate,
)
from pyraft_fast._store.results import LoggedResult, unpack_change_set, unpack_results
from pyraft_fast._store.store import Store
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast.errors import RaftException

SIGNATURE_AT: Final = HEADER_SIZE + 1  # in a record, behind the word count of its first command

# A verdict besides those of `Sessions`: a RAFT.ONCE number of the entry is used up already.
NUMBER_USED: Final = -1

OnSkipped: TypeAlias = Callable[[Header, ResultHeader | None], None]


class ChangeSet:
    """The results of an entry that has nothing but calls, in a list and two dicts by position.

    A call that has not run has None for a result. `writes` has the calls that use up a RAFT.ONCE
    number. The node that has run the calls also has their exceptions, and each batch's `commands`.
    """

    def __init__(
        self,
        header: ResultHeader,
        results: list[Any],
        writes: dict[int, NumberedWrite],
        errors: dict[int, RaftException],
        commands: list[list[Any]] | None,
    ) -> None:
        self.header = header
        self.results = results
        self.writes = writes
        self.errors = errors
        self.commands = commands


class OwnEntries:
    """The entries whose calls this node has run. A tool that replays a log has none."""

    def change_set_of(self, record: bytes | memoryview) -> ChangeSet | None:
        """The change set that this node has proposed with exactly the record's bytes, if any."""
        return None

    def errors_of(self, entry_id: bytes) -> dict[int, RaftException]:
        """The exceptions of an entry's calls by position, if they were raised on this node.

        Local callers then get the original, and not a copy that was rebuilt from the log.
        """
        return {}


class ResultApplier:
    """Holds the results of the entry that is being applied.

    Here `head` is Raft's header of a log entry, and `header` is our own first command in it. The
    last two arguments lead to the pipeline, which a tool that replays a log does not have.
    """

    def __init__(
        self,
        store: Store,
        executor: Executor,
        sessions: Sessions,
        own: OwnEntries | None = None,
        on_skipped: OnSkipped | None = None,
    ) -> None:
        self.executor = executor
        self.sessions = sessions
        self._store = store
        self._own = OwnEntries() if own is None else own
        self._on_skipped = on_skipped
        self._state = store.databases.enter(STATE).data
        self._parts = store.databases.enter(PARTS).data

        self._entry_id = b""
        self._change_set: ChangeSet | None = None  # from `read_header` or `judge` until `end`
        self._packed_moments = b""
        self._moments: dict[int, int] | None = None

        # For a mixed entry: its results by position, and the number of calls with changes.
        self._results: dict[int, LoggedResult] = {}
        self._errors: dict[int, RaftException] = {}
        self._stored_count = 0
        self._expected_count = 0

    def state_id(self) -> bytes:
        """The id of the machines' state. It is replicated data, so snapshots have it too."""
        return get_untracked(self._state, ID) or b""

    # Deciding

    def read_header(
        self, record: bytes | memoryview, commands: CommandDecoder
    ) -> ResultHeader | None:
        """Return a record's header, if it has one. `commands` move past it, if they are needed."""
        if record[SIGNATURE_AT] != SYSTEM_TARGET:  # this spares most entries the rest
            return None
        self._change_set = self._own.change_set_of(record)
        if self._change_set is not None:
            return self._change_set.header
        if record[SIGNATURE_AT : SIGNATURE_AT + len(SIGNATURE)] != SIGNATURE:
            return None
        _, words = commands.take(1)[0]
        return ResultHeader(*words[1:])

    def judge(self, header: ResultHeader, head: Header, once: Once) -> int:
        """Return FRESH if the entry takes effect, and otherwise the reason for skipping it.

        FRESH also records its batches as applied. So the sessions are asked last: a batch with
        stale results must keep its number for the next attempt.
        """
        if not self.is_valid(header, head):
            return STALE
        if not header.batches:
            return self.sessions.judge(head.incarnation, head.start, head.batch)

        change_set = self._change_set
        if change_set is None:
            change_set = self._change_set = self._read_change_set(header)
        # The leader has checked the numbers. But a client may have given up on its call 7 since,
        # and sent a plain SET as number 8, which goes straight to the log. Call 7 must not happen
        # after that.
        for write in change_set.writes.values():
            if write.number <= once.newest(write.session, head.time_ms):
                return NUMBER_USED
        return self.sessions.judge_all(header.batches)

    def _read_change_set(self, header: ResultHeader) -> ChangeSet:
        results, numbers = unpack_change_set(self._encoded_results(header))
        writes = {}
        for position, fields in numbers.items():
            writes[position] = NumberedWrite(*fields)
        return ChangeSet(header, results, writes, self._own.errors_of(header.id), None)

    def is_valid(self, header: ResultHeader, head: Header) -> bool:
        """Whether the calls saw the machines as they are at this point of the log.

        Plain Redis keys are no part of that state, so a SET makes no result stale.
        """
        if header.base != self.state_id():
            return False

        # A new term extends all leases without changing the id, so it may revive one that a call
        # saw as expired. A handoff has the term 0, and never gets past this check.
        if header.term != head.term:
            return False

        # Another entry may have dropped the parts that were sent ahead.
        if header.parts and header.parts != count_parts(self._store, header.id):
            return False

        # Expiry does not change the id either. At the entry's time, the items that the calls saw as
        # expired must have expired, and the others must still be there. No caller's RAFT.ONCE
        # deadline may have passed.
        return header.since_ms <= head.time_ms and not 0 < header.until_ms <= head.time_ms

    def entry_skipped(self, head: Header, header: ResultHeader | None, verdict: int) -> None:
        """Tell the pipeline that an entry, with or without results, has had no effect."""
        self._change_set = None
        if self._on_skipped is not None:
            self._on_skipped(head, header)

        # `pyraft-fast log` has no client sessions, and takes this entry for applied. It would
        # discard the next results if they had the same base, so the state gets a new id.
        if verdict == NUMBER_USED:
            outdate(self._store)

    # Storing

    def begin(self, header: ResultHeader) -> ChangeSet | None:
        """Start an entry that was judged FRESH. Returns its change set, unless it is mixed."""
        if self._change_set is None:
            self._results = unpack_results(self._encoded_results(header))
            self._errors = self._own.errors_of(header.id)
            self._stored_count = 0
            self._expected_count = header.changing

        if self._parts:
            self._store.databases.enter(PARTS).flush()
        self._packed_moments = header.moments
        if header.moment_us:
            self._store.moments.observe(header.moment_us)
        self._entry_id = self._state[ID] = header.id
        return self._change_set

    def moments(self) -> dict[int, int]:
        """The times that the calls of the current entry have seen, by position."""
        if self._moments is None:
            self._moments = unpackb(self._packed_moments) if self._packed_moments else {}
        return self._moments

    def has_moments(self) -> bool:
        return len(self._packed_moments) > 0

    def end(self) -> None:
        """Finish the entry. If it has left out changes, the entries built on it become stale."""
        if self._change_set is None:
            if self._stored_count != self._expected_count:
                outdate(self._store)
            self._results = {}
            self._errors = {}
        self._change_set = None
        self._packed_moments = b""
        self._moments = None

    def _encoded_results(self, header: ResultHeader) -> bytes:
        if not header.parts:
            return header.results
        parts = [self._parts[str(number)] for number in range(header.parts)]
        return b"".join([*parts, header.results])

    # The calls of a change set

    def store(self, change_set: ChangeSet, position: int, once: Once) -> None:
        """Store the result of a call whose caller is not here."""
        result = change_set.results[position]
        if result is None:
            return
        self.executor.store(result.deltas)
        write = change_set.writes.get(position) if change_set.writes else None
        if write is not None:
            error = change_set.errors.get(position) if result.is_error else None
            once.record(write, self.executor.value_of(result, error, False, write.keeps_types))

    def store_and_answer(
        self, change_set: ChangeSet, position: int, words: list[Any], once: Once
    ) -> tuple[object, RaftException | None]:
        """Store the result of a call from this node. Returns its reply, and the error in that."""
        result = change_set.results[position]
        if result is None:
            return _earlier_answer(words, once), None
        self.executor.store(result.deltas)

        has_envelope = is_wrapped(words)
        call = inner_command(words) if has_envelope else words
        write = change_set.writes.get(position) if has_envelope else None
        keeps_types = write is not None and write.keeps_types
        own_error = change_set.errors.get(position) if result.is_error else None
        value: Any = self.executor.answer(call, result, own_error, True, keeps_types)
        error = value if result.is_error else None
        if write is not None:
            return once.record(write, value), error
        if has_envelope and result.is_wait:
            return again(value, words, once.now_ms()), None
        return value, error

    # The calls of a mixed entry

    def has_result(self, position: int) -> bool:
        """Whether a mixed entry is being applied, and has a result for the command there."""
        return position in self._results

    def answer(self, position: int, words: list[Any], is_awaited: bool) -> object:
        """Store the changes of a call in a mixed entry, and return its answer or raise its error.

        `is_awaited` says that its caller is on this node. Raises TryAgain, and stores nothing, if
        the call has no result that can be used.
        """
        result = self._results.get(position)
        if result is None:
            raise not_executed(words)

        # Every result, even an error, builds on the changes before it. Some are missing if EXEC or
        # RAFT.ONCE has refused an earlier call, which the leader cannot always foresee. And another
        # command of this entry may have changed a machine.
        lacks_changes = result.changed_before != self._stored_count
        if lacks_changes or get_untracked(self._state, ID) != self._entry_id:
            raise not_executed(words)

        if self._packed_moments:
            self._store.moments.observe(self.moments().get(position, 0))
        self.executor.apply(words, result)
        if result.deltas:
            self._stored_count += 1
        if words[0] == COMPUTED_STEP:
            return None

        # A Python caller decodes the answer itself, into its own types.
        keeps_types = source_of(words) is not None
        error = self._errors.get(position)
        answer = self.executor.answer(words, result, error, is_awaited, keeps_types)
        if isinstance(answer, RaftException):
            raise answer
        return answer


def _earlier_answer(words: list[Any], once: Once) -> object:
    """Return the stored answer for a call without a result, if it is a retry.

    Otherwise this raises the reason why RAFT.ONCE refuses the call, or else TryAgain.
    """
    if not is_wrapped(words):
        raise not_executed(words)
    answer = once.admit(once.parse(words), words)
    if answer is None:
        raise not_executed(inner_command(words))
    return answer
