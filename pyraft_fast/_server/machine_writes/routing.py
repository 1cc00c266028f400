"""Decides which of this node's batches go to the leader's pipeline, and not straight to the log.

A batch needs the leader if it calls a machine, or if it changes what later calls mean, as a step of
a migration does. While such a batch is pending, the node's other batches take the same way:

    batch 7   orders.add     goes to the pipeline
    batch 8   SET a 1        follows it, or it would overtake 7 and be skipped for that gap
    7 is applied
    batch 9   SET b 2        goes straight to the log

Batch 9 can still overtake 8. It is then skipped, and its node sends it again.

A batch carries a *schema checksum* of the types that its node expects for its calls. The leader
adds up its own checksum for the same calls. If the two differ, the nodes run different programs,
and `handoff` decides who executes the batch.
"""

from typing import Any, Final

from pyraft_fast._commands.envelope import inner_command, inner_name, is_wrapped
from pyraft_fast._commands.machine_call import BATCH, machine_call, trace_of
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast._native._entry import untrack
from pyraft_fast._store.agreement import AGREE, unpinned
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.watches import EXEC
from pyraft_fast._store.words import Words

# A transaction with WATCH is logged as one EXEC command that holds its writes. The position of such
# a write is that of the EXEC, with the write's own number above these bits.
INSIDE_BITS: Final = 40

# A batch has few calls, since all of them run again if one item that they saw expires.
BATCH_CALLS_MAX: Final = 64

# The sum starts here, because a frame between nodes cannot tell a checksum of 0 from none.
CHECKSUM_START: Final = 1


NAMES_MAX: Final = 10_000  # spellings of commands that are remembered
_names: Final[dict[str, str]] = {}


def name_of(spelling: str) -> str:
    """A command's name in lower case, without a pinned version."""
    name = _names.get(spelling)
    if name is None:
        name = unpinned(spelling.lower())
        if len(_names) < NAMES_MAX:
            _names[spelling] = name
    return name


class BatchedCall:
    """A call that was found in a batch, with all that the leader looks up to run it."""

    name: str  # see `name_of`
    words: list[Any]  # its name as it was sent, and its arguments
    envelope: list[Any] | None  # the whole RAFT.ONCE command, if the call came inside one
    position: int  # among the commands of its batch

    def trace(self, traceparent: str | None) -> None:
        """Let the call run inside its caller's trace."""
        self.words = machine_call(self.words, BATCH, traceparent)


def _batched_call(words: list[Any], envelope: list[Any] | None, position: int) -> BatchedCall:
    call = BatchedCall.__new__(BatchedCall)
    call.name = name_of(words[0])
    call.words = words
    call.envelope = envelope
    call.position = position
    untrack(call)
    return call


