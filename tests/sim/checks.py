"""The invariants that must hold at every step, and the hooks that check them from outside.

The rules are those of the core's own tests (`tests.unit.raft.invariants`). Here they are applied to
the whole product: the output of each driver turn, the messages on the wire, the contents of a
reopened log, and the entries that reach the state machine.
"""

import errno
import os
from bisect import bisect_right
from collections.abc import Callable, Sequence
from functools import wraps
from typing import TYPE_CHECKING, Any

from pyraft_fast._commands.envelope import ONCE, inner_command
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._native import _entry
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import RaftWork, Role
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.link.restarts import DEATHS_MAX
from pyraft_fast._store.agreement import AGREEMENT_ENTRIES, LEVEL_MIN
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.computed import COMPUTED
from pyraft_fast._store.watches import EXEC
from pyraft_fast.errors import InvariantError, StorageError
from tests.sim.disk import is_of_log
from tests.sim.lines import is_surprised
from tests.sim.loans import Loans
from tests.sim.results import StoredResults, check_verdict
from tests.sim.steps import LOG_KINDS, Steps
from tests.unit.raft.invariants import Broken, Invariants, require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

NOW: list[Checks] = []  # the checks of the running simulation
STEPPED = (
    MessageKind.HEARTBEAT, MessageKind.HEARTBEAT_REPLY, MessageKind.APPEND_REPLY, MessageKind.READ,
    MessageKind.VOTE,
)  # fmt: skip
VOTES = (MessageKind.VOTE, MessageKind.VOTE_REPLY)
READ_BYTES = 1 << 24
STOPPED = "a node stops only for a reason"
AGE_SLACK = 1.1  # a machine's clock may run this much slower than the world's


class Group(tuple[Any, ...]):
    """(kind, term, vote, first index, terms) of one write to the log."""

    __slots__ = ()


class Durable:
    """What one log must hold after any crash, and what else it may hold."""

    def __init__(self) -> None:
        self.first = 1
        self.terms: list[int] = []  # of entries `first`, `first + 1` ...
        self.vote: tuple[int, str] = (0, "")
        self.pending: list[Group] = []
        self.begun: Group | None = None

    def copy(self) -> Durable:
        other = Durable()
        other.first, other.terms, other.vote = self.first, list(self.terms), self.vote
        return other

    def apply(self, group: Group) -> None:
        kind, term, vote, first, terms = group
        self.vote = (term, vote)
        if kind == "reset":
            self.first, self.terms = first, []
        elif terms:
            del self.terms[max(first - self.first, 0) :]
            self.terms.extend(terms)

    def sync(self) -> None:
        for group in self.pending:
            self.apply(group)
        self.pending.clear()

    def term_at(self, index: int) -> int:
        """Return the term of the durable entry at `index`: 0 if in a snapshot, -1 if absent."""
        if index < self.first:
            return 0
        place = index - self.first
        return self.terms[place] if place < len(self.terms) else -1

    def explains(self, first: int, terms: list[int], vote: tuple[int, str]) -> bool:
        """Return whether this is the durable state plus a prefix of the pending writes, if any."""
        state = self.copy()
        groups = [*self.pending, *([self.begun] if self.begun else [])]
        for group in [None, *groups]:
            if group is not None:
                state.apply(group)
            begin = max(first, state.first)
            mine = state.terms[begin - state.first :]
            theirs = terms[begin - first :]
            if mine == theirs and state.vote == vote and first <= begin:
                return True
        return False


def _kept(value: Any) -> tuple[int, Any]:
    """Copy a value, because later commands change it in place."""
    code, plain = freeze(value)
    return code, dict(plain) if isinstance(plain, dict) else plain


def loud(check: Callable[..., None]) -> Callable[..., None]:
    """Make a failed check end the simulation, even if the code under test catches the error."""

    @wraps(check)
    def checked(self: Checks, *details: Any) -> None:
        try:
            check(self, *details)
        except (Broken, InvariantError) as error:
            self.simulation.world.broken(error)
            raise

    return checked


