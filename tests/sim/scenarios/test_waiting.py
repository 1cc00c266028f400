"""Blocking commands, whose callers and writers use different nodes."""

from collections.abc import Iterator
from typing import Any

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._commands.blocking import Wait, may_take, may_wait
from pyraft_fast.errors import TryAgain
from pyraft_fast.node import RaftNode
from tests.sim.cluster import Cluster
from tests.support.samples import sample


@may_wait
def wait_for(node: Any, words: Any) -> Any:
    """WAIT_FOR job: until it is done."""
    return "done" if words[1] in node.data.get("done", {}) else Wait(["done"], 5, "late")


def finish(node: Any, words: Any) -> None:
    node.data.setdefault("done", {})[words[1]] = 1


@may_take(lambda words, seat: [["release", seat]])
def reserve(node: Any, words: Any) -> Any:
    """RESERVE: take a free seat, as soon as there is one."""
    seats = node.data.get("seats")
    return seats.pop() if seats else Wait(["seats"], takes=True)


@may_take(lambda words, seat: [["set", "given back by", words[0]]])
def borrow(node: Any, words: Any) -> Any:
    """`BORROW key`: like RESERVE, for a user who may use only some keys."""
    return reserve(node, words)


def release(node: Any, words: Any) -> None:
    node.data.setdefault("seats", []).append(words[1])
    node.data["released"] = str(int(node.data.get("released", 0)) + 1)


def add_handlers(node: RaftNode) -> None:
    node.worker.handler["wait_for"] = [wait_for, "r", 1, 1]
    node.worker.handler["finish"] = [finish, "we", 1, 1]
    node.worker.handler["reserve"] = [reserve, "we", 0, 0]
    node.worker.handler["borrow"] = [borrow, "we", 1, 1]
    node.worker.handler["release"] = [release, "we", 1, 1]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(prepare=add_handlers) as made:
        yield made


def test_an_element_goes_to_the_client_that_has_waited_longest(cluster: Cluster) -> None:
    first, second, _ = cluster.nodes
    replies = [cluster.client(second).block("blpop", "queue", 0) for _ in range(3)]
    client = cluster.client(first)
    for number, reply in enumerate(replies):
        client.call("rpush", "queue", number)
        assert reply.result() == ["queue", str(number)]
    assert client.call("exists", "queue") == 0


def test_each_element_reaches_one_client_on_any_node(cluster: Cluster) -> None:
    words = ("brpop", "other", "queue", 20)
    replies = [cluster.client(node).block(*words) for node in cluster.nodes * 4]
    assert cluster.client().info("clients")["blocked_clients"] == "4"
    cluster.client().call("rpush", "queue", *range(12))
    assert sorted(int(reply.result()[1]) for reply in replies) == list(range(12))


def test_a_wait_ends_on_time(cluster: Cluster) -> None:
    popping = cluster.client(cluster.follower()).send("blpop", "nothing", 3)
    waiting = cluster.client().send("wait_for", "job")
    assert (popping.result(), waiting.result()) == (None, "late")
    assert 3 <= popping.seconds < 3.01 and 5 <= waiting.seconds < 5.01


def leave_while_served(
    cluster: Cluster, taking: tuple[Any, ...], giving: tuple[Any, ...], user: str = ""
) -> None:
    """A blocked client disconnects while its command is on its way to the log."""
    node, writer = cluster.follower(), cluster.client()
    gone = cluster.client(node)
    if user:
        gone.call("auth", user, "any")
    gone.block(*taking)
    cluster.pause(node, which="serving")
    writer.call(*giving)
    cluster.run(0.1)
    cluster.resume()
    cluster.pause(node, which="consensus")  # holds up the command that the new element wakes
    cluster.run(0.01)
    gone.close()
    cluster.run(0.01)
    cluster.resume()
    cluster.run(0.5)
    assert node.info["waiting_clients"] == 0


def test_an_element_that_was_taken_for_a_departed_client_is_put_back(cluster: Cluster) -> None:
    leave_while_served(cluster, ("blpop", "queue", 0), ("rpush", "queue", "a", "b"))
    assert cluster.simulation.checks.effects[-1][-3:] == ["lpush", "queue", "a"]
    assert cluster.client().call("lrange", "queue", 0, -1) == ["a", "b"]


def test_may_take_gives_back_what_a_departed_client_took(cluster: Cluster) -> None:
    leave_while_served(cluster, ("reserve",), ("release", "12A"))
    client = cluster.client()
    assert client.call("get", "released") == "2"
    assert client.call("reserve") == "12A"


