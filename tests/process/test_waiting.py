"""Blocking commands on several real nodes."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any

import pytest
import redis

from tests.process.cluster import PATIENT, Cluster, Node, cluster, eventually

PROGRAM = '''
from pyraft_fast import raft
from pyraft_fast.worker.waiting import Wait, may_wait


@may_wait
def wait_for(node, words):
    """WAIT_FOR job: until it is done."""
    jobs = node.data.get("jobs", {})
    return "done" if words[1] in jobs else Wait(["jobs"], seconds=20, otherwise="late")


def finish(node, words):
    node.data.setdefault("jobs", {})[words[1]] = 1
    return 1


node = raft.make_default_node()
node.worker.handler["wait_for"] = [wait_for, "r", 1, 1]
node.worker.handler["finish"] = [finish, "we", 1, 1]
raise SystemExit(node.run())
'''


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("waiting")
    (folder / "program.py").write_text(PROGRAM)
    with cluster(folder, 3, *PATIENT, program=[str(folder / "program.py")]) as made:
        yield made


class Caller:
    """Runs one command in a thread, on its own connection."""

    def __init__(self, node: Node, *words: Any) -> None:
        self.client = node.client(socket_timeout=30)
        self.words = words
        self.answer: Any = None
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        try:
            answer = self.client.execute_command(*self.words)
            self.answer = list(answer) if isinstance(answer, tuple) else answer
        except redis.RedisError as error:
            self.answer = error

    def result(self) -> Any:
        self.thread.join(30)
        assert not self.thread.is_alive(), self.words
        self.client.close()
        return self.answer


def waiting(node: Node, count: int) -> None:
    eventually(lambda: node.info("clients")["blocked_clients"] == str(count), what=node.text)


@pytest.mark.process
def test_an_element_wakes_who_waits_longest_on_any_node(three: Cluster) -> None:
    first, second, third = three.nodes
    callers = []
    for count in range(1, 4):
        callers.append(Caller(second, "BLPOP", "queue", 0))
        waiting(second, count)
    with first.client() as client:
        for number, caller in enumerate(callers):
            client.rpush("queue", number)
            assert caller.result() == ["queue", str(number)]
        assert client.exists("queue") == 0
    many = [Caller(node, "BRPOP", "other", "queue", 20) for node in three.nodes for _ in range(4)]
    for node in three.nodes:
        waiting(node, 4)
    with third.client() as client:
        client.rpush("queue", *range(12))
    assert sorted(int(caller.result()[1]) for caller in many) == list(range(12))


@pytest.mark.process
def test_what_was_taken_for_a_client_that_is_gone_is_put_back(three: Cluster) -> None:
    first, second, _ = three.nodes
    for number in range(5):
        key = f"left:{number}"  # an element that is put back late must not reach the next round
        gone = second.client()
        gone.connection_pool.get_connection().send_command("BLPOP", key, 0)
        waiting(second, 1)
        gone.close()
        with first.client() as client:
            client.rpush(key, "a", "b")
            eventually(lambda client=client, key=key: client.lrange(key, 0, -1) == ["a", "b"])
            client.delete(key)
        waiting(second, 0)


@pytest.mark.process
def test_a_programs_own_command_waits(three: Cluster) -> None:
    first, second, third = three.nodes
    callers = [Caller(node, "wait_for", "job") for node in (second, third)]
    waiting(second, 1)
    waiting(third, 1)
    with first.client() as client:
        client.execute_command("finish", "another")
        waiting(second, 1)
        client.execute_command("finish", "job")
    assert [caller.result() for caller in callers] == ["done", "done"]


@pytest.mark.process
def test_who_waits_waits_on_when_the_leader_dies(three: Cluster) -> None:
    leader = three.leader()
    node, other = [node for node in three.nodes if node is not leader]
    caller = Caller(node, "BLPOP", "later", 0)
    waiting(node, 1)
    leader.kill()
    three.leader()
    with other.client() as client:
        eventually(lambda: client.rpush("later", "x"))
    assert caller.result() == ["later", "x"]
    leader.start()
    three.wait_ready()


@pytest.mark.process
def test_a_client_that_waits_may_be_told_to_go_on(three: Cluster) -> None:
    node = three.nodes[0]
    for reason, answer in ((("TIMEOUT",), None), ((), None), (("ERROR",), redis.ResponseError)):
        caller = Caller(node, "BLPOP", "nothing", 0)
        waiting(node, 1)
        with node.client() as client:
            (nid,) = [one["id"] for one in client.client_list() if one["flags"] == "b"]
            assert client.execute_command("CLIENT", "UNBLOCK", nid, *reason) == 1
            assert client.execute_command("CLIENT", "UNBLOCK", nid, *reason) == 0
        said = caller.result()
        assert said is answer if answer is None else str(said).startswith("UNBLOCKED")