class Checks:
    """The invariants of one simulation."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.rules = Invariants()
        self.steps = Steps(self)
        self.loans = Loans(self)
        self.results = StoredResults()
        self.durable: dict[int, Durable] = {}
        # Logs as they were before a rollback. A frozen leader may read their acknowledgements late.
        self.rolled_back: dict[int, Durable] = {}
        self.states: dict[int, list[tuple[str, Any]]] = {}  # index -> its keys' new values
        self.effects: list[list[Any]] = []  # commands that took effect, in order
        self.versions: dict[str, list[tuple[int, Any]]] = {}  # key -> its values by index
        self.commit_times: list[tuple[float, int]] = [(0.0, 0)]
        self.renewed_ms: dict[str, int] = {}  # the time of each `ledger.renew`, by its name
        self.doomed: set[str] = set()  # bookings in entries where a machine's write had to fail
        self.elections = 0
        self.reads = 0

    # The core, once per turn

    @loud
    def took(self, raft: CheckedRaft, work: RaftWork) -> None:
        rules = self.rules
        self.steps.took(raft)
        if raft.role is Role.LEADER:
            if raft.led_term != raft.term and raft.is_term_durable:
                raft.led_term = raft.term
                self.elections += 1
                self.simulation.log_event(raft.nid, "leads term %d", raft.term)
                rules.election_safety(raft)
                self.steps.elected(raft)
                self.loans.none_runs(raft, "no leader is elected during a loan")
            if work.entries:
                self._leader_appends(raft, work)
        if work.entries and (raft.role is not Role.LEADER or raft.is_term_durable):
            # A sole voter is silent until its term is durable, so its entries may yet vanish.
            rules.log_matching(work.entries, raft.log.term(work.entries[0].index - 1))
        self.publishing(raft, work.commit)
        self.loans.took(raft, work)
        for message in work.send_now:
            if message.kind == MessageKind.READ_REPLY and message.flag:
                self.steps.answered(raft, message.to, message.context)
        for state in work.reads:
            self.steps.answered(raft, "", state.context)
            self.reads += 1
            floor = raft.floors.pop(state.context, 0)
            require(state.index >= floor, "linearizable reads", raft.nid, state, floor)

    def _leader_appends(self, raft: CheckedRaft, work: RaftWork) -> None:
        """Check that a leader never overwrites its own log."""
        first = work.entries[0].index
        term, last = raft.lead
        require(term != raft.term or first == last + 1, "leader append-only", raft.nid, last, first)
        raft.lead = (raft.term, work.entries[-1].index)
        configs = raft.log.configs
        open_ones = [index for index, _ in configs if index > raft.log.commit]
        require(len(open_ones) <= 1, "one membership change at a time", raft.nid, open_ones)
        if open_ones and len(configs) > 1:
            configs[-1][1].check_follows(configs[-2][1])  # their majorities must overlap
            if open_ones[0] >= first:  # members may fall silent after the decision
                self.steps.left(raft, configs[-2][1], configs[-1][1])

    @loud
    def publishing(self, raft: CheckedRaft, commit: int) -> None:
        """Record the committed entries before the serving process can get them."""
        if commit > raft.seen_commit:
            disk = self.simulation.machines[raft.nid].disk
            failures, disk.failures = disk.failures, {}  # they are meant for the product's reads
            self._committed(raft, commit)
            disk.failures = failures

    def _committed(self, raft: CheckedRaft, commit: int) -> None:
        log, rules = raft.log, self.rules
        begin = max(raft.seen_commit + 1, log.first)
        while begin <= commit:
            entries = log.read(begin, commit + 1, READ_BYTES)
            require(entries, "a committed entry can be read", raft.nid, begin, commit)
            for entry in entries:
                rules.state_machine_safety(raft, entry)
            begin = entries[-1].index + 1
        raft.seen_commit = commit
        if commit > self.commit_times[-1][1]:
            self.commit_times.append((self.simulation.world.now, commit))

    def _on_majority(self, raft: CheckedRaft, index: int, term: int, members: Membership) -> None:
        """Check that a node commits only what a majority of the voters has on disk."""
        voters = members.voters
        holders = []
        for member in voters:
            logs = self.durable.get(member.incarnation), self.rolled_back.get(member.incarnation)
            if any(log is not None and log.term_at(index) in (0, term) for log in logs):
                holders.append(member.nid)
        require(
            2 * len(holders) > len(voters),
            "committed means on the disks of a majority",
            raft.nid,
            index,
            term,
            holders,
            [member.nid for member in voters],
        )

    @loud
    def sending(self, raft: CheckedRaft, message: Message) -> None:
        """Check that an outgoing vote is on disk, and is the node's only vote in its term."""
        if message.kind == MessageKind.VOTE_REPLY and not message.flag:
            return
        self.rules.votes_are_kept(raft.incarnation, message)
        if message.kind == MessageKind.VOTE:
            self.steps.asking(message)
        candidate = message.sender if message.kind == MessageKind.VOTE else message.to
        durable = self.durable[raft.incarnation].vote
        require(
            durable[0] > message.term or durable == (message.term, candidate),
            "a vote is on disk before it is given",
            raft.nid,
            message,
            durable,
        )

    @loud
    def telling_time(self, raft: CheckedRaft, message: Message) -> None:
        """Called when a leader answers another node's read."""
        self.steps.telling_time(raft, message.clock_ms)

    @loud
    def began(self, raft: CheckedRaft) -> None:
        """Called when a node starts."""
        self.steps.began(raft)

    @loud
    def ticked(self, raft: CheckedRaft, role: Role, leader: str) -> None:
        """Called after each tick."""
        self.steps.ticked(raft, role, leader)

    @loud
    def promising(self, raft: CheckedRaft, vote: str) -> None:
        """Called when a node casts its vote."""
        self.steps.promising(raft, vote, raft.taking)
        self.loans.voting(raft)

    @loud
    def borrowed(self, raft: CheckedRaft, loan: Message, before_ms: int) -> None:
        """Called when a node has processed a loan."""
        self.loans.received(raft, loan, before_ms)

    @loud
    def counting(self, raft: CheckedRaft, index: int) -> None:
        """Called when a node marks entries as committed.

        The check cannot wait for the end of the turn, when a newer membership may be in force.
        """
        self.steps.counting(raft, index)
        if raft.role is Role.LEADER and index >= raft.log.first:
            self._on_majority(raft, index, raft.log.term(index), raft.membership)
            self.loans.committing(raft, index)
        elif index > self.rules.commit:
            self.simulation.count("commit by a follower")
            self._on_majority(raft, index, raft.log.term(index), raft.log.membership_at(index))
            self.loans.committing(raft, index)

    @loud
    def voting(self, raft: CheckedRaft, term: int, candidate: str) -> None:
        """Called when a node decides on a vote."""
        if candidate not in ("", raft.nid):
            self.steps.voting(raft, term, candidate)

    @loud
    def acknowledging(self, raft: CheckedRaft, message: Message) -> None:
        """Check that acknowledged entries are on disk, along with the acknowledgement's term."""
        durable = self.durable[raft.incarnation]
        term = durable.vote[0]
        require(
            term > message.term or (term == message.term and durable.term_at(message.index) >= 0),
            "acknowledged entries and terms are on disk",
            raft.nid,
            message,
            durable.vote,
        )

    # The log on disk

    @loud
    def opened(self, wal: Wal, recovered: Any) -> None:
        """Check that a newly opened log has everything that was ever synced."""
        incarnation = recovered.identity.incarnation
        state = recovered.state
        entries = wal.read(wal.first, wal.last + 1, READ_BYTES) if wal.last >= wal.first else []
        terms = [entry.term for entry in entries]
        known = self.durable.get(incarnation)
        vote = (state.term, state.vote)
        if known is not None:
            require(
                known.explains(wal.first, terms, vote),
                "nothing synced is lost over a crash",
                recovered.identity.nid,
                (wal.first, terms, vote),
                (known.first, known.terms, known.vote),
                known.pending,
                known.begun,
            )
        durable = self.durable[incarnation] = Durable()
        durable.first, durable.terms, durable.vote = wal.first, terms, vote
        self.simulation.incarnations[incarnation] = recovered.identity.nid

    def put_back(self, incarnation: int) -> None:
        """Record that the operator replaced a node's files with older ones."""
        self.rolled_back[incarnation] = self.durable.pop(incarnation)

    # The state machine

    @loud
    def applying(self, applier: Any, record: Any) -> None:
        """Check that a state machine receives only committed entries, in order."""
        head = _entry.header(record)
        if head.kind in LOG_KINDS:
            known = self.rules.committed.get(head.index)
            require(
                known is not None and known.record == bytes(record),
                "applied entries are the committed ones",
                applier._host.nid,
                head,
            )

    @loud
    def applied(self, applier: Any, record: Any, took_effect: bool) -> None:
        """Check that an entry has the same effect on every state machine."""
        head = _entry.header(record)
        self.steps.applied(applier._host.nid, head)
        if self.simulation.shape.features:
            self.simulation.archive.applied(applier)
        if head.kind != _entry.KIND_COMMANDS or not head.count:
            return
        databases = applier._host.store.databases
        keys: dict[Any, None] = {}  # paired with their database's offset, unless that is 0
        logged = _entry.decode_record(record)
        self.results.applied(applier, head.index, logged[0][1])
        commands = [one for one in logged if one[1][0] != COMPUTED]
        for offset, words in commands:
            words = inner_command(words) if words[0] == ONCE else words
            writes = words[2] if words[0] == EXEC else [words]
            names = [one for write in writes for one in write[1:2] if isinstance(one, str | int)]
            keys.update(((offset, name) if offset < 0 else name, None) for name in names)
        state = []
        for key in keys:
            offset, name = key if type(key) is tuple else (0, key)
            value = databases.at(offset).data.get(name)
            if value is not None:
                state.append((key, value if isinstance(value, str) else _kept(value)))
        known = self.states.get(head.index)
        if known is None:
            self.states[head.index] = state
            self.effects += [words for _, words in commands if took_effect]
            if took_effect:
                self._note_ledger(record, commands)
            is_old = applier._host.store.level < LEVEL_MIN
            writes = [words for _, words in commands if words[0] not in AGREEMENT_ENTRIES]
            require(not (is_old and writes), "an old level takes no writes", head.index, writes)
            values = dict(state)
            for key in keys:
                self.versions.setdefault(key, []).append((head.index, values.get(key)))
        else:
            require(
                known == state,
                "the same state on every node",
                applier._host.nid,
                head.index,
                known,
                state,
            )

    @loud
    def stepped_serving(self, replica: Any) -> None:
        """Called after each callback of a serving process."""
        check_verdict(replica)

    def _note_ledger(self, record: Any, commands: list[Any]) -> None:
        """Keep what `ledgers` must know of an entry, even if no client got its answers."""
        is_doomed = is_surprised(bytes(record))
        is_doomed |= b"ledger is new, and waits" in bytes(record)
        for _, words in commands:
            if words[0] == "ledger.renew":
                self.renewed_ms[words[2]] = _entry.header(record).time_ms
            writes = words[2] if words[0] == EXEC else [words]
            self.doomed.update(one[1] for one in writes if is_doomed and one[0] == "ledger.book")

    @loud
    def read(self, pending: Any, value: Any) -> None:
        """Check that a read sees a state that existed, and is as fresh as its level requires."""
        index = pending.index
        versions = self.versions.get(pending.key, [])
        place = bisect_right(versions, index, key=lambda version: version[0])
        expected = versions[place - 1][1] if place else None
        shown = expected if expected is None else str(expected)
        require(
            value == shown, "a read of the node's own state", str(pending.key), index, value, shown
        )
        if pending.level.startswith("max-age:"):
            age = int(pending.level.split(":")[1]) / 1000 * AGE_SLACK
            place = bisect_right(self.commit_times, (pending.invoked - age, 1 << 62))
            floor = self.commit_times[max(place - 1, 0)][1]
            require(
                index >= floor, "a bounded age", pending.machine.nid, index, floor, pending.level
            )

    # Nodes

    @loud
    def node_failed(self, machine: Machine, text: str) -> None:
        """Check that a node stops itself only because of an injected fault, and names that
        fault."""
        if machine.wants_out and text.startswith("the cluster refuses this node"):
            return  # it was removed before it learned that it had joined
        if "was removed from the cluster" in text and self.simulation.replace_after_seconds:
            machine.wants_out = True  # it was silent for too long while it looked for the cluster
            return
        if text == "the node was stopped while it started" and machine.is_told_to_stop:
            return
        if text.startswith("the consensus process ended") and machine.child_kills >= DEATHS_MAX:
            return
        if len(self.simulation.diverging.members) == 1 and "has another outcome" in text:
            return  # a cluster repairs that
        if machine.is_of_the_past and " older than " in text:
            return
        if machine.was_surprised and (is_surprised(text) or "ZooKeeper port" in text):
            return
        if machine.has_failing_calls and any(error in text for _, error in machine.disk.faults):
            return
        disk = machine.disk
        if disk.was_short and os.strerror(errno.ENOSPC) in text:
            return
        faults = [f" {path}: {error}" for path, error in disk.faults if is_of_log(path)]
        if machine.is_rotten:
            faults += [
                f"{path} is damaged at " if is_of_log(path) else " newest valid snapshot ends at "
                for path in disk.rotten
            ]
        # A failure to write a snapshot must not stop a node.
        require(any(fault in text for fault in faults), STOPPED, machine.nid, text)


