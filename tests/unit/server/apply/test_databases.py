"""Databases work as in Redis and match on every node. No client lands in database 0 by mistake."""

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.handlers.databases import database_0
from pyraft_fast._server.clients.features.watches import ClientWatches
from pyraft_fast._store.types import RedisSet
from tests.support.samples import sample
from tests.unit.commands.conftest import redis_client
from tests.unit.server.comparable_clients import talkers
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service

__all__ = ["redis_client"]

SCRIPT = (
    "redis.call('select',ARGV[1]);redis.call('set',KEYS[1],ARGV[2]);return(redis.call('dbsize'))"
)
WRITES = [
    "SET k {n}", "SET k2 {n} EX 1000", "APPEND k {n}", "DEL k", "INCR c", "SADD s {d}",
    "SREM s {d}",
    "RPUSH l {n}", "LPOP l", "HSET h f{d} {n}", "MOVE k {d}", "MOVE s {d}", "MOVE k2 {d}",
    "MOVE c 99", "SWAPDB {d} 0", "SWAPDB {d} {e}", "SWAPDB 0 77", "SWAPDB x 1", "COPY k k DB {d}",
    "COPY s k DB {d} REPLACE", "COPY k k3 DB {d}", "RENAME k k3", "FLUSHDB", "PERSIST k2",
    "EVAL " + SCRIPT + " 1 k {d} {n}",
]  # fmt: skip
READS = [
    "GET k", "DBSIZE", "SMEMBERS s", "KEYS *", "EXISTS k k2 k3 s c", "LRANGE l 0 -1", "HGETALL h",
    "SCAN 0 COUNT 1000", "TYPE k", "EXPIRETIME k3",
]  # fmt: skip


def scene(rng: random.Random, steps: int, clients: int) -> Iterator[tuple[int, str]]:
    """Yield random pairs of client number and command."""

    def line(lines: list[str]) -> str:
        return rng.choice(lines).format(n=rng.randrange(100), d=rng.randrange(4), e=2)

    for _ in range(steps):
        who, kind = rng.randrange(clients), rng.random()
        if kind < 0.2:
            yield who, f"SELECT {rng.randrange(4)}"
        elif kind < 0.25:
            yield who, rng.choice(["WATCH k s", "WATCH l c", "UNWATCH", "FLUSHALL", "RESET"])
        elif kind < 0.35:
            yield who, "MULTI"
            for _ in range(rng.randrange(6)):
                select = f"SELECT {rng.randrange(4)}"
                yield who, select if rng.random() < 0.3 else line(WRITES + READS)
            yield who, "EXEC"
        else:
            yield who, line(WRITES if rng.random() < 0.6 else READS)


def state(node: FakeNode) -> Any:
    return [
        *node.store.dump_items(),
        node.store.now_ms,
        service(node).replica.checks.monitor.running_digest.all,
    ]