class CallTally:
    """Sums up the calls in one batch. Its node and the leader share this code, so they agree."""

    def clear_tally(self) -> None:
        self.schema_checksum = CHECKSUM_START
        self.call_count = 0
        # A call is inside a transaction that is logged as one EXEC, as after WATCH. Only applying
        # it shows whether it counts, so no later call can be executed before that.
        self.has_watched_call = False
        # A command, such as a migration's step, may change what the calls behind it do.
        self.changes_meaning = False
        # The `traceparent` of each call that is part of a distributed trace, by position.
        self.traces: dict[int, str] | None = None

    def needs_leader(self) -> bool:
        """Whether the batch has to pass the pipeline for its own sake."""
        return self.call_count > 0 or self.changes_meaning

    def must_close(self) -> bool:
        """Whether further commands belong in another batch."""
        return self.call_count >= BATCH_CALLS_MAX or self.has_watched_call

    def tally(
        self,
        target: int,
        words: Any,
        checksums: dict[str, int],
        calls: list[BatchedCall] | None,
        position: int,
    ) -> None:
        """Count one command. If `calls` is given, add whatever the leader has to run to it.

        `checksums` has this program's writes by name. `target` is 0 for database 0, negative for
        another database, and positive for an extra worker or for SYSTEM_TARGET.
        """
        name = words[0]
        checksum = None if target else checksums.get(name)
        if checksum is not None:
            self._count(checksum, words, False, calls, position)
        elif target == SYSTEM_TARGET:
            self._tally_system_command(words, checksums, calls, position)
        elif target <= 0 and "." in name:
            # It may still be a call: inside RAFT.ONCE, in another database, or spelled unusually.
            has_envelope = is_wrapped(words)
            name = str(inner_name(words) if has_envelope else name)
            checksum = checksums.get(name)
            if checksum is None:
                checksum = checksums.get(name_of(name))
            if checksum is not None:
                self._count(checksum, words, has_envelope, calls, position)

    def _tally_system_command(
        self, words: Any, checksums: dict[str, int], calls: list[BatchedCall] | None, position: int
    ) -> None:
        name = words[0]
        if name == EXEC:
            count_before = self.call_count
            for number, write in enumerate(words[2], 1):
                target, write = (write[0], write[1:]) if isinstance(write[0], int) else (0, write)
                self.tally(target, write, checksums, calls, position | number << INSIDE_BITS)
            self.has_watched_call |= self.call_count > count_before
        elif name == AGREE or name.startswith(MIGRATE):
            self.changes_meaning = True
            # This step runs the program's `migrate`, so it needs a result as a call does.
            if calls is not None and name == COMPUTED_STEP:
                calls.append(_batched_call(words, None, position))

    def _count(
        self,
        checksum: int,
        words: list[Any],
        has_envelope: bool,
        calls: list[BatchedCall] | None,
        position: int,
    ) -> None:
        self.schema_checksum += checksum
        self.call_count += 1
        if calls is not None and has_envelope:
            calls.append(_batched_call(inner_command(words), words, position))
        elif calls is not None:
            calls.append(_batched_call(words, None, position))

    def add_trace(self, position: int, traceparent: str) -> None:
        """Let the leader run the call at `position` inside its caller's trace."""
        if self.traces is None:
            self.traces = {}
        self.traces[position] = traceparent


class BatchRouter:
    """Tells the proposer which way its batches take. The proposer reports each of them here.

    `checksums` is the executor's dict of schema checksums, which is empty without machines.
    """

    def __init__(self, checksums: dict[str, int]) -> None:
        self._checksums = checksums

        # While this is set, all batches go to the leader's pipeline.
        self.is_via_leader = False
        self._via_leader_until = 0  # the number of the newest batch that needs it

        # Each batch that the leader hands off pauses its pipeline. So while it does that with our
        # batches, we send one at a time, which makes them fewer and larger.
        self.sends_one_at_a_time = False
        self._handed_off_number = 0

    def may_be_call(self, words: Words) -> bool:
        """A quick test for any thread. Every call has a dot in its name, and so has RAFT.ONCE."""
        return len(self._checksums) > 0 and "." in words[0]

    def command_added(self, batch: CallTally, target: int, words: Words) -> str | None:
        """Count a command of the open batch. Returns its `traceparent`, if it is a traced call."""
        if not self._checksums or not ("." in words[0] or target == SYSTEM_TARGET):
            return None
        batch.tally(target, words, self._checksums, None, 0)
        return trace_of(words)

    def batch_numbered(self, number: int, batch: CallTally) -> None:
        """A batch is about to be sent for the first time."""
        if batch.needs_leader():
            self.is_via_leader = True
            self._via_leader_until = number

    def batch_handed_off(self, number: int) -> None:
        """The leader has left one of our pending batches to another node, or to this one."""
        self.sends_one_at_a_time = True
        self._handed_off_number = number

    def batch_retired(self, number: int) -> None:
        """A batch is no longer pending, because it was applied or a snapshot covers it."""
        if number == self._via_leader_until:
            self.is_via_leader = False

    def batch_applied(self, number: int) -> None:
        """Go back to normal once a later batch has got through without a handoff."""
        if number > self._handed_off_number:
            self.sends_one_at_a_time = False

    def session_ended(self) -> None:
        """All pending batches were dropped."""
        self.is_via_leader = False
        self.sends_one_at_a_time = False