def test_give_back_gets_the_words_that_a_restricted_user_has_sent(cluster: Cluster) -> None:
    cluster.client().call("acl", "setuser", "ann", "on", "nopass", "~seats", "+@all")
    cluster.run(0.5)
    leave_while_served(cluster, ("borrow", "seats"), ("release", "12A"), user="ann")
    assert cluster.client().call("get", "given back by") == "borrow"


def test_may_take_serves_one_client_for_each_element(cluster: Cluster) -> None:
    client = cluster.client()
    first, second = (cluster.client(cluster.follower()).block("reserve") for _ in range(2))
    client.call("release", "12A")
    cluster.run(0.5)
    assert first.result() == "12A" and not second.done()
    client.call("release", "12B")
    assert second.result() == "12B"
    assert client.call("get", "released") == "2", "nothing was given back"


def test_a_handler_of_the_program_waits(cluster: Cluster) -> None:
    replies = [cluster.client(node).block("wait_for", "job") for node in cluster.followers()]
    cluster.client().call("finish", "another")
    cluster.run(0.5)
    assert not any(reply.done() for reply in replies)
    cluster.client().call("finish", "job")
    assert [reply.result() for reply in replies] == ["done", "done"]


def test_a_client_keeps_waiting_through_a_failover(cluster: Cluster) -> None:
    node, other = cluster.followers()
    reply = cluster.client(node).block("blpop", "later", 0)
    cluster.kill(cluster.leader())
    cluster.client(other).call("rpush", "later", "x")
    assert reply.result() == ["later", "x"]


@pytest.mark.parametrize("reason", [(), ("timeout",), ("error",)])
def test_client_unblock_ends_a_wait(cluster: Cluster, reason: tuple[str, ...]) -> None:
    blocked, operator = cluster.client(), cluster.client()
    number = blocked.call("client", "id")
    reply = blocked.block("blpop", "nothing", 0)
    (line,) = [one for one in operator.call("client", "list").splitlines() if "flags=b " in one]
    assert line.startswith(f"id={number} ")
    assert [operator.call("client", "unblock", number, *reason) for _ in range(2)] == [1, 0]
    assert reply.error.startswith("UNBLOCKED") if "error" in reason else reply.result() is None


class Jobs(Machine):
    waiting: list[int]

    @write
    def put(self, job: int) -> None:
        self.waiting.append(job)

    @write(waits=True)
    def take(self) -> int | None:
        if not self.waiting:
            self.wait(0.02)
        return self.waiting.pop(0)


@pytest.mark.parametrize("ending", sample(1, ["timeout", "unblock"]))
def test_a_job_that_arrives_in_the_last_moment_is_answered_or_stays(ending: str) -> None:
    with Cluster(machines=[Jobs]) as cluster:
        worker, operator = cluster.client(cluster.follower()), cluster.client(cluster.follower())
        client, worker_id, outcomes = cluster.client(), worker.call("client", "id"), set()
        for job in range(1, 25):
            reply = worker.block("jobs.take")
            cluster.run(0.008 + job / 2000 if ending == "timeout" else 0)
            client.send("jobs.put", job)
            if ending == "unblock":
                cluster.run(job / 4000)
                operator.call("client", "unblock", worker_id)
            outcomes.add(reply.result() is None)
            cluster.run(0.01)
            assert (reply.result() or client.call("jobs.take")) == job
        assert outcomes == {True, False}


def test_calls_that_arrive_together_share_one_dry_run() -> None:
    runs = []

    class Tickets(Machine):
        issued: int = 0

        @write(waits=True)
        def take(self) -> int:
            runs.append(self.issued)
            self.issued += 1
            return self.issued

    with Cluster(machines=[Tickets]) as cluster:
        clients = [cluster.client(cluster.leader()) for _ in range(20)]
        clients[0].call("tickets.take")
        runs.clear()
        replies = [client.send("tickets.take") for client in clients]
        assert sorted(reply.result() for reply in replies) == [*range(2, 22)]
        assert len(runs) < 25


@pytest.mark.from_source
def test_a_client_that_was_refused_and_left_does_not_hold_up_the_next(cluster, monkeypatch):
    node = cluster.follower()
    first, calls = cluster.client(node), node.service.front.calls
    first.block("blpop", "queue", 0)
    second = cluster.client(node).block("blpop", "queue", 0)

    def refuse(_, attempt, row):
        monkeypatch.undo()
        node.serving.after(0.001, attempt.future.set, TryAgain("no leader"))
        node.serving.after(0.002, attempt.waiter.abandon)

    monkeypatch.setattr(type(calls), "resume", refuse)
    cluster.client(cluster.leader()).call("rpush", "queue", "job")
    assert second.result() == ["queue", "job"]
