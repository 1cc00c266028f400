"""Followers that read under a loan from the leader's lease, and what that costs the writes."""

from collections.abc import Callable, Iterator

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._raft.loans import WANTED_TICKS
from pyraft_fast._raft.messages import Message, MessageKind
from tests.sim.bugs import named
from tests.sim.cluster import Client, Cluster, Node
from tests.sim.scenarios.load import Load
from tests.support.samples import sample
from tests.unit.raft.invariants import Broken, require

LEASE_SECONDS = 0.216  # with the default timeouts
HEARTBEAT_SECONDS = 0.05
TICK_SECONDS = 0.01
WRITE_SECONDS = 0.01  # more than a write takes that waits for no loan


class Prices(Machine):
    cents: dict[str, int]

    @write
    def set(self, item: str, cents: int) -> None:
        self.cents[item] = cents

    @read
    def get(self, item: str) -> int:
        return self.cents[item]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(reads="lease", machines=[Prices]) as made:
        made.run(0.4)  # until the nodes may vote
        made.client().call("set", "k", "old")
        yield made


def requests(node: Node) -> int:
    """How often the serving process has asked consensus for a read index."""
    return node.service.replica.paths.read_queue._contexts


def holding(cluster: Cluster, node: Node) -> Client:
    """Read at `node` until it holds a loan."""
    client = cluster.client(node)
    client.call("get", "k")
    cluster.run_until(node.service.replica.paths.read_queue.is_leased, what=f"{node} holds a loan")
    return client


def intercept(node: Node, kind: MessageKind) -> list[Message]:
    """Divert messages of one kind from the node's core to a list, until `del node.raft.step`."""
    kept: list[Message] = []
    step = node.raft.step
    node.raft.step = lambda message: kept.append(message) if message.kind == kind else step(message)
    return kept


@pytest.mark.parametrize("size", sample(2, [2, 3, 5]))
def test_every_follower_reads_without_a_request(size: int) -> None:
    with Cluster(size, reads="lease") as cluster:
        writer, followers = cluster.client(), cluster.followers()
        readers = [holding(cluster, node) for node in followers]
        before = [requests(node) for node in followers]
        for number in range(25):
            writer.call("set", "k", number)
            cluster.run(0.002)
            assert {client.call("get", "k") for client in readers} == {str(number)}
            cluster.run(0.013)
        assert [requests(node) for node in followers] == before


def test_a_program_reads_its_follower_without_any_wait() -> None:
    with Cluster(machines=[Prices]) as cluster:
        host = cluster.follower().host
        cluster.run(0.2)
        cluster.wait(host[Prices].set("pen", 1))
        cluster.wait(host.reading("lease")[Prices].get("pen"))
        cluster.run(2 * HEARTBEAT_SECONDS)
        for cents in range(2, 20):
            cluster.wait(host[Prices].set("pen", cents))
            assert host.reading("lease").sync[Prices].get("pen") == cents  # no time passes
        assert not host[Prices].get("pen").done(), "the default level does not use the loan"


def test_a_steady_reader_asks_once_in_two_seconds(cluster: Cluster) -> None:
    node = cluster.follower()
    client, before = holding(cluster, node), requests(node)
    end = cluster.now + 1.5 * WANTED_TICKS * TICK_SECONDS
    while cluster.now < end:
        client.call("get", "k")
        cluster.run(0.02)
    assert requests(node) == before + 1


def test_a_holder_that_is_cut_off_delays_writes_once(cluster: Cluster) -> None:
    node, writer = cluster.follower(), cluster.client()
    reader = holding(cluster, node)
    cluster.cut(node)
    first = writer.send("set", "k", "new")
    assert reader.call("get", "k") == cluster.client().call("get", "k") == "old"
    assert WRITE_SECONDS < first.seconds <= LEASE_SECONDS + TICK_SECONDS
    assert writer.send("set", "k", "newer").seconds < WRITE_SECONDS
    assert reader.send("get", "k").error.startswith("CLUSTERDOWN")


