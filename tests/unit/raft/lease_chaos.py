"""Chaos aimed at leases: two nodes think they lead, and the old one is read from at every step.

python -m tests.unit.raft.lease_chaos --seeds 1000 --first 1     run many
python -m tests.unit.raft.lease_chaos --first 81723              replay one

Each round leads a healthy cluster into one of the known traps for leases, with random timing and
details. The other nodes campaign as early as their promises allow, and write as soon as they lead.
"""

import sys

from pyraft_fast._raft.work import Role
from pyraft_fast.errors import TryAgain
from tests.unit.raft.chaos import Chaos, main
from tests.unit.raft.cluster import Cluster, Faults, Node

ACTS_MAX = 30  # per tick


class LeaseChaos(Chaos):
    """One run."""

    ROUNDS = 10

    def __init__(self, seed: int, rounds: int = ROUNDS) -> None:
        super().__init__(seed, rounds)
        voters = self.rng.choice([2, 3, 3, 3, 4, 5])
        self.cluster = Cluster(voters, self.rng.choice([0, 0, 1]), seed, Faults(drift=0.2))
        self.cluster.on_step = self._on_step
        self._acts_at = self._acts = 0

    def run(self) -> Cluster:
        """One trap after the other, each from a healthy cluster."""
        for _ in range(self.rounds):
            leader = self.cluster.wait_for_leader()
            if self.rng.random() < 0.5:
                self._borrow()
            self.cluster.run(self.rng.randint(10, 20))
            if leader.raft.role is Role.LEADER and self.cluster.leader() is leader:
                self._trap(leader)
            self._mend()
        self.heal()
        return self.cluster

    def _borrow(self) -> None:
        """Have some followers ask for loans."""
        for node in self.cluster.up():
            if self.rng.random() < 0.7:
                node.read(by_lease=True)
                node.turn()

    def _trap(self, leader: Node) -> None:
        others = [node for node in self.cluster.nodes.values() if node is not leader]
        self.rng.shuffle(others)
        trap = self.rng.choice([self._lonely, self._restarted, self._handed_over, self._given_up])
        trap(leader, others)
        for _ in range(25):
            self._hurry()
            self.cluster.run(1)
            self._read_rivals()
            if self.rng.random() < 0.1:
                self._go_on()

    def _lonely(self, leader: Node, others: list[Node]) -> None:
        """The leader is cut off, receives messages late, or is paused."""
        self._delay(leader)
        if self.rng.random() < 0.5:
            self.cluster.run(self.rng.randint(1, 9))
        if self.rng.random() < 0.5:
            leader.is_stopped = True
        elif self.rng.random() < 0.5:
            self.cluster.isolate(leader.nid)

    def _restarted(self, leader: Node, others: list[Node]) -> None:
        """A node that is cut off from the leader asks a voter that heard it just before a
        restart."""
        for other in others[1:]:
            self.cluster.cut.add(frozenset((leader.nid, other.nid)))
        self.cluster.run(self.rng.randint(8, 18))
        self._delay(leader)
        if self.rng.random() < 0.5:
            self.cluster.isolate(leader.nid)
        for node in self.rng.sample(others, self.rng.randint(1, len(others))):
            node.crash()
            node.start()

    def _handed_over(self, leader: Node, others: list[Node]) -> None:
        """The successor is elected while the leader's followers have just answered it."""
        self._send(leader, others[0])
        self._delay(leader)

    def _given_up(self, leader: Node, others: list[Node]) -> None:
        """The successor is paused, and acts on the transfer only after the leader has given up."""
        others[0].is_stopped = True
        self._send(leader, others[0])
        for _ in range(self.rng.randint(19, 30)):
            self.cluster.run(1)
            self._read_rivals()
        if self.rng.random() < 0.8:
            self._delay(leader)
        self._go_on()

    def _send(self, leader: Node, successor: Node) -> None:
        try:
            leader.raft.transfer(successor.nid)
        except TryAgain, LookupError:
            return
        leader.turn()

    def _delay(self, leader: Node) -> None:
        self.cluster.slow = {leader.nid}
        self.cluster.faults.delay_ticks_max = self.rng.choice([3, 8, 12])

    def _mend(self) -> None:
        self._go_on()
        self.cluster.heal()
        self.cluster.slow.clear()
        self.cluster.faults.delay_ticks_max = 0

    def _hurry(self) -> None:
        """Make followers campaign once the leader has been silent for as long as they promised."""
        for node in self.cluster.up():
            raft = node.raft
            patience = self.cluster.config.election_ticks_min
            unheard = raft.ticks - max(raft.lease.contact_tick, 0)
            if raft.role is Role.FOLLOWER and unheard >= patience and self.rng.random() < 0.7:
                raft.election_elapsed = raft.election_timeout

    def _on_step(self, node: Node) -> None:
        newest = self.cluster.leader()
        if self._acts_at != self.cluster.now:
            self._acts_at, self._acts = self.cluster.now, 0
        self._acts += 1  # each act causes more steps, so a tick needs a bound in order to end
        if newest is None or node.raft.role is not Role.LEADER or self._acts > ACTS_MAX:
            return
        if newest is not node:
            node.read(by_lease=True)
        elif not node.is_stopped and self.rng.random() < 0.3:
            node.propose()
        else:
            return
        node.turn()


if __name__ == "__main__":
    sys.exit(main(LeaseChaos, "tests.unit.raft.lease_chaos"))
