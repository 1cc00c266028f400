"""A backlog only delays replies, and one sender's backlog leaves room for the others."""

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast.errors import TryAgain, Unavailable
from tests.sim.cluster import Cluster
from tests.sim.loop import running_process
from tests.support.samples import sample

CALL_SECONDS = 0.003
COUNT = 1500  # they take nearly twice the time limit


def work(seconds=CALL_SECONDS):
    running_process().take_time(seconds)


def book(node, words):
    work(*map(float, words[1:]))
    node.data["booked"] = node.data.get("booked", 0) + 1
    return node.data["booked"]


def look(node, words):
    work(*map(float, words[1:]))
    return 1


class Seats(Machine):
    booked: int = 0

    @write
    def book(self) -> int:
        work()
        self.booked += 1
        return self.booked

    @write
    def touch(self) -> None:
        self.booked += 0


def prepare(node):
    node.worker.handler["book"] = [book, "we", 0, 1]
    node.worker.handler["look"] = [look, "r", 0, 1]


@pytest.fixture
def cluster():
    with Cluster(prepare=prepare, machines=[Seats]) as made:
        made.run_until(lambda: not made.client().send("seats.touch").error)
        yield made


def longest_wait(cluster, last):
    """The worst latency of other clients, on all nodes, until the reply `last` has come."""
    clients = [cluster.client(node) for node in cluster.nodes]
    waits = []
    while not last.done():
        for words in (("set", "k", "v"), ("get", "k"), ("seats.touch",)):
            replies = [client.send(*words) for client in clients]
            assert [reply.error for reply in replies] == [""] * len(clients)
            waits += [reply.seconds for reply in replies]
    return max(waits)


@pytest.mark.parametrize("role", sample(1, ["follower", "leader"]))
@pytest.mark.parametrize("command", sample(1, ["seats.book", "book"]))
def test_a_long_pipeline_gets_its_results_and_leaves_room(cluster, role, command):
    term, client = cluster.leader().info["term"], cluster.client(getattr(cluster, role)())
    replies = [client.send(command) for _ in range(COUNT)]
    assert longest_wait(cluster, replies[-1]) < 0.7
    assert [reply.result() for reply in replies] == list(range(1, COUNT + 1))
    assert replies[-1].seconds < 1.2 * COUNT * CALL_SECONDS
    assert cluster.leader().info["term"] == term


@pytest.mark.parametrize("command", ["book", "seats.book"])
def test_a_programs_own_calls_keep_their_order_and_leave_room(cluster, command):
    host = cluster.follower().host
    calls = [host.request_async(command) for _ in range(COUNT)]
    assert longest_wait(cluster, calls[-1]) < 0.7
    assert [cluster.wait(call) for call in calls] == list(range(1, COUNT + 1))


def test_a_pipeline_of_slow_reads_leaves_room_on_a_single_node():
    with Cluster(1, prepare=prepare, machines=[Seats]) as cluster:
        client = cluster.client()
        replies = [client.send("look") for _ in range(COUNT)]
        assert longest_wait(cluster, replies[-1]) < 0.5
        assert all(reply.result() == 1 for reply in replies)


@pytest.mark.parametrize("command", ["book", "seats.book"])
def test_the_backlog_of_many_clients_causes_no_errors(cluster, command):
    clients = [cluster.client(cluster.follower()) for _ in range(30)]
    replies = [client.send(command) for client in clients for _ in range(COUNT // 30)]
    longest_wait(cluster, replies[-1])
    assert sorted(reply.result() for reply in replies) == list(range(1, COUNT + 1))


@pytest.mark.parametrize("command", ["book", "look"])
def test_commands_behind_one_slow_handler_do_not_time_out(cluster, command):
    slow = cluster.client(cluster.follower()).send(command, 4)
    assert longest_wait(cluster, slow) > ANSWER_SECONDS_MAX
    assert slow.result() == 1


def test_a_node_that_catches_up_lets_its_commands_wait(cluster):
    lagging, client = cluster.follower(), cluster.client()
    reader, writer = cluster.client(lagging), cluster.client(lagging)
    cluster.pause(lagging, which="serving")
    for _ in range(100):
        client.call("book", 0.04)
    cluster.resume()
    read, written = reader.send("exists", "booked"), writer.send("book")
    assert (read.result(), written.result()) == (1, 101)
    assert written.seconds > ANSWER_SECONDS_MAX


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_whole_backlog_fails_in_time_without_a_majority(cluster, role):
    node = getattr(cluster, role)()
    client = cluster.client(node)
    cluster.cut(node)
    replies = [client.send("book") for _ in range(500)]
    calls = [node.host.request_async("book") for _ in range(500)]
    cluster.run(ANSWER_SECONDS_MAX)
    assert all(reply.done() and reply.error for reply in replies)
    assert all(call.done() and isinstance(call.value, Unavailable) for call in calls)


def test_a_stopping_node_refuses_its_programs_backlog(cluster):
    node = cluster.follower()
    calls = [node.host.request_async("book") for _ in range(COUNT)]
    cluster.wait(calls[0])
    cluster.stop(node)
    refused = [call for call in calls if isinstance(call.value, TryAgain)]
    assert refused
    assert cluster.client().call("book") == COUNT - len(refused) + 1