def test_no_node_shows_a_write_that_a_holder_lacks(cluster: Cluster) -> None:
    node, other = cluster.followers()
    subscriber, local = cluster.client(other), cluster.client(other)
    subscriber.call("subscribe", "news")
    local.call("client", "consistency", "local")
    reader = holding(cluster, node)
    cluster.pause(node, which="consensus")
    cluster.client().send("set", "k", "new")
    cluster.client().send("publish", "news", "changed")
    cluster.run(HEARTBEAT_SECONDS)
    assert (local.call("get", "k"), subscriber.messages) == ("old", [])
    assert reader.call("get", "k") == "old"
    cluster.run_until(lambda: subscriber.messages)
    late = reader.send("get", "k")
    cluster.run(TICK_SECONDS)
    cluster.resume()
    assert late.result() == "new"


def test_a_holder_whose_serving_process_was_paused_gives_no_old_value(cluster: Cluster) -> None:
    node = cluster.follower()
    reader = holding(cluster, node)
    cluster.pause(node, which="serving")
    assert cluster.client().send("set", "k", "new").seconds < WRITE_SECONDS
    reply = reader.send("get", "k")
    cluster.resume()
    assert reply.result() == "new"


def test_a_follower_that_stops_reading_stops_holding(cluster: Cluster) -> None:
    node = cluster.follower()
    holding(cluster, node)
    cluster.run(WANTED_TICKS * TICK_SECONDS + LEASE_SECONDS)
    assert not cluster.leader().raft.lender.loans


def test_a_holder_that_shuts_down_delays_no_write(cluster: Cluster) -> None:
    node, leader = cluster.follower(), cluster.leader()
    with Load(cluster, [leader]) as load:
        holding(cluster, node)
        cluster.stop(node)
    assert load.longest_gap_seconds < LEASE_SECONDS / 2


def test_default_reads_and_lease_reads_on_the_leader_cause_no_loan() -> None:
    with Cluster() as cluster:
        leader = cluster.leader()
        lease = cluster.client(leader)
        lease.call("client", "consistency", "lease")
        with Load(cluster, cluster.nodes):
            lease.call("get", "k")
            cluster.run(2 * HEARTBEAT_SECONDS)
        assert not cluster.simulation.checks.loans.lease_ends


def test_no_write_waits_for_an_observer(cluster: Cluster) -> None:
    observer = cluster.add(observer=True)
    cluster.wait_ready()
    assert cluster.client(observer).call("get", "k") == "old"
    cluster.run(2 * HEARTBEAT_SECONDS)
    cluster.kill(observer)
    seconds = cluster.client().send("set", "k", "new").seconds
    require(seconds < WRITE_SECONDS, "no write waits for an observer", seconds)


def test_a_holder_with_a_stuck_disk_loses_its_loan(cluster: Cluster) -> None:
    node, writer = cluster.follower(), cluster.client()
    holding(cluster, node)
    node.child.main._node._driver._write = lambda work: None  # it still answers heartbeats
    first = writer.send("set", "k", "new")
    cluster.run(LEASE_SECONDS + 2 * HEARTBEAT_SECONDS + TICK_SECONDS)
    require(first.done(), "a lagging holder gets no more loans")
    assert writer.send("set", "k", "newer").seconds < WRITE_SECONDS


def test_a_slow_holder_delays_one_write_and_not_every_one(cluster: Cluster) -> None:
    node, writer = cluster.follower(), cluster.client()
    reader = holding(cluster, node)
    delays = []
    for number in range(4):
        appends = intercept(node, MessageKind.APPEND)
        delays.append(writer.send("set", "k", number).seconds)
        del node.raft.step
        node.raft.step(appends[0])
        assert reader.call("get", "k") == str(number)
        cluster.run(0.5)
    assert delays[0] > WRITE_SECONDS > max(delays[1:])
    cluster.run(4)
    holding(cluster, node)


def test_a_long_election_timeout_does_not_make_loans_long() -> None:
    with Cluster(reads="lease", election_ms=(4000, 8000)) as cluster:
        node, writer = cluster.follower(), cluster.client()
        holding(cluster, node)
        cluster.cut(node)
        assert WRITE_SECONDS < writer.send("set", "k", "new").seconds <= 0.5 + TICK_SECONDS


