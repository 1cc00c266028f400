"""Streams on several real nodes: blocked readers, and which of them get new entries."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import redis

from tests.process.cluster import PATIENT, Cluster, Node, cluster
from tests.process.test_waiting import Caller, waiting


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("streams"), 3, *PATIENT) as made:
        yield made


def index(node: Node) -> int:
    return int(node.info()["raft_applied_index"])


@pytest.mark.process
def test_all_who_read_behind_the_newest_entry_get_the_next(three: Cluster) -> None:
    first, second, third = three.nodes
    with first.client() as client:
        client.xadd("news", {"n": 0}, "5-1")
        readers = [
            Caller(node, "XREAD", "BLOCK", 0, "STREAMS", "none", "news", "0", "$")
            for node in (second, second, third)
        ]
        waiting(second, 2)
        waiting(third, 1)
        client.xdel("news", "5-1")  # touches the stream, and adds nothing
        client.xadd("news", {"n": 1}, "6-1")
        for reader in readers:
            assert reader.result() == [["news", [("6-1", {"n": "1"})]]]


def group_reader(node: Node, key: str, consumer: str) -> Caller:
    words = ("GROUP", "group", consumer, "COUNT", 1, "BLOCK", 0, "STREAMS", key, ">")
    return Caller(node, "XREADGROUP", *words)


@pytest.mark.process
def test_who_waits_longest_at_a_node_gets_the_next_entry_of_a_group(three: Cluster) -> None:
    first, second, _ = three.nodes
    with first.client() as client:
        client.xgroup_create("queue", "group", "$", mkstream=True)
        readers = []
        for number in range(3):
            readers.append(group_reader(second, "queue", f"c{number}"))
            waiting(second, number + 1)
        assert client.xinfo_consumers("queue", "group") == []
        for number, reader in enumerate(readers, 1):
            client.xadd("queue", {"n": 0}, f"{number}-1")
            assert reader.result() == [["queue", [(f"{number}-1", {"n": "0"})]]]


@pytest.mark.process
def test_each_entry_is_for_one_consumer_wherever_they_wait(three: Cluster) -> None:
    with three.nodes[0].client() as client:
        client.xgroup_create("jobs", "group", "$", mkstream=True)
        readers = {
            f"c{number}": group_reader(three.nodes[number % 3], "jobs", f"c{number}")
            for number in range(9)
        }
        for node in three.nodes:
            waiting(node, 3)
        for number in range(1, 10):
            client.xadd("jobs", {"n": 0}, f"{number}-1")
        got = {name: reader.result()[0][1][0][0] for name, reader in readers.items()}
        pending = client.xpending_range("jobs", "group", "-", "+", 99)
        assert {one["consumer"]: one["message_id"] for one in pending} == got
        assert sorted(got.values()) == [f"{number}-1" for number in range(1, 10)]


@pytest.mark.process
def test_who_waits_for_a_group_is_told_when_it_goes(three: Cluster) -> None:
    first, second, _ = three.nodes
    for way, code in (("XGROUP DESTROY gone group", "NOGROUP"), ("DEL gone", "UNBLOCKED")):
        with first.client() as client:
            client.xgroup_create("gone", "group", "$", mkstream=True)
            words = ("GROUP", "group", "ann", "BLOCK", 0, "STREAMS", "gone", ">")
            readers = [Caller(second, "XREADGROUP", *words) for _ in range(3)]
            waiting(second, 3)
            client.execute_command(*way.split())
            for reader in readers:
                said = reader.result()
                assert isinstance(said, redis.ResponseError)
                assert str(said).startswith(code)


@pytest.mark.process
def test_reads_that_find_nothing_leave_no_entry_in_the_log(three: Cluster) -> None:
    node = three.nodes[1]
    with node.client() as client:
        client.xgroup_create("quiet", "group", "$", mkstream=True)
        client.ping()
        before = index(node)
        for _ in range(3):
            assert not client.xread({"quiet": "$"}, block=10)
            assert not client.xreadgroup("group", "ann", {"quiet": ">"}, block=10)
        assert index(node) == before


@pytest.mark.process
def test_one_consumer_that_takes_all_wakes_alone(three: Cluster) -> None:
    first, second, _ = three.nodes
    with first.client() as client:
        client.xgroup_create("bulk", "group", "$", mkstream=True)
        words = ("BLOCK", 0, "STREAMS", "bulk", ">")
        readers = []
        for number in range(3):
            group = ("GROUP", "group", f"c{number}")
            readers.append(Caller(second, "XREADGROUP", *group, *words))
            waiting(second, number + 1)
        for number, reader in enumerate(readers, 1):
            with client.pipeline() as pipe:
                pipe.xadd("bulk", {"n": 0}, f"{number}-1")
                pipe.xadd("bulk", {"n": 0}, f"{number}-2")
                pipe.execute()
            got = [entry[0] for entry in reader.result()[0][1]]
            assert got == [f"{number}-1", f"{number}-2"]
            waiting(second, 3 - number)
