"""Checks the rules of `_raft.loans` at single steps, against every holder's own clock."""

from typing import TYPE_CHECKING

from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import RaftWork
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.checks import Checks


class Loans:
    """The loans of one simulation."""

    def __init__(self, checks: Checks) -> None:
        self.checks = checks
        self.lease_ends: dict[tuple[int, int, int], float] = {}  # world time, by loan
        self.lenders: dict[int, str] = {}  # by the holder's incarnation
        self.returned: set[int] = set()  # borrower ids

    def _world_time(self, raft: Raft, steady_ms: int) -> float:
        simulation = self.checks.simulation
        clock, now = simulation.machines[raft.nid].clock, simulation.world.now
        return now + (steady_ms / 1000 - clock.boottime(now)) / clock.rate

    def holders(self) -> list[Raft]:
        """The nodes whose loans are running."""
        simulation = self.checks.simulation
        cores = [machine.raft for machine in simulation.machines.values()]
        return [
            raft
            for raft in cores
            if raft is not None
            and raft.borrower.until_ms
            and self._world_time(raft, raft.borrower.until_ms) > simulation.world.now
        ]

    def took(self, raft: Raft, work: RaftWork) -> None:
        """Check a turn's output, and a holder's view of the commit index."""
        for message in work.send_now:
            if message.kind == MessageKind.LOAN:
                self.checks.simulation.count("loan")
                end = self._world_time(raft, raft.lease.until_ms(raft))
                self.lease_ends[message.log_term, message.commit, message.hint] = end
            elif message.kind == MessageKind.LOAN_RETURN:
                self.returned.add(message.log_term)
            elif message.kind == MessageKind.TIMEOUT_NOW:
                self.none_runs(raft, "a transfer waits for the loans")
            elif message.kind == MessageKind.READ_REPLY and message.flag:
                self._timing(raft, message.clock_ms)
        for state in work.reads if raft.is_leader else ():
            self._timing(raft, state.clock_ms)
        if raft.borrower.covers_commit(raft) and raft in self.holders():
            commit = self.checks.rules.commit
            require(
                raft.log.commit >= commit,
                "a holder reads the newest commit",
                raft.nid,
                raft.log.commit,
                commit,
            )

    def received(self, raft: Raft, loan: Message, before_ms: int) -> None:
        """Check a loan that has moved the holder's end from `before_ms`."""
        if raft.borrower.until_ms == before_ms:
            return
        self.lenders[raft.incarnation] = loan.sender
        require(loan.log_term not in self.returned, "a returned loan stays returned", raft.nid)
        end = self._world_time(raft, raft.borrower.until_ms)
        lease_end = self.lease_ends[loan.log_term, loan.commit, loan.hint]
        require(end <= lease_end, "a loan ends within the lease", raft.nid, end, lease_end)

    def committing(self, raft: Raft, index: int) -> None:
        """Check a leader's commit."""
        if raft.log.commit < raft.log.config_index <= index:
            self.none_runs(raft, "a membership change waits for the loans")
        for holder in self.holders():
            has_it = max(holder.log.last, holder.borrower._floor) >= index
            require(has_it, "a commit waits for the holders", raft.nid, index, holder.nid)

    def voting(self, raft: Raft) -> None:
        """Check a vote, which may be for the node itself."""
        lent = [one.nid for one in self.holders() if self.lenders[one.incarnation] == raft.nid]
        require(not lent, "a lender holds back its vote", raft.nid, lent)

    def none_runs(self, raft: Raft, rule: str) -> None:
        # A deposed leader that is cut off cannot know the loans of its successor.
        holders = [holder for holder in self.holders() if holder.term <= raft.term]
        require(not holders, rule, raft.nid, [holder.nid for holder in holders])

    def _timing(self, raft: Raft, clock_ms: int) -> None:
        rules = self.checks.rules
        for holder in self.holders():
            logged_ms = rules.committed[rules.commit].time_ms
            horizon_ms = holder.borrower.horizon_ms
            require(
                clock_ms <= max(horizon_ms, logged_ms),
                "no read is past a loan's horizon",
                raft.nid,
                clock_ms,
                holder.nid,
                horizon_ms,
            )
