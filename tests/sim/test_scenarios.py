"""Scripted scenes taken from seeds that once failed."""

from contextlib import nullcontext

import pytest

from pyraft_fast.future import Future
from tests.sim.bugs import named
from tests.sim.lines import Lines
from tests.sim.scene import QuietCluster

pytestmark = pytest.mark.from_source


def test_a_laggard_answers_a_leader_that_was_set_up_anew_behind_its_back() -> None:
    """The laggard knows only the leader's old incarnation. The leader must accept its links."""
    with QuietCluster(5) as scene:
        laggard, lost = scene.followers()[:2]
        scene.cut_off(laggard)
        lost.kill()
        scene.simulation.operator.empty(lost)
        voters = scene.leader().raft.membership.voters
        assert lost.nid in [member.nid for member in voters]

        def is_back() -> bool:
            leader = scene.simulation.leader()
            raft = None if leader is None else leader.raft
            if raft is None or lost.raft is None:
                return False
            member = raft.committed_membership.get(lost.nid)
            return bool(member and member.is_voter and member.incarnation == lost.raft.incarnation)

        scene.until(is_back)
        scene.transfer(lost)
        scene.mend()
        scene.until(scene.simulation.operator.is_settled)
        index = scene.leader().raft.log.commit
        scene.until(lambda: laggard.raft.log.commit >= index)


def test_a_node_that_moved_finds_a_leader_it_never_heard_of() -> None:
    """The leader is a new member, which looks for the node at its old address."""
    with QuietCluster(3) as scene:
        mover = scene.followers()[0]
        mover.is_held = True
        mover.kill()
        newcomer = scene.simulation.new_machine()
        newcomer.ensemble = scene.simulation.operator.listing(newcomer)
        newcomer.start()

        def votes() -> bool:
            leader = scene.simulation.leader()
            member = leader and leader.raft.committed_membership.get(newcomer.nid)
            return bool(member and member.is_voter)

        scene.until(votes)
        scene.transfer(newcomer)
        mover.move(1)
        mover.is_held = False
        mover.start()
        scene.until(scene.simulation.operator.is_settled)
        assert scene.leader().raft.committed_membership.get(mover.nid).addr == mover.addr


def test_a_snapshot_beyond_the_known_commit_leaves_the_log_as_the_core_knows_it() -> None:
    """A new consensus process does not yet know that the applied entries are committed."""
    with QuietCluster(3, segment_bytes=4096, tail_entries=0, log_max=1000) as scene:
        leader, (node, other) = scene.leader(), scene.followers()
        scene.until(lambda: not leader.service.readiness.why_not())  # or the writes share an entry
        leader.disk_delay = other.disk_delay = (0.5, 0.5)
        node.disk_delay = (0.0, 0.0)  # it writes all entries before any is committed
        harness, clients = scene.simulation.world.harness, scene.simulation.clients
        for number in range(60):
            value = f"{number:0200}"
            harness.after(number * 0.003, clients.call, leader, None, "set", "set0", value)
        scene.until(lambda: node.raft.log.last > 60)
        scene.until(lambda: node.service.replica.log.applier.index >= node.raft.log.last)
        scene.cut_off(node)
        node.kill_child()
        scene.until(lambda: node.raft is not None)
        assert node.raft.log.commit < node.service.replica.log.applier.index
        node.serving.soon(node.service.replica.log.saving.want, Future(("checkpoint",)), None)
        driver = node.child.main._node._driver
        scene.until(lambda: driver.snapshots._newest.file and driver.disk.is_idle())
        assert driver.snapshots._newest.file.index > node.raft.log.commit
        scene.simulation.world.current = node.child.process  # the process that owns the disk
        first = node.raft.log.first
        assert node.raft.log.read(first, first + 1, 1)
        scene.mend()
        scene.until(scene.simulation.operator.is_settled)


def test_a_snapshot_stays_until_a_serving_process_that_stood_still_has_loaded_it() -> None:
    """Newer snapshots arrive meanwhile, and only two of those that are not awaited are kept."""
    with QuietCluster(3, segment_bytes=4096, tail_entries=0, tail_bytes_max=0) as scene:
        leader, (node, _) = scene.leader(), scene.followers()
        harness, clients = scene.simulation.world.harness, scene.simulation.clients
        scene.until(lambda: not leader.service.readiness.why_not())  # or the writes share an entry
        paused = node.pause("serving")
        for turn in range(3):
            scene.cut_off(node)
            last = node.raft.log.last
            for number in range(60):
                value = f"{turn}{number:0200}"
                harness.after(number * 0.003, clients.call, leader, None, "set", "set0", value)
            scene.until(lambda n=last: leader.service.replica.log.applier.index > n + 50)
            leader.serving.soon(
                leader.service.replica.log.saving.want, Future(("checkpoint",)), None
            )
            scene.until(lambda n=last: leader.raft.log.first > n + 1)
            scene.mend()
            scene.until(lambda: node.raft.log.commit >= leader.raft.log.commit)
        # Once a thread has deleted the rest: the one that is to be loaded, and two newer ones.
        scene.until(lambda: sum(name.endswith(".dat") for name in node.disk.files) == 3)
        assert node.child.main._node._publisher.named in node.disk.files
        for process in paused:
            process.go_on()
        scene.until(lambda: node.service.replica.log.applier.index >= leader.raft.log.commit)
        assert not node.fatal
        scene.until(scene.simulation.operator.is_settled)


