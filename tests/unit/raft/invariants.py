"""The invariants of the Raft thesis (figure 3.2), under their names there, and a few more."""

from collections.abc import Sequence

from pyraft_fast._native._entry import KIND_CONFIG
from pyraft_fast._native._wire import Entry
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.reads import PublishedLease
from pyraft_fast._raft.work import ReadState, Role


class Broken(AssertionError):
    """An invariant does not hold."""


def require(condition: object, rule: str, *details: object) -> None:
    if not condition:
        raise Broken(f"{rule}: {details!r}")


class Invariants:
    """Remembers what the whole cluster has done, which no single node knows."""

    def __init__(self) -> None:
        self.leaders: dict[int, tuple[str, int]] = {}
        self.seen_terms: set[int] = set()
        self.votes: dict[tuple[int, int], str] = {}
        self.places: dict[tuple[int, int], tuple[bytes, int]] = {}
        self.committed: dict[int, Entry] = {}
        self.commit_terms: dict[int, int] = {}
        self.first = 1
        self.commit = 0
        self.reads: dict[tuple[int, int], int] = {}

    def begin_after(self, index: int) -> None:
        """The cluster is founded on a snapshot with this index."""
        self.first, self.commit = index + 1, index

    def election_safety(self, raft: Raft) -> None:
        """Each term has at most one leader, which is a voter and has every committed entry."""
        if raft.role is not Role.LEADER or not raft.is_term_durable:
            return  # a sole voter stays silent until its own vote is on disk
        who = (raft.nid, raft.incarnation)
        if self.leaders.setdefault(raft.term, who) == who:
            if raft.term not in self.seen_terms:
                self.seen_terms.add(raft.term)
                old = raft.committed_membership.get(raft.nid)
                is_voter = raft.is_voter or (old is not None and old.is_voter)
                require(is_voter, "a new leader is a voter", who)
                self.leader_completeness(raft)
            return
        require(False, "election safety", raft.term, self.leaders[raft.term], who)

    def leader_completeness(self, raft: Raft) -> None:
        """A leader has every entry that was committed in earlier terms."""
        for index in range(max(raft.log.first, self.first), self.commit + 1):
            if self.commit_terms[index] < raft.term:
                have = raft.log.term(index)
                require(
                    have == self.committed[index].term,
                    "leader completeness",
                    (raft.nid, raft.term, index, have, self.committed[index]),
                )

    def log_matching(self, entries: Sequence[Entry], before: int) -> None:
        """Entries with the same index and term are equal, and follow the same entry.

        This is checked for everything on any disk or wire. `before` is the term of the entry that
        precedes `entries`.
        """
        for entry in entries:
            if before < 0:  # a log that starts after a snapshot may not know that term
                before = entry.term
                continue
            found = self.places.setdefault((entry.index, entry.term), (entry.record, before))
            require(found == (entry.record, before), "log matching", entry, before)
            before = entry.term

    def state_machine_safety(self, raft: Raft, entry: Entry) -> None:
        """No two nodes apply different entries at the same index."""
        known = self.committed.setdefault(entry.index, entry)
        require(known.record == entry.record, "state machine safety", raft.nid, known, entry)
        self.commit_terms.setdefault(entry.index, raft.term)
        if entry.index > self.commit:
            self._config_safety(entry)
            require(entry.index == self.commit + 1, "commits have no gap", raft.nid, entry)
            if entry.index > self.first:
                older = self.committed[entry.index - 1].time_ms
                require(entry.time_ms >= older, "cluster time never falls", raft.nid, entry)
            self.commit = entry.index

    def _config_safety(self, entry: Entry) -> None:
        """Consecutive committed memberships differ by at most one voter."""
        if entry.kind != KIND_CONFIG:
            return
        new = Membership.decode(entry.payload)
        for index in reversed(range(self.first, entry.index)):
            if self.committed[index].kind == KIND_CONFIG:
                new.check_follows(Membership.decode(self.committed[index].payload))
                return

    def votes_are_kept(self, incarnation: int, message: Message) -> None:
        """A node that has sent a vote or a vote request never votes for another in that term."""
        if message.kind == MessageKind.VOTE:
            candidate = message.sender
        elif message.kind == MessageKind.VOTE_REPLY and message.flag:
            candidate = message.to
        else:
            return
        key = (incarnation, message.term)
        known = self.votes.setdefault(key, candidate)
        require(known == candidate, "one vote in a term", message, known)

    def read_asked(self, incarnation: int, context: int) -> None:
        """Record the start of a read, which must see everything committed so far."""
        self.reads[incarnation, context] = self.commit

    def read_answered(self, raft: Raft, state: ReadState) -> None:
        """A read sees everything that any node had committed before the read began."""
        floor = self.reads.pop((raft.incarnation, state.context))
        require(state.index >= floor, "linearizable reads", raft.nid, state, floor)
        if state.index in self.committed:
            time_ms = self.committed[state.index].time_ms
            require(state.clock_ms >= time_ms, "a read's clock", raft.nid, state, time_ms)

    def shown_lease(self, nid: str, shown: PublishedLease, steady_ms: int) -> None:
        """While a published lease lasts, it covers everything that is committed.

        That of a sole voter does so for ever.
        """
        is_over = steady_ms >= shown.until_ms and not shown.is_sole
        require(is_over or shown.commit >= self.commit, "a lease that shows", nid, shown, steady_ms)

    def read_failed(self, incarnation: int, context: int) -> None:
        """Forget a read that was returned without an answer."""
        del self.reads[incarnation, context]