def test_a_transfer_takes_the_loans_back_at_once(cluster: Cluster) -> None:
    successor, other = cluster.followers()
    readers = [holding(cluster, node) for node in (successor, other)]
    assert cluster.client().send("raft", "transfer", successor.nid).seconds < HEARTBEAT_SECONDS
    readers[0].call("set", "k", "new")
    assert readers[1].call("get", "k") == "new"


def test_a_transfer_waits_for_a_holder_that_is_cut_off(cluster: Cluster) -> None:
    successor, node = cluster.followers()
    reader = holding(cluster, node)
    cluster.cut(node)
    cluster.client().call("raft", "transfer", successor.nid)
    cluster.client(successor).call("set", "k", "new")
    assert reader.send("get", "k").error.startswith("CLUSTERDOWN")


def test_a_membership_change_takes_the_loans_back_at_once(cluster: Cluster) -> None:
    node, other = cluster.followers()
    holding(cluster, node), holding(cluster, other)
    assert cluster.client().send("raft", "node", "demote", node.nid).seconds < HEARTBEAT_SECONDS
    holding(cluster, other)


def test_a_late_loan_is_ignored_after_a_recall(cluster: Cluster) -> None:
    successor, node = cluster.followers()
    late = intercept(node, MessageKind.LOAN)
    cluster.client(node).call("get", "k")
    cluster.run_until(lambda: late)
    cluster.client().call("raft", "node", "demote", successor.nid)
    del node.raft.step
    node.raft.step(late[0])
    assert not node.raft.borrower.is_holding(node.raft)


def test_a_new_holder_does_not_read_before_it_has_caught_up(cluster: Cluster) -> None:
    node = cluster.follower()
    reader = cluster.client(node)
    cluster.run(TICK_SECONDS)
    intercept(node, MessageKind.APPEND)
    cluster.run_until(lambda: cluster.leader().raft.heartbeat_elapsed == 0)
    assert reader.call("get", "k") == "old"
    cluster.client().call("set", "k", "new")
    cluster.run_until(lambda: node.raft.borrower.is_holding(node.raft))
    reply = reader.send("get", "k")
    cluster.run(TICK_SECONDS)
    del node.raft.step
    assert reply.result() == "new"


def test_a_restarted_leader_is_not_the_sole_voter_while_its_loan_runs() -> None:
    with Cluster(2, reads="lease") as cluster:
        leader, node = cluster.leader(), cluster.follower()
        cluster.client().call("set", "k", "old")
        reader = holding(cluster, node)
        cluster.cut(node)
        cluster.client(leader).send("raft", "node", "demote", node.nid)
        cluster.run(WRITE_SECONDS)
        cluster.kill(leader)
        cluster.start(leader)
        cluster.client(leader).call("set", "k", "new")
        assert reader.send("get", "k").error.startswith("CLUSTERDOWN")


def test_a_lender_that_steps_down_elects_nobody_while_its_loan_runs(cluster: Cluster) -> None:
    """The rival hears nothing for a while. Then the leader learns of a newer term from it."""
    leader, (node, rival) = cluster.leader(), cluster.followers()
    # A cut would close the rival's links, and the loan could end before they are up again.
    rival.raft.step = lambda message: None
    cluster.run(0.4)
    reader = holding(cluster, node)
    del rival.raft.step
    cluster.cut(node)
    rival.raft.become_follower(rival.raft.term + 1, "")  # as after an election that it lost
    cluster.run_until(lambda: not leader.raft.is_leader)
    assert node.service.replica.paths.read_queue.is_leased()
    rival.raft.election_elapsed = rival.raft.election_timeout
    cluster.client(rival).call("set", "k", "new")
    assert reader.send("get", "k").error.startswith("CLUSTERDOWN")


def test_all_nodes_agree_on_when_a_key_expires(cluster: Cluster) -> None:
    followers, strict = cluster.followers(), cluster.client()
    strict.call("client", "consistency", "linearizable")
    clients = [strict, *(holding(cluster, node) for node in followers)]
    keys = ["a", "b", "c", "d"]
    for number, key in enumerate(keys):
        strict.call("set", key, "brief", "px", 400 + 43 * number)
    seen, end = [], cluster.now + 0.75
    while cluster.now < end:
        seen += [client.call("exists", *keys) for client in clients]
        cluster.run(0.005)
    assert seen == sorted(seen, reverse=True)
    assert (seen[0], seen[-1]) == (4, 0)
    assert all(node.service.replica.paths.read_queue.is_leased() for node in followers)


