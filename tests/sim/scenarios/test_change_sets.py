"""The calls of all senders share an entry, and each still counts as a call of its own."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._commands.data.once import ANSWERS, PACKED
from pyraft_fast._commands.envelope import session_name
from pyraft_fast._ipc.pipe import ExecutedBatch
from pyraft_fast._native._entry import ANY_SENDER, header
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._store.computed import COMPUTED, ResultHeader
from pyraft_fast._tools.data.timeline import system_commands
from pyraft_fast.future import Future
from pyraft_fast.protocol._plain import pack_plain
from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.sim.scenarios.proposals import Intercepted


class Tickets(Machine):
    last: int = 0
    owners: dict[int, str]

    @write
    def take(self, owner: str) -> int:
        if not owner:
            raise ValueError("no owner")
        self.last += 1
        self.owners[self.last] = owner
        return self.last

    @read
    def count(self) -> int:
        return self.last


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(machines=[Tickets]) as made:
        made.request(made.leader(), "tickets.count")
        yield made


def change_sets(cluster: Cluster) -> list[tuple[int, int]]:
    """The incarnation and the number of batches of each committed change set."""
    found = []
    for entry in cluster.simulation.checks.rules.committed.values():
        for words in system_commands(entry.record, COMPUTED):
            if batches := ResultHeader(*words[1:]).batches:
                found.append((header(entry.record).incarnation, len(batches)))
    return found


def at_once(cluster: Cluster, *senders: Callable[[], Any]) -> list[Any]:
    """Let the batches of several followers reach the leader's stage in one turn."""
    leader, replies = cluster.leader(), []
    cluster.pause(leader, which="serving")
    for send in senders:
        replies.append(send())
        cluster.run(0.01)
    cluster.resume()
    return replies


def take_at(node: Node, owner: str) -> Callable[[], Any]:
    return lambda: node.host[Tickets].take(owner)


def counts(cluster: Cluster) -> list[int]:
    return [cluster.wait(node.host[Tickets].count()) for node in cluster.nodes]


def test_the_calls_of_several_nodes_share_an_entry(cluster: Cluster) -> None:
    one, other = cluster.followers()
    began = cluster.now
    first, failed, second = at_once(
        cluster, take_at(one, "ann"), take_at(other, ""), take_at(other, "bob")
    )
    assert (cluster.wait(first), cluster.wait(second)) == (1, 2)
    with pytest.raises(ValueError, match="no owner"):
        cluster.wait(failed)
    assert cluster.now - began < 0.04  # both nodes hear of the commit at once
    assert change_sets(cluster)[-1] == (ANY_SENDER, 3)
    assert counts(cluster) == [2, 2, 2]


def test_no_call_waits_for_others_to_join_its_entry(cluster: Cluster) -> None:
    leader, answers = cluster.leader(), []
    for follower in cluster.followers():
        cluster.pause(follower)
    last = leader.raft.log.last
    for count in (1, 2, 3):
        answers.append(leader.host[Tickets].take("ann"))
        cluster.run(0.0005)
        assert leader.raft.log.last == last + count
    cluster.resume()
    assert [cluster.wait(answer) for answer in answers] == [1, 2, 3]


def test_the_feed_has_the_changes_of_each_call(cluster: Cluster) -> None:
    one, other = cluster.followers()
    feed = one.host._feed
    feed.keep()
    answers = at_once(cluster, take_at(one, "ann"), take_at(other, "bob"), take_at(one, "cy"))
    cluster.wait(answers[-1])
    _, changes = feed.history()
    stored = [change.stored for change in changes if change.name != "@version"]
    assert stored[-6:] == [1, "ann", 2, "bob", 3, "cy"]
    assert len({change.entry for change in changes[-6:]}) == 1


def test_a_read_between_two_calls_sees_only_the_first(cluster: Cluster) -> None:
    client = cluster.client(cluster.follower())
    cluster.pause(client.node, which="serving")
    replies = [client.send(*words) for words in [("tickets.take", "ann"), ("tickets.count",)] * 2]
    cluster.run(0.01)
    cluster.resume()
    assert [reply.result() for reply in replies] == [1, 1, 2, 2]
    assert change_sets(cluster)[-1][1] == 1


