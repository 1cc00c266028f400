"""A follower that is slow to confirm a handler's write delays replies, and does not fail them."""

import pytest

from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast._server.digests.held_replies import HELD_SECONDS_MAX
from tests.sim.cluster import Cluster


def visit(node, words):
    return node.call("incr", "visits")


def prepare(node):
    node.worker.handler["visit"] = [visit, "we", 0, 0]


@pytest.fixture
def cluster():
    with Cluster(prepare=prepare) as cluster:
        cluster.run_until(lambda: not cluster.client().send("visit").error)
        cluster.client().call("set", "banner", "sale")
        yield cluster


def leave_one_busy(cluster):
    """Stop one follower, and pause the program of the other. Returns the leader and that one."""
    leader, (down, busy) = cluster.leader(), cluster.followers()
    cluster.stop(down)
    cluster.pause(busy, which="serving")
    return leader, busy


def codes_of(cluster, replies):
    cluster.run_until(lambda: replies[-1].done(), seconds=HELD_SECONDS_MAX + 1)
    return [reply.error.partition(" ")[0] or reply.result() for reply in replies]


def test_replies_and_messages_wait_for_a_busy_follower(cluster, monkeypatch):
    subscriber = cluster.client(cluster.leader())
    subscriber.call("subscribe", "news")
    leader, busy = leave_one_busy(cluster)
    warnings = []
    monkeypatch.setattr(leader.host, "log_warn", warnings.append)
    writer, reader = cluster.client(leader), cluster.client(leader)
    replies = [writer.send("visit"), writer.send("publish", "news", "hello")]
    cluster.run(0.1)
    replies.append(reader.send("get", "banner"))

    cluster.run(HELD_SECONDS_MAX - 5)
    assert not any(reply.done() for reply in replies) and not subscriber.messages
    assert cluster.client(leader).info()["raft_digests_late"] == busy.nid
    assert sum(f"waiting for node {busy.nid} to confirm" in text for text in warnings) == 1

    cluster.resume(busy)
    assert codes_of(cluster, replies) == [2, 1, "sale"]
    cluster.run_until(lambda: subscriber.messages == [["message", "news", "hello"]])
    cluster.run_until(lambda: not leader.info["digests_late"])


def test_each_reply_of_a_pipeline_gets_its_own_error_in_the_end(cluster):
    leader, busy = leave_one_busy(cluster)
    client = cluster.client(leader)
    expected = [
        (["visit"], "UNCERTAIN"),
        (["get", "banner"], "TRYAGAIN"),
        (["incr", "n"], "UNCERTAIN"),
        (["ping"], "PONG"),
        (["nosuch"], "ERR"),
        (["multi"], "OK"),
        (["get", "visits"], "QUEUED"),
        (["exec"], "TRYAGAIN"),
        (["multi"], "OK"),
        (["visit"], "QUEUED"),
        (["exec"], "UNCERTAIN"),
        (["lpush", "banner", "x"], "UNCERTAIN"),  # WRONGTYPE would say something about the data
        (["get", "visits"], "TRYAGAIN"),
    ]
    replies = [client.send(*words) for words, _ in expected]
    assert codes_of(cluster, replies) == [code for _, code in expected]
    assert HELD_SECONDS_MAX <= replies[0].seconds <= HELD_SECONDS_MAX + 1

    cluster.resume(busy)
    assert client.call("get", "visits") == "3"


def test_a_subscriber_that_would_miss_a_message_is_disconnected(cluster):
    subscriber, idle = cluster.client(cluster.leader()), cluster.client(cluster.leader())
    subscriber.call("subscribe", "news")
    idle.call("subscribe", "sports")
    leader, _ = leave_one_busy(cluster)
    writer = cluster.client(leader)
    codes_of(cluster, [writer.send("visit"), writer.send("publish", "news", "hello")])
    cluster.run_until(lambda: subscriber.is_closed)
    assert not subscriber.messages
    assert idle.call("ping") == ["pong", ""]


def test_replies_fail_as_soon_as_others_do_without_a_majority(cluster):
    leader, busy = leave_one_busy(cluster)
    client = cluster.client(leader)
    replies = [client.send("visit"), client.send("get", "banner")]
    cluster.run(0.1)
    cluster.kill(busy)
    assert codes_of(cluster, replies) == ["UNCERTAIN", "TRYAGAIN"]
    assert replies[-1].seconds <= ANSWER_SECONDS_MAX
    assert client.call("ping") == "PONG"