def test_two_nodes_that_moved_at_once_find_each_other_by_one_list_that_is_right() -> None:
    """The leader is the sole voter, and first tries its list while the other is unreachable."""
    with QuietCluster(2) as scene:
        operator, network = scene.simulation.operator, scene.simulation.network
        leader, other = scene.leader(), scene.followers()[0]
        operator.ask(leader, "change", "demote", other.nid, "")
        scene.until(lambda: len(leader.raft.committed_membership.voters) == 1)
        for number, machine in enumerate((leader, other)):
            machine.is_held = True
            machine.kill()
            machine.move(number)
        leader.ensemble = [(other.nid, other.addr)]  # the other node's list is out of date
        scene.cut_off(leader)
        for machine in (leader, other):
            machine.is_held = False
            machine.start()

        def is_alone() -> bool:
            raft = leader.raft
            member = raft and raft.committed_membership.get(leader.nid)
            return bool(member and member.addr == leader.addr)

        scene.until(is_alone)
        network.mend(leader.host_ip, other.host_ip)
        network.mend(other.host_ip, leader.host_ip)
        scene.until(operator.is_settled)


def test_a_node_whose_files_were_put_back_is_refused_by_all_and_comes_back_empty() -> None:
    with QuietCluster(3) as scene:
        operator, clients = scene.simulation.operator, scene.simulation.clients
        harness = scene.simulation.world.harness
        node = scene.followers()[0]
        node.kill()
        scene.until(operator.is_settled)
        for number in range(20):
            harness.after(number * 0.01, clients.call, scene.leader(), None, "set", "set0", "x")
        scene.until(lambda: node.raft.log.commit > 5 and operator.is_remembered(node))
        incarnation = node.raft.incarnation
        node.kill()
        operator.put_back(node, incarnation)
        scene.until(lambda: bool(node.fatal))
        assert "are older than" in node.fatal
        assert scene.leader().raft.progress[node.nid].match == 0, "what it has forgotten counts"
        scene.until(operator.is_settled)
        assert node.raft.incarnation != incarnation


def test_a_node_that_stands_still_survives_the_end_of_its_consensus_process() -> None:
    """The entry that it cannot run is put into the ring again, which must not stop the node."""
    with QuietCluster(3) as scene:
        node, clients = scene.followers()[0], scene.simulation.clients
        node.serving.soon(clients._aside, node, ("own", "x"))
        scene.until(lambda: "own" in node.host.store.data)
        node.program = 2  # which has a different `own`
        node.kill()
        scene.until(
            lambda: node.is_up and bool(node.service) and bool(node.service.replica.agreement.stall)
        )
        service = node.service
        node.kill_child()
        scene.until(scene.simulation.operator.is_settled)
        assert node.service is service
        assert node.host.store.data["own"] == scene.leader().host.store.data["own"]


@pytest.mark.parametrize("has_bug", [False, True])
def test_a_blocked_client_gets_an_element_that_arrives_in_a_snapshot(has_bug: bool) -> None:
    """Random runs rarely get here, so this scene also shows that the bug would be seen."""
    bug = named("asleep-behind-snapshot").apply() if has_bug else nullcontext()
    with (
        bug,
        QuietCluster(3, segment_bytes=4096, tail_entries=0, tail_bytes_max=0, inflight=1) as scene,
    ):
        leader, (node, _) = scene.leader(), scene.followers()
        world, lines = scene.simulation.world, Lines(scene.simulation)
        scene.until(lambda: node.host.store.level > 1)
        worker, pusher = lines.dial(node), lines.dial(leader)
        answer = worker.send("blpop", "jobs", "0")
        scene.until(lambda: worker.is_parked)
        scene.cut_off(node)
        scene.until(pusher.send("set", "filler", "").done)  # takes the one message in flight
        scene.until(pusher.send("rpush", "jobs", "job").done)
        pushed = leader.raft.log.last
        for _ in range(60):
            scene.until(pusher.send("set", "filler", "x" * 200).done)
        leader.serving.soon(leader.service.replica.log.saving.want, Future(("checkpoint",)), None)
        scene.until(lambda: leader.raft.log.first > pushed + 1)
        scene.mend()
        assert world.run(world.now + 5, answer.done) != has_bug
        assert has_bug or answer.result() == ["jobs", "job"]
