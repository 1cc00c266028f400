"""The operator, who empties folders, changes the membership and knows when the cluster is healthy.

A voter may lose its promises (through an emptied folder or a flipped bit) only while a majority
still remembers theirs. No protocol survives more than that.
"""

from typing import TYPE_CHECKING, Any

from pyraft_fast._raft.work import Role
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._storage import names, snapshot
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.future import Future
from tests.sim.disk import is_of_log
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

UNNOTICED_SECONDS = 0.2  # until the nodes have compared their digests
CHANGE_SECONDS = 5.0  # a requested change happens within this time or not at all


class Operator:
    """Tracks which node lost its state, which are leaving, and what has yet to recover."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.shrinks: list[float] = []  # when each request to drop a voter expires
        self.forgetful: Machine | None = None  # the node that has lost its promises

    def machines(self) -> list[Machine]:
        """Return the machines that were not removed for good."""
        return [m for m in self.simulation.machines.values() if not m.is_gone]

    def is_member(self, machine: Machine) -> bool:
        """Return whether the machine is in the leader's committed membership."""
        leader = self.simulation.leader()
        return leader is not None and bool(leader.raft.committed_membership.get(machine.nid))

    def may_forget(self, machine: Machine) -> bool:
        """Return whether a majority would still remember everything if this machine forgot."""
        leader = self.simulation.leader()
        if leader is None or leader.raft is None or self.forgetful not in (None, machine):
            return False
        raft = leader.raft
        if raft.log.config_index > raft.log.commit or raft.log.commit < raft.term_start:
            return False
        member = raft.membership.get(machine.nid)
        if member is None or machine is leader:
            return False
        return not member.is_voter or self._voters_left() >= 3

    def _voters_left(self) -> int:
        """Return a lower bound on the number of voters once all requested changes have happened."""
        leader = self.simulation.leader()
        if leader is None:
            return 0
        self.shrinks = [time for time in self.shrinks if time > self.simulation.world.now]
        outs = sum(machine.wants_out for machine in self.machines())
        return len(leader.raft.membership.voters) - len(self.shrinks) - outs

    def may_shrink(self) -> bool:
        """Return whether the voters that remember would still be a majority with one voter
        fewer."""
        if self.forgetful is not None and self._voters_left() < 4:
            return False
        self.shrinks.append(self.simulation.world.now + CHANGE_SECONDS)
        return True

    def is_remembered(self, machine: Machine) -> bool:
        """Return whether the others would detect a rollback of this node's files to `past`.

        All others must have seen it start since then, and nothing that it acknowledged may be
        uncommitted. Otherwise its forgotten votes and entries could count, and no node could tell.
        """
        raft, leader = machine.raft, self.simulation.leader()
        if raft is None or leader is None or not any(map(is_of_log, machine.past)):
            return False
        if raft.log.stable > leader.raft.log.commit:
            return False  # its acknowledgement may be about to reach the leader
        others = [other for other in self.machines() if other is not machine]
        if any(one.disk.traps or one.disk.failures or one.is_told_to_stop for one in others):
            return False  # it will forget what it has seen
        return all(self._has_seen(other, machine) for other in others)

    def _has_seen(self, other: Machine, machine: Machine) -> bool:
        """Return whether `other` has accepted a link from the current process of `machine`."""
        if other.raft is None or machine.raft is None:
            return False
        seen = other.child.main._node._driver.rollback_detector._seen.get(machine.raft.incarnation)
        return seen is not None and seen.start == machine.child.main._node.start_info.start

    def put_back(self, machine: Machine, incarnation: int) -> None:
        """Roll a node's files back to before its last start, and start it."""
        machine.log_event("its files are put back from an older copy")
        self.forgetful = machine
        machine.is_rotten = machine.is_of_the_past = True
        machine.disk.put_back(machine.past)
        self.simulation.checks.put_back(incarnation)
        machine.start()

    def empty(self, machine: Machine) -> None:
        """Empty a node's folder and restart it, half the time without `-e`, like a first node."""
        machine.log_event("its folder is emptied")
        self.forgetful = machine
        machine.is_rotten = machine.is_of_the_past = False
        machine.overwrites = True
        machine.disk.wipe()
        machine.ensemble = self.listing(machine)
        machine.has_lost_list = bool(machine.ensemble) and machine.starts % 2 == 1
        if machine.has_lost_list:
            self.simulation.count("emptied without a list")
            machine.ensemble = []
        machine.start()

    def give_list(self, machine: Machine) -> None:
        """Restart a node with `-e`, because no member has reached it."""
        if machine.is_up and not machine.ensemble:
            machine.log_event("is told where the cluster is")
            machine.kill()
            machine.ensemble = self.listing(machine)
            machine.start()

    def listing(self, machine: Machine) -> list[tuple[str, str]]:
        """The other nodes, as `-e` names them."""
        return [(m.nid, m.addr) for m in self.machines() if m is not machine]

    def settle_members(self) -> None:
        """Work out which nodes have recovered, and which have left."""
        leader = self.simulation.leader()
        if leader is None or leader.raft.log.commit < leader.raft.term_start:
            return
        self._start_over()
        membership = leader.raft.committed_membership
        machine = self.forgetful
        if machine is not None and machine.raft is not None and not machine.is_rotten:
            member = membership.get(machine.nid)
            if machine.is_gone or (
                member is not None
                and member.incarnation == machine.raft.incarnation
                and member.role != "learner"
            ):
                self.forgetful = None
        elif machine is not None and machine.is_of_the_past:
            if machine.raft and machine.raft.incarnation not in self.simulation.checks.rolled_back:
                machine.is_rotten = machine.is_of_the_past = False  # the copy had no usable log
                return
            seen_by = [other.nid for other in self.machines() if self._has_seen(other, machine)]
            require(not seen_by, "a rolled-back node is refused", machine.nid, seen_by)
        elif (
            machine is not None
            and machine.raft is not None
            and machine.service.replica.role.serving
        ):
            machine.is_rotten = False  # the flipped bit did not matter
        for machine in self.machines():
            if machine.wants_out and membership.get(machine.nid) is None:
                machine.log_event("is out")
                machine.is_gone = True
                if machine is self.forgetful:
                    self.forgetful = None
                if machine.is_up:
                    machine.kill()
                self._tell_seekers()

    def _start_over(self) -> None:
        """Restart on an empty disk any node that has learned it was removed for its silence."""
        for machine in self.machines():
            raft = machine.raft
            if machine.wants_out or raft is None:
                continue
            is_told = raft.role is Role.REMOVED or "empty its folder" in machine.log[-200:]
            if self.simulation.replace_after_seconds and is_told:
                machine.log = ""
                machine.log_event("was removed for its silence, and starts over")
                machine.kill()
                machine.is_rotten = machine.is_of_the_past = False
                machine.disk.wipe()
                machine.ensemble = self.listing(machine)
                machine.start()

    def _tell_seekers(self) -> None:
        """Restart nodes that list only removed nodes, because they could never find the cluster."""
        gone = {m.nid for m in self.simulation.machines.values() if m.is_gone}
        for machine in self.machines():
            listed = {nid for nid, _ in machine.ensemble}
            if machine.is_up and machine.raft is None and listed and listed <= gone:
                machine.log_event("is told where the cluster is")
                machine.kill()
                machine.ensemble = self.listing(machine)
                machine.start()

    def ask(self, machine: Machine, name: str, *fields: Any) -> None:
        """Send an operator's request to one node."""
        assert machine.serving is not None
        machine.log_event("is asked: %s %s", name, fields)
        future = Future((name, *fields))
        future.add_done_callback(lambda done: machine.log_event("answers %s: %r", name, done.value))
        machine.serving.soon(
            machine.service.replica.link.ask, future, ConsensusRequest(name, fields)
        )

    def has_upgraded(self) -> bool:
        members = self.simulation.members()
        if any(".log" in path for one in members for path in one.disk.files):
            return False
        return bool(members) and all(one.host.store.level == LEVEL for one in members)

    def check_way_back(self) -> None:
        """Check that the previous release could restore the snapshots from before the rise."""
        for machine in self.simulation.members():
            path = names.joined(machine.folder, names.before_level_name(machine.nid, LEVEL))
            if path in machine.disk.files:  # a node may have lost its disk, or joined later
                level = snapshot.read_meta(path, machine.disk).level
                require(level < LEVEL, "a snapshot for the way back has the old level", path)

    def is_settled(self) -> bool:
        """Return whether every node that should be in the cluster is serving."""
        self.settle_members()
        return not self.why()

    def why(self) -> str:
        """Return why the cluster is not settled, or "" if it is."""
        leader = self.simulation.leader()
        if leader is None:
            return "nobody leads"
        raft, struck = leader.raft, self.simulation.diverging.struck
        if struck is not None and self.simulation.world.now < struck + UNNOTICED_SECONDS:
            return "a node has got another result, which nobody may know yet"
        if raft.log.commit < raft.term_start or raft.log.config_index > raft.log.commit:
            return f"leader {leader.nid} has not committed its term or membership"
        for machine in self.machines():
            member = raft.membership.get(machine.nid)
            if machine.raft is None:
                return f"node {machine.nid} has no core ({machine.fatal or 'up'})"
            if member is None or member.incarnation != machine.raft.incarnation:
                return f"node {machine.nid} is no member"
            if member.addr != machine.addr:
                return f"the cluster does not know that node {machine.nid} has moved"
            if member.role == "learner":
                return f"node {machine.nid} is still a learner"
            if (
                machine.service.replica.agreement.stall
                or machine.service.replica.agreement.versions.chooser.foreign
            ):
                return f"node {machine.nid} needs data of others"
            if machine.is_hung or machine.service.replica.checks.monitor.is_undecided:
                return f"node {machine.nid} hangs, or holds its clients"
            if machine.service.replica.checks.monitor.comparer.differing():
                return f"node {machine.nid} knows of a difference, so a repair is to come"
            if machine.service.replica.state.is_stopping:
                return f"node {machine.nid} is about to stop"
            if not machine.service.replica.role.serving:
                return f"node {machine.nid} does not serve ({machine.service.replica.role})"
        return ""