def test_a_holder_shows_no_key_that_the_leader_saw_expire(cluster: Cluster) -> None:
    node, strict = cluster.follower(), cluster.client()
    strict.call("client", "consistency", "linearizable")
    reader = holding(cluster, node)
    reader.call("set", "k", "brief", "px", 20)
    cluster.pause(node, which="consensus")
    cluster.run(0.04)
    assert strict.call("get", "k") is None
    reply = reader.send("get", "k")
    cluster.run(TICK_SECONDS)
    cluster.resume()
    require(reply.result() is None, "an expired key stays away")


def test_a_jump_of_the_clock_expires_no_key_that_a_holder_still_shows(cluster: Cluster) -> None:
    leader, node, strict = cluster.leader(), cluster.follower(), cluster.client()
    strict.call("client", "consistency", "linearizable")
    strict.call("set", "k", "brief", "ex", 60)
    reader = holding(cluster, node)
    cluster.pause(node, which="consensus")
    leader.raft.observe_time(leader.raft.clock_ms + 100_000)
    assert (strict.call("get", "k"), reader.call("get", "k")) == ("brief", "brief")
    cluster.run(LEASE_SECONDS + TICK_SECONDS)
    assert strict.call("get", "k") is None


def test_a_loan_allows_for_a_holder_whose_clock_is_slow(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.kill(node)
    node.clock.rate = 0.8
    cluster.start(node)
    cluster.wait_ready()
    reader = holding(cluster, node)
    cluster.cut(node)
    cluster.client().call("set", "k", "new")
    assert reader.send("get", "k").error.startswith("CLUSTERDOWN")


@pytest.mark.parametrize("fault", sample(1, ["consensus", "both", "kill"]))
def test_histories_are_linearizable_when_a_holder_fails(cluster: Cluster, fault: str) -> None:
    node = cluster.follower()
    with Load(cluster, cluster.nodes):
        holding(cluster, node)
        if fault == "kill":
            cluster.kill(node)
        else:
            cluster.pause(node, which=fault)
        cluster.run(0.3)
        cluster.resume()
        node.start()  # unless it runs


@pytest.mark.from_source
@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "scenario"),
    [
        ("loan-not-awaited", test_a_holder_that_is_cut_off_delays_writes_once),
        ("loan-without-margin", test_a_loan_allows_for_a_holder_whose_clock_is_slow),
        ("loan-during-transfer", test_a_transfer_waits_for_a_holder_that_is_cut_off),
        ("loan-across-change", test_a_membership_change_takes_the_loans_back_at_once),
        ("loan-to-laggard", test_a_holder_with_a_stuck_disk_loses_its_loan),
        ("loan-after-return", test_a_late_loan_is_ignored_after_a_recall),
        ("loan-below-floor", test_a_new_holder_does_not_read_before_it_has_caught_up),
        ("lender-votes", test_a_lender_that_steps_down_elects_nobody_while_its_loan_runs),
        ("loan-ignores-deadlines", test_a_holder_shows_no_key_that_the_leader_saw_expire),
        ("read-past-horizon", test_a_jump_of_the_clock_expires_no_key_that_a_holder_still_shows),
        ("loan-to-observer", test_no_write_waits_for_an_observer),
    ],
)
def test_a_scenario_catches_its_bug(
    cluster: Cluster, bug: str, scenario: Callable[[Cluster], None]
) -> None:
    with pytest.raises(Broken), named(bug).apply():
        scenario(cluster)


@pytest.mark.from_source
@pytest.mark.long
def test_a_scenario_catches_a_lender_that_elects_itself_at_once() -> None:
    with pytest.raises(Broken), named("lender-alone-at-once").apply():
        test_a_restarted_leader_is_not_the_sole_voter_while_its_loan_runs()