class CheckedRaft(Raft):
    """The core, checked whenever its effects are taken."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self.led_term = 0
        self.seen_commit = self.log.first - 1
        self.lead = (0, 0)  # (term, last entry) it wrote as a leader
        self.floors: dict[int, int] = {}
        self.taking: Message | None = None  # the message being processed
        NOW[-1].began(self)

    def tick(self, now_ms: int) -> None:
        role, leader = self.role, self.leader
        super().tick(now_ms)
        NOW[-1].ticked(self, role, leader)

    def step(self, message: Message) -> None:
        self.taking, before_ms = message, self.borrower.until_ms
        super().step(message)
        self.taking = None
        if message.kind == MessageKind.LOAN:
            NOW[-1].borrowed(self, message, before_ms)
        if message.kind in STEPPED:
            NOW[-1].steps.stepped(self, message)

    def take(self) -> RaftWork:
        work = super().take()
        NOW[-1].took(self, work)
        return work

    def commit_to(self, index: int) -> None:
        NOW[-1].counting(self, index)
        super().commit_to(index)

    def set_vote(self, term: int, vote: str) -> None:
        if vote != self.vote or term != self.term:
            NOW[-1].voting(self, term, vote)
            if vote:
                NOW[-1].promising(self, vote)
        super().set_vote(term, vote)

    def read(self, context: int, *more: Any) -> None:
        self.floors[context] = NOW[-1].rules.commit
        NOW[-1].steps.reading(self, "", context, bool(more and more[0]))
        super().read(context, *more)


class CheckedDriver(Driver):
    """The driver, checked as it sends votes and acknowledgements."""

    def _send(self, outgoing: Sequence[Message]) -> None:
        for message in outgoing:
            if message.kind in VOTES:
                NOW[-1].sending(self.raft, message)  # type: ignore[arg-type]
            elif message.kind == MessageKind.APPEND_REPLY and message.flag:
                NOW[-1].acknowledging(self.raft, message)  # type: ignore[arg-type]
            elif message.kind == MessageKind.READ_REPLY and message.flag:
                NOW[-1].telling_time(self.raft, message)  # type: ignore[arg-type]
        super()._send(outgoing)

    def pump(self) -> None:
        # A finished write publishes at once, and the process may die before its next turn.
        NOW[-1].publishing(self.raft, self.raft.log.commit)  # type: ignore[arg-type]
        super().pump()


def appended(state: Any, records: Sequence[bytes]) -> Group:
    """Describe the change that appending a group makes to the log."""
    heads = [_entry.header(record) for record in records]
    first = heads[0].index if heads else 0
    return Group(("append", state.term, state.vote, first, [head.term for head in heads]))


class CheckedWal(Wal):
    """The log, with a record of what was synced that survives any crash."""

    is_open = False  # while opening, the log rewrites what it found

    def _memory(self) -> Durable | None:
        return NOW[-1].durable[self._identity.incarnation] if self.is_open else None

    def append(self, state: Any, records: Sequence[bytes]) -> None:
        mine = self._memory()
        if mine is None:
            super().append(state, records)
            return
        mine.begun = appended(state, records)
        try:
            super().append(state, records)
        except StorageError:  # only this promises that the log is unchanged
            mine.begun = None
            raise
        mine.pending.append(mine.begun)
        mine.begun = None

    def stage(self, state: Any, records: Sequence[bytes], synced: bool) -> Any:
        piece = super().stage(state, records, synced)
        mine = self._memory()
        if piece is not None and mine is not None:
            mine.begun = appended(state, records)
        return piece

    def mark_written(self, synced: bool) -> None:
        super().mark_written(synced)
        mine = self._memory()
        if mine is not None:
            assert mine.begun is not None
            mine.pending.append(mine.begun)
            mine.begun = None
            if synced:
                mine.sync()

    def reset(self, index: int, term: int, state: Any) -> None:
        mine = self._memory()
        if mine is None:
            super().reset(index, term, state)
            return
        mine.begun = Group(("reset", state.term, state.vote, index + 1, []))
        super().reset(index, term, state)
        mine.sync()
        mine.apply(mine.begun)
        mine.begun = None

    def sync(self) -> None:
        super().sync()
        mine = self._memory()
        if mine is not None:
            mine.sync()


def open_checked_wal(*arguments: Any, **named: Any) -> tuple[Wal, Any]:
    """Open a node's log, compare it with what was synced, and begin to record its writes."""
    wal, recovered = open_wal(*arguments, **named)
    NOW[-1].opened(wal, recovered)
    wal.is_open = True  # type: ignore[attr-defined]
    return wal, recovered


class CheckedApplier(Applier):
    """The applier, checked at every record."""

    def record(self, record: Any) -> None:
        NOW[-1].applying(self, record)
        before, executed = self.index, self.commands_total
        super().record(record)
        if self.index != before:
            NOW[-1].applied(self, record, self.commands_total != executed)