def test_a_write_and_its_retry_in_one_entry_count_once(cluster: Cluster) -> None:
    one, other = map(cluster.client, cluster.followers())
    words = "raft.once", "session", 1, one.call("raft.clock") + 9000, "tickets.take", "ann"
    replies = at_once(cluster, lambda: one.send(*words), lambda: other.send(*words))
    assert [reply.result() for reply in replies] == [1, 1]
    assert change_sets(cluster)[-1] == (ANY_SENDER, 2)
    assert cluster.client().call(*words) == 1  # a node without a caller has the answer too
    assert counts(cluster) == [1, 1, 1]


@pytest.mark.parametrize("is_change_set", [True, False])
def test_every_node_keeps_a_python_callers_answer_as_it_was_packed(
    cluster: Cluster, is_change_set: bool
) -> None:
    client = cluster.client(cluster.followers()[0])
    session = session_name("session", keeps_types=True)
    words = "raft.once", session, 1, client.call("raft.clock") + 9000, "tickets.take", "ann"
    commands = [words] if is_change_set else [words, ("incr", "n")]
    service = cluster.followers()[0].service
    for command in commands:  # in one turn, so that they share a batch
        service.call(Call(list(command), 0, Future(command)))
    cluster.run(1)
    assert bool(change_sets(cluster)) == is_change_set
    for node in (cluster.leader(), *cluster.followers()):
        assert node.host.store.databases.enter(ANSWERS).data[session] == PACKED + pack_plain(1)
        assert cluster.client(node).call(*words) in (["\x01", 1], {"\x01": 1})


def test_a_late_call_does_not_set_its_session_back(cluster: Cluster) -> None:
    """Its client has given it up, and the session's next write overtakes it."""
    one, other = map(cluster.client, cluster.followers())
    until_ms, held = one.call("raft.clock") + 9000, []
    gate = Intercepted(cluster.leader(), lambda payload, send: held.append(send))
    late = one.send("raft.once", "session", 1, until_ms, "tickets.take", "ann")
    cluster.run_until(lambda: held)
    gate.end()
    following = "raft.once", "session", 2, until_ms, "incr", "n"
    assert other.call(*following) == 1
    cluster.leader().service.replica.machines.driver.resend()
    assert "not known any more" in late.error
    assert other.call(*following) == 1
    assert counts(cluster) == [0, 0, 0]


def test_a_call_does_not_take_a_number_that_was_used_while_it_ran(cluster: Cluster) -> None:
    """Two callers share a session by mistake, and the plain write reaches the log first."""
    one, other = map(cluster.client, cluster.followers())
    envelope = "raft.once", "session", 1, one.call("raft.clock") + 9000
    held = []
    gate = Intercepted(cluster.leader(), lambda payload, send: held.append(send))
    late = one.send(*envelope, "tickets.take", "ann")
    cluster.run_until(lambda: held)
    gate.end()
    assert other.call(*envelope, "incrby", "n", 7) == 7
    cluster.leader().service.replica.machines.driver.resend()
    assert "was another command" in late.error
    assert other.call(*envelope, "incrby", "n", 7) == 7
    assert counts(cluster) == [0, 0, 0]


def test_batches_take_effect_together_or_not_at_all(cluster: Cluster) -> None:
    """An empty copy of the second batch gets into the log first, as after its caller's timeout."""
    leader, (one, other) = cluster.leader(), cluster.followers()
    second = other.service.replica.paths
    cluster.pause(leader, which="serving")
    answer = one.host[Tickets].take("ann")
    cluster.run(0.01)
    dropped = other.host[Tickets].take("bob")
    cluster.run(0.01)
    sent = second.proposer._sent.at(0)
    sent.ops = None
    empty = ExecutedBatch(
        other.service.replica.log.applier.incarnation, second.proposer.start, sent.number, 0, 0, b""
    )

    def overtake(payload: bytes, send: Callable[[], Any]) -> None:
        gate.end()
        leader.service.replica.state.consensus.pass_on(empty)
        send()

    gate = Intercepted(leader, overtake)
    cluster.resume()
    assert cluster.wait(answer) == 1
    dropped.cancel()
    assert [batches for _, batches in change_sets(cluster)[-2:]] == [2, 1]
    assert counts(cluster) == [1, 1, 1]


@pytest.mark.from_source
@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "scenario"),
    [
        ("session-set-back", test_a_late_call_does_not_set_its_session_back),
        ("half-a-change-set", test_batches_take_effect_together_or_not_at_all),
    ],
)
def test_a_scenario_catches_its_bug(
    cluster: Cluster, bug: str, scenario: Callable[[Cluster], None]
) -> None:
    with pytest.raises(AssertionError), named(bug).apply():
        scenario(cluster)