@pytest.mark.parametrize("seed", sample(2, range(4)))
def test_answers_are_those_of_redis_and_all_nodes_have_the_same_data(
    tmp_path: Path, redis_client: Any, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A real Redis is the oracle for the replies. The first node is then the oracle for two more:
    one starts from its snapshot, and the other replays its log."""
    monkeypatch.setattr(ClientWatches, "second_passed", lambda self: None)  # so it logs no entries
    redis_client.flushall()
    port = redis_client.connection_pool.connection_kwargs["port"]
    log = FakeLog()
    with running(tmp_path / "a", log, digests="all") as node:
        with talkers(port, 3) as theirs, talkers(node.engine.port, 3) as ours:
            before: list[Any] = []
            for who, line in scene(random.Random(seed), 700, 3):
                wanted, found = theirs[who].ask(line), ours[who].ask(line)
                before.append((who, line, wanted))
                assert found == wanted, "\n".join(map(str, before[-60:]))
            ours[0].ask("SELECT 2")
            ours[0].ask("SET last 1")
        path = node.engine.requests.checkpoint(None).get()
        index = log.snapshots[-1][1]
        wanted_state = state(node)
    for name, snapshot in (("b", (path, index)), ("c", ("", 0))):
        log.snapshot_path, log.snapshot_index = snapshot
        with running(tmp_path / name, log, digests="all") as node:
            eventually(lambda: service(node).replica.log.applier.index == len(log.records))
            assert node.in_loop(lambda: state(node)) == wanted_state


def test_a_client_whose_select_is_refused_does_not_continue_in_database_0(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET k v", "GET k")  # the connection has now cached GET
        for refused in ("SELECT 16", "SELECT -1", "SELECT x", "SELECT", "SELECT 1 2"):
            answers = client.ask(refused, "GET k", "FLUSHDB", "WATCH k", "PING")
            assert [answer[:1] for answer in answers] == ["-", "-", "-", "-", "P"]
            answers = client.ask("MULTI", "DEL k", "EXEC")
            assert [answer[:10] for answer in answers] == ["OK", "-ERR the l", "-EXECABORT"]
            assert client.ask("SELECT 0", "GET k") == ["OK", "v"]
        assert client.ask("SELECT 3", "SELECT 16", "SET k other")[::2] == ["OK", "OK"]
        assert client.ask("RESET", "GET k") == ["RESET", "v"]


def test_a_client_that_selects_before_auth_does_not_continue_in_database_0(tmp_path: Path) -> None:
    with running(tmp_path, password="word") as node, node.client() as client:
        answers = client.ask("SELECT 1", "AUTH word", "SET k v", "SELECT 0", "DBSIZE")
        assert [answer if answer == 0 else answer[:4] for answer in answers] == [
            "-NOA", "OK", "-ERR", "OK", 0,
        ]  # fmt: skip


def test_a_database_in_the_middle_of_a_transaction_counts_for_what_follows(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("MULTI", "SET k 0", "SELECT 1", "SET k 1", "GET k")
        assert client.ask("DISCARD", "DBSIZE") == ["OK", 0]
        client.ask("MULTI", "SET k 0", "SELECT 1", "SET k 1", "GET k")
        assert client.ask("EXEC", "GET k") == [["OK", "OK", "OK", "1"], "1"]
        assert "db=1 " in client.ask("CLIENT INFO")
        client.ask("MULTI", "SELECT 2", "GET k", "SELECT 0")
        assert client.ask("EXEC", "GET k") == [["OK", None, "OK"], "0"]
        assert client.ask("MULTI", "SELECT 16", "SET k x", "EXEC")[3][:10] == "-EXECABORT"
        assert client.ask("GET k", "SELECT 0", "GET k")[1:] == ["OK", "0"]


def test_a_blocked_client_gets_elements_of_its_own_database(tmp_path: Path) -> None:
    with running(tmp_path) as node, talkers(node.engine.port, 4) as clients:
        for database, client in enumerate(clients[:3]):
            client.ask(f"SELECT {database}")
            client.line.send_command("BLPOP", "q", 10)
        eventually(lambda: node.in_loop(service(node).waits.count_parked) == 3)
        other = clients[3]
        for line in ("SELECT 1", "RPUSH q one", "SELECT 2", "SELECT 3", "RPUSH q two"):
            other.ask(line)
        assert clients[1].line.read_response() == ["q", "one"]
        other.ask("SWAPDB 3 2")
        assert clients[2].line.read_response() == ["q", "two"]
        other.ask("MOVE q 0")
        other.ask("RPUSH q three")
        other.ask("MOVE q 0")
        assert clients[0].line.read_response() == ["q", "three"]


def test_keys_expire_in_all_databases(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, talkers(node.engine.port, 1) as (client,):
        for database in (0, 1, 2):
            client.ask(f"SELECT {database}")
            client.ask("SET k v PX 50")
            client.ask("SET stays v")
        log.time_ms += 51
        eventually(lambda: node.in_loop(node.store.databases.count_keys) == 3)
        assert node.store.removed == 3


def test_handlers_of_a_program_work_in_database_0(tmp_path: Path) -> None:
    def put(node: Any, words: Any) -> int:
        node.data[words[1]] = words[2]
        return len(node.data)

    node = FakeNode(tmp_path)
    node.worker.handler["put"] = [database_0(put), "w", 2, 2]
    node.engine.start()
    try:
        with node.client() as client:
            assert client.ask("SELECT 1", "SET k 1", "PUT k 0", "GET k") == ["OK", "OK", 1, "1"]
            client.ask("MULTI", "PUT j 0", "SET j 1")
            assert client.ask("EXEC", "SELECT 0", "GET k") == [[2, "OK"], "OK", "0"]
            assert client.ask("GET j") == "0"
    finally:
        node.engine.stop()


def test_writes_that_change_nothing_need_no_log_in_any_database(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SELECT 1", "SET k v")
        for _ in range(64):
            client.ask("DEL none")
        before = len(log.records)
        assert client.ask("DEL none", "DEL none") == [0, 0]
        assert len(log.records) == before
        assert client.ask("DEL k", "SELECT 0", "DBSIZE") == [1, "OK", 0]  # a wrong guess


def test_reads_that_one_node_runs_make_no_difference(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ClientWatches, "second_passed", lambda self: None)
    log = FakeLog()
    look = "redis.call('select',1);return(redis.call('smembers','s'))"
    with (
        running(tmp_path / "a", log, digests="all") as node,
        talkers(node.engine.port, 1) as (client,),
    ):
        for line in ("SELECT 1", "SADD s a", "SELECT 2"):
            client.ask(line)
        both = [("SET", "k", "v"), ("EVAL_RO", look, 0)]  # the read runs within the entry
        client.line.send_packed_command(client.line.pack_commands(both))
        assert [client.line.read_response() for _ in both] == ["OK", ["a"]]
        wanted = node.in_loop(lambda: state(node))
    with running(tmp_path / "b", log, digests="all") as node:
        eventually(lambda: service(node).replica.log.applier.index == len(log.records))
        assert node.in_loop(lambda: state(node)) == wanted


def test_long_values_of_other_databases_come_back_from_a_snapshot(tmp_path: Path) -> None:
    log = FakeLog()
    members = [str(number) for number in range(70_000)]
    with running(tmp_path / "a", log) as node, node.client() as client:
        client.ask("SELECT 3", "SET text v", "SELECT 0", "SET text other")
        node.in_loop(lambda: node.store.databases.enter(3).put("set", RedisSet(members)))
        log.snapshot_path = node.engine.requests.checkpoint(None).get()
        log.snapshot_index = log.snapshots[-1][1]
    with running(tmp_path / "b", log) as node, node.client() as client:
        assert client.ask("DBSIZE", "SELECT 3", "DBSIZE", "SCARD set") == [1, "OK", 2, 70_000]


def test_info_shows_each_database(tmp_path: Path) -> None:
    with running(tmp_path) as node, talkers(node.engine.port, 1) as (client,):
        for line in ("SET a 1", "SELECT 5", "SET a 1 EX 100", "SET b 1"):
            client.ask(line)
        _, first, second = client.ask("INFO keyspace").splitlines()
        assert first == "db0:keys=1,expires=0,avg_ttl=0"
        assert 50_000 < int(second.removeprefix("db5:keys=2,expires=1,avg_ttl=")) < 101_000


def test_the_leader_decides_the_number_of_databases(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path / "a", log, databases=20) as node, node.client() as client:
        assert client.ask("SELECT 19") == "-ERR DB index is out of range"  # raises the level
        eventually(lambda: node.store.databases.count == 20)
        assert client.ask("SELECT 19", "SET k v", "MOVE k 20", "MOVE k 18") == [
            "OK",
            "OK",
            "-ERR DB index is out of range",
            1,
        ]
        assert client.ask("CONFIG GET databases") == ["databases", "20"]
        log.snapshot_path = node.engine.requests.checkpoint(None).get()
        log.snapshot_index = log.snapshots[-1][1]
        log.role = log.role._replace(role="follower")
    with running(tmp_path / "b", log, databases=1) as node, node.client() as client:
        assert client.ask("SELECT 18", "GET k", "SELECT 20")[1:] == [
            "v",
            "-ERR DB index is out of range",
        ]
