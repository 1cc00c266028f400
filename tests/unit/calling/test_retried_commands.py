"""`node.retrying().call` answers as `node.call` does, and writes once through any outage."""

import asyncio
from datetime import date
from decimal import Decimal

import pytest

from pyraft_fast import Node, raft
from pyraft_fast.errors import CommandError, Unavailable
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
from tests.unit.calling.lost_answers import lose_answers
from tests.unit.client.ways import second_worker


class SoldOut(Exception):
    pass


@raft.write_handler
def sell(node, key: raft.Key, is_gift: bool = False):
    count = node.call("incr", key)
    if count > 4:
        raise SoldOut(count)
    return {"count": count, "terms": (is_gift, Decimal("1.50"), date(2030, 1, 2), b"\xff")}


@raft.write_handler
def nest(node):
    return node.retrying().sync.call("incr", "nested")


HANDLERS = [sell, nest]
COMMANDS = [
    ("sell", "pens", True),
    ("set", "text", "\N{PARTY POPPER}" * 500),
    ("getset", "text", b"\xff" * 500),
    ("getdel", "text"),
    ("zadd", "ranks", 1.5, "a", 2, "b"),
    ("zincrby", "ranks", 1, "a"),
    ("zpopmin", "ranks", 2),
    ("rpush", "jobs", {"id": 7, "is_new": True}, "x" * 500),
    ("blpop", "jobs", 1),
    ("lpop", "jobs", 2),
    ("lpop", "jobs", 2),
    ("sadd", "tags", "a"),
    ("spop", "tags", 1),
    ("eval", "return {1, redis.call('set', 'k', 'v')}", 0),
    ("get", "pens"),
]


@pytest.fixture
def cluster():
    with Cluster(handlers=HANDLERS) as made:
        yield made


@pytest.mark.parametrize("losses", [0, 2])
def test_answers_are_those_of_plain_calls_even_if_the_first_are_lost(cluster, losses):
    expected = [cluster.node.call(*words) for words in COMMANDS]
    cluster.node.call("flushall")
    for words, answer in zip(COMMANDS, expected, strict=True):
        lose_answers(cluster.node, losses)
        assert repr(cluster.node.retrying().sync.call(*words)) == repr(answer), words


def test_a_repeat_raises_the_exception_of_the_first_run(cluster):
    cluster.node.call("set", "pens", 4)
    lose_answers(cluster.node, 1)
    with pytest.raises(SoldOut, match="5"):
        cluster.node.retrying().sync.call("sell", "pens")


def test_a_call_outlasts_an_outage_unless_its_time_is_up(cluster):
    with cluster.cut(2, 3):
        patient = cluster.node.retrying(60).call("sell", "pens")
        with pytest.raises(Unavailable):
            cluster.node.retrying(10).sync.call("sell", "pens")
    assert patient.get()["count"] == 1


def test_a_misspelt_name_is_not_retried(cluster):
    with pytest.raises(CommandError, match="unknown command"):
        cluster.node.retrying().sync.call("sel", "pens")


def test_a_handler_cannot_send_a_retried_write(cluster):
    with pytest.raises(CommandError, match="a handler cannot send"):
        cluster.node.call("nest")
    cluster.pass_time(5)
    assert cluster.node.call("get", "nested") is None


def test_threads_and_coroutines_of_any_worker_can_call(tmp_path):
    async def sell_one(node):
        return await node.retrying().call("sell", "pens")

    owner = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, handlers=HANDLERS)
    owner.is_shared = True
    with owner, second_worker(owner) as worker:
        sales = [node.retrying().sync.call("sell", "pens") for node in (owner, worker)]
        sales += [asyncio.run(sell_one(node)) for node in (owner, worker)]
    assert [sale["count"] for sale in sales] == [1, 2, 3, 4]
