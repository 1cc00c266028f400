"""Clients that wait at a node which is cut off are sent away, but not by a mere failover."""

import pytest

from tests.sim.cluster import Cluster
from tests.support.samples import sample

SENT_AWAY_SECONDS = (11.8, 14.0)  # docs/limits.md: about 12 s


@pytest.mark.parametrize("role", sample(1, ["leader", "follower"]))
def test_waiting_clients_leave_a_node_that_is_cut_off(cluster: Cluster, role: str) -> None:
    node = cluster.leader() if role == "leader" else cluster.follower()
    worker, reader, subscriber, idle = (cluster.client(node) for _ in range(4))
    subscriber.call("subscribe", "news")
    job = worker.send("blpop", "jobs", 0)
    event = reader.send("xread", "block", 0, "streams", "events", "$")
    own = node.host.request_async("blpop", "own", 0)
    cluster.run_until(lambda: node.service.waits.count_parked() == 3)
    cluster.cut(node)
    earliest, latest = SENT_AWAY_SECONDS
    cluster.run(earliest)
    assert not (job.done() or event.done() or subscriber.is_closed)
    waiting = (worker, reader, subscriber)
    cluster.run_until(lambda: all(one.is_closed for one in waiting), latest - earliest)
    for reply in (job, event):
        with pytest.raises(ConnectionError):
            reply.result()
    assert idle.send("set", "heartbeat", 1).error.startswith("LOADING no leader")
    assert idle.call("ping") == "PONG"

    returned = cluster.client(node)  # as a client with only this address would
    returned.call("subscribe", "news")
    cluster.run_until(lambda: returned.is_closed, latest)

    cluster.heal()
    cluster.wait_ready()
    client = cluster.client()
    for key in ("jobs", "own"):
        client.call("rpush", key, "job")
    assert cluster.wait(own) == ["own", "job"]
    assert client.call("llen", "jobs") == 1
    cluster.cut(node)
    assert idle.send("get", "heartbeat").error.startswith("CLUSTERDOWN")


def test_a_worker_that_polls_keeps_waiting_through_a_short_outage(cluster: Cluster) -> None:
    node = cluster.follower()
    worker = cluster.client(node)
    cluster.cut(node)
    assert worker.call("brpop", "jobs", 1) is None
    job = worker.send("brpop", "jobs", 30)
    cluster.run(5)
    cluster.client().call("rpush", "jobs", "job")
    cluster.heal()
    assert job.result() == ["jobs", "job"]


def test_a_stopping_node_closes_waiting_clients_but_tells_our_own(cluster: Cluster) -> None:
    node = cluster.follower()
    worker, ours = cluster.client(node), cluster.client(node)
    ours.call("client", "setinfo", "errors", "detailed")
    closed, told = worker.block("brpop", "jobs", 0), ours.block("brpop", "jobs", 0)
    cluster.stop(node)
    with pytest.raises(ConnectionError):
        closed.result()
    assert told.error.startswith("TRYAGAIN")
