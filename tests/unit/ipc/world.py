"""Both processes of one node, and the events that hit them, in an order that a seed decides.

Anything can happen between two steps: commits elsewhere, a new leader, a snapshot from another
node, or the death of the consensus process or of both. Now and then, and at the end, both run
undisturbed until they are idle. No work may be left over then.
"""

from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any

from pyraft_fast._ipc.system import System
from pyraft_fast._server.link.child import ConsensusChild
from tests.unit.ipc.consensus_side import ME, PEER, Chief, Log, Process
from tests.unit.ipc.played import SLOT_SIZES, Cluster, Files
from tests.unit.ipc.serving_side import Server

STEPS = 1200
REST_STEPS_MAX = 200_000  # until both sides sleep
SETTINGS: Any = SimpleNamespace(ring_bytes=0, for_consensus=dict)


class ProcessPair:
    """The serving process and the consensus process of one node, for one seed."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = Random(seed)
        self.cluster = Cluster(rng, 4096)
        self.files = Files(rng)
        self.kept = Log(rng, self.cluster, 1, 0, 0)
        self.starts = 0
        self.process: Any = None
        self.system = System(start_child=self._start_child)
        self.server = self._new_server()
        self.actions = self._weighed()

    def _new_server(self) -> Server:
        return Server(
            self.rng,
            self.cluster,
            self.files,
            lambda loop, events: ConsensusChild(SETTINGS, 0, 0, loop, events, self.system),
        )

    def _start_child(self, *_: Any, **__: Any) -> Process:
        if self.starts:
            self._recover()
        self.starts += 1
        self.process = Process(self.rng, self.cluster, self.files, self.kept, self.starts)
        return self.process

    def _recover(self) -> None:
        """Recover the log from disk, which may lack the last entries and the newest commit
        index."""
        rng, log = self.rng, self.kept
        index = self.files.newest()[1]
        first = log.first
        last = max(log.last - rng.randrange(6), first - 1)
        if last < index:
            first, last = index + 1, index
        commit = max(index, min(last, log.commit - rng.randrange(12)))
        self.kept = Log(rng, self.cluster, first, last, commit)

    # Actions

    def _weighed(self) -> list[Callable[[], object]]:
        """Return the actions, each repeated by its weight. The weights differ from run to run."""
        rng = self.rng
        kinds: list[tuple[int, Callable[[], object]]] = [
            (60, self.serve), (60, self.consent), (10, self.write), (8, self.grow),
            (6, lambda: self.server.ask()), (6, lambda: self.cluster.commit_foreign(1)),
            (3, lambda: self.cluster.commit_foreign(rng.randrange(20))),
            (6, lambda: self.on_chief(self.observe)), (4, lambda: self.on_chief(self.take_batches)),
            (3, lambda: self.on_chief(self.elect)), (2, lambda: self.on_chief(self.open_or_shut)),
            (2, lambda: self.on_chief(self.link)), (2, lambda: self.on_chief(self.fill)),
            (4, lambda: self.on_chief(self.answer)),
            (2, lambda: self.on_chief(self.receive)), (2, lambda: self.files.pruned()),
            (2, lambda: self.server.begin_snapshot()), (2, lambda: self.server.finish_snapshot()),
            (8, lambda: self.process.run()), (1, self.kill), (1, self.rest),
        ]  # fmt: skip
        rare = (self.kill, self.rest)
        return [
            action
            for weight, action in kinds
            for _ in range(weight if action in rare else rng.choice((1, weight, 3 * weight)))
        ]

    def serve(self) -> None:
        for _ in range(self.rng.choice((1, 1, 3, 20))):
            self.server.step()

    def consent(self) -> None:
        for _ in range(self.rng.choice((1, 1, 3, 20))):
            self.process.step()

    def write(self) -> None:
        size = self.rng.choice((1, *SLOT_SIZES, 6000))
        self.server.own.propose(self.rng.randbytes(self.rng.randint(1, size)))

    def grow(self) -> None:
        self.server.own.grow(self.rng.randbytes(self.rng.choice((1, 20, 100))))

    def on_chief(self, action: Callable[[Chief], object]) -> None:
        """Run `action` only if the consensus process is running."""
        if self.process.is_alive and self.process.chief is not None:
            action(self.process.chief)

    def observe(self, chief: Chief) -> None:
        commit = chief.rules.log.commit
        if commit < self.cluster.last:
            chief.hear_commit(self.rng.randint(commit + 1, self.cluster.last))

    def take_batches(self, chief: Chief) -> None:
        count = self.rng.randrange(5)
        if chief.rules.is_leader:
            chief.commit_proposed(count, chief.rules.proposed)
        else:
            chief.peer_takes(count, may_refuse=True)

    def elect(self, chief: Chief) -> None:
        chief.elect(self.rng.choice(("", ME, PEER, PEER)), self.rng.random() < 0.8)

    def open_or_shut(self, chief: Chief) -> None:
        chief.open_up(self.rng.random() < 0.5)

    def fill(self, chief: Chief) -> None:
        """Make this node a leader without room, until the very turn in which it refuses a batch."""
        is_open = chief.rules.accepts
        chief.open_up(False)
        for _ in range(self.rng.randrange(12)):
            self.process.loop.poll(self.rng)
        chief.open_up(is_open)

    def link(self, chief: Chief) -> None:
        chief.link(self.rng.random() < 0.7)

    def answer(self, chief: Chief) -> None:
        chief.answer_reads(may_fail=True)

    def receive(self, chief: Chief) -> None:
        self.cluster.commit_foreign(self.rng.randrange(8))
        newest = self.cluster.last
        if newest:
            chief.receive_snapshot(self.rng.randint(max(1, newest - 20), newest), self.files)

    def kill(self) -> None:
        """Kill the consensus process, and sometimes the whole node."""
        if self.rng.random() < 0.7:
            return  # so that kills do not dominate a run
        if self.rng.random() < 0.7:
            self.process.kill()
            return
        self.process.close()
        self.server = self._new_server()

    # Rest

    def rest(self) -> None:
        """Run both processes until they sleep, then check that each has done all its work."""
        for _ in range(REST_STEPS_MAX):
            did = self.server.step()
            did = self.process.step() or did
            if not did:
                if self.server.played.fire(self.rng) or self.process.loop.fire(self.rng):
                    continue
                break
        else:
            raise AssertionError("they never sleep")
        self.check_rest()

    def check_rest(self) -> None:
        """Check that neither side has left work undone."""
        server, process = self.server, self.process
        child: Any = server.consensus
        assert process.is_alive
        assert child is not None
        assert not server.is_loading
        assert not process.out
        assert not child.is_behind()
        chief = process.chief
        if chief is None:
            return
        publisher, applier = process.publisher, server.applier
        assert not publisher.is_blocked
        assert not publisher.named
        assert applier.index == publisher.published >= chief.rules.log.commit
        assert not chief.rules.answered - applier.answered
        if not chief.may_miss:
            assert chief.newest == server.own.next_number - 1
            for batch in server.own.sent:
                assert chief.offered[server.own.start, batch.number] == batch.payload

    def finish(self) -> None:
        """Provide a leader and stop all losses, so that everything completes."""
        for _ in range(4):
            self.rest()
            self.process.run()
            self.write()
            self.on_chief(self.fill)
            self.on_chief(self._heal)
        self.rest()
        assert not self.server.own.sent
        assert self.server.applier.index == self.cluster.last

    def _heal(self, chief: Chief) -> None:
        chief.link(True)
        if not chief.rules.leader:
            chief.elect(self.rng.choice((ME, PEER)), True)
        chief.open_up(True)
        for _ in range(4):
            self.rest()
            chief.commit_proposed(1000, chief.rules.proposed)
            chief.peer_takes(1000, may_refuse=False)
            chief.answer_reads(may_fail=False)
            chief.hear_commit(self.cluster.last)

    def run(self) -> None:
        """Run random actions, then finish."""
        for _ in range(STEPS):
            self.rng.choice(self.actions)()
        self.finish()
        self.process.close()
