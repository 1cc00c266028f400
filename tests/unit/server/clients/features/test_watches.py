"""WATCH gives the same results as Redis, agrees on every node, and leaves no state behind."""

import random
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import redis

from pyraft_fast._base.limits import WATCH_BYTES_MAX
from pyraft_fast._commands.data.watch_entries import do_watch
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.variants import Variant
from pyraft_fast._legacy.commands.entries import as_replayed
from pyraft_fast._native import _entry
from pyraft_fast._server.clients.features.watches import ClientWatches
from pyraft_fast._server.upgrades.apply_stall import check_known
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._store import watches
from pyraft_fast._store.agreement import LEVEL_MIN, Agreement, HandlerVersion
from pyraft_fast._store.store import Store
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.watches import EXEC
from pyraft_fast.errors import TryAgain
from tests.support.samples import sample
from tests.unit.commands.conftest import newer_client, redis_client
from tests.unit.server.comparable_clients import Talker, talkers
from tests.unit.server.fake import FakeLog, FakeNode, eventually, raise_level, running, service

__all__ = ["newer_client", "redis_client"]

# Each changes something, or does not count as a change in Redis either.
CHANGES = [
    "SET s {n}", "SET s {n} NX", "SET s {n} XX", "APPEND s {n}", "DEL s", "DEL s u h", "GETDEL s",
    "EXPIRE s {n}00", "SADD u {d}", "SREM u {d}", "SPOP none", "SMOVE u v {d}", "SDIFFSTORE w none",
    "HSET h f {n}", "HDEL h f", "HSETNX h f {n}", "HINCRBY h n 1", "LPUSH l {n}", "LPOP l",
    "LREM l 0 none", "ZADD z {d} a", "ZADD z XX {d} b", "ZREM z a", "ZINCRBY z 1 b", "FLUSHALL",
    "RENAME s t", "COPY s t REPLACE", "SINTERSTORE v u v none", "INCR s", "LINSERT l BEFORE x y",
    "HSET h f 1", "HINCRBY h n 0", "LSET l 0 1", "RPOPLPUSH l l", "LREM l 9223372036854775807 1",
]  # fmt: skip
LOOKS = ["GET s", "SMEMBERS u", "HGETALL h", "LRANGE l 0 -1", "ZRANGE z 0 -1", "EXISTS s u v w"]
WATCHES = ["WATCH s", "WATCH u h", "WATCH l z", "WATCH t v", "WATCH w", "WATCH none s s"]
ENDS = ["UNWATCH", "DISCARD", "EXEC x", "RESET"]


def scene(rng: random.Random, steps: int, clients: int) -> Iterator[tuple[int, str]]:
    """Yield random pairs of client number and command. Most transactions are completed."""
    for number in range(1, steps):
        who = rng.randrange(clients)
        kind = rng.random()
        if kind < 0.3:
            yield who, rng.choice(WATCHES)
        elif kind < 0.5:
            yield who, rng.choice(CHANGES).format(n=number, d=rng.randrange(4))
        elif kind < 0.97:
            yield who, "MULTI"
            for _ in range(rng.randrange(4)):
                line = rng.choice(CHANGES if rng.random() < 0.4 else LOOKS)
                yield who, line.format(n=number, d=rng.randrange(4))
            yield who, "EXEC"
        else:
            yield who, rng.choice(ENDS)


@pytest.mark.parametrize("seed", sample(2, range(6)))
def test_verdicts_are_those_of_redis(tmp_path: Path, request: Any, seed: int) -> None:
    rng = random.Random(seed)
    redis_client = request.getfixturevalue("newer_client" if seed == 5 else "redis_client")
    redis_client.flushall()
    port = redis_client.connection_pool.connection_kwargs["port"]
    with (
        running(tmp_path) as node,
        talkers(port, 4) as theirs,
        talkers(node.engine.port, 4) as ours,
    ):
        raise_level(node)
        seen = {True: 0, False: 0}
        before: list[Any] = []
        for who, line in scene(rng, 800, 4):
            wanted, found = theirs[who].ask(line), ours[who].ask(line)
            before.append((who, line, wanted))
            if line == "EXEC":
                seen[wanted is None] += 1
            assert found == wanted, "\n".join(map(str, before[-60:]))
        assert min(seen.values()) > 30


def ended(client: Talker, key: str) -> bool:
    """Whether a transaction that sets `key` is aborted."""
    client.ask("MULTI")
    client.ask(f"SET {key} 1")
    return client.ask("EXEC") is None


def watch_before_it_ends(client: Talker, key: str) -> None:
    """Watch a key that lives for 50 ms, or for longer if Redis' real clock was faster than we."""
    for ms in (50, 500, 5000):
        client.ask(f"SET {key} v PX {ms}")
        client.ask(f"WATCH {key}")
        if client.ask(f"EXISTS {key}"):
            return
        client.ask("UNWATCH")
    raise AssertionError("the key always ended before it was watched")


def test_a_key_that_ends_breaks_its_watch_and_one_that_had_ended_does_not(
    tmp_path: Path, redis_client: Any
) -> None:
    port = redis_client.connection_pool.connection_kwargs["port"]
    log = FakeLog()
    with (
        running(tmp_path, log) as node,
        talkers(node.engine.port, 2) as ours,
        talkers(port, 2) as theirs,
    ):
        for clients in (ours, theirs):
            watch_before_it_ends(clients[0], "k")
        log.time_ms += 51
        until = time.monotonic() + 60
        while theirs[1].ask("EXISTS k"):
            assert time.monotonic() < until
        for clients in (ours, theirs):
            clients[1].ask("WATCH k")
            assert ended(clients[0], "a")
            assert not ended(clients[1], "b")


def test_a_change_that_is_undone_counts(tmp_path: Path) -> None:
    with running(tmp_path) as node, talkers(node.engine.port, 2) as (one, other):
        for first, then in (
            ("SET k 1", "DEL k"),
            ("SADD s b", "SREM s b"),
            ("RPUSH l b", "RPOP l"),
        ):
            other.ask("SADD s a")
            other.ask("RPUSH l a")
            one.ask("WATCH k s l")
            other.ask(first)
            other.ask(then)
            assert ended(one, "done"), first


def state(node: FakeNode) -> Any:
    """Read in the loop, because the applied index advances before the entry's commands run."""
    store = node.store
    return node.in_loop(lambda: [*store.dump_items(), store.now_ms])


def test_watch_gives_the_same_result_after_a_snapshot_or_a_replay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ClientWatches, "second_passed", lambda self: None)  # no periodic cleanup
    log = FakeLog()
    with running(tmp_path / "a", log) as node, talkers(node.engine.port, 4) as clients:
        writer = clients[3]
        for line in ("SADD whole a", "SADD before a", "SADD after a"):
            writer.ask(line)
        for client, key in zip(clients, ("whole", "before", "after"), strict=False):
            client.ask(f"WATCH {key}")
        writer.ask("SADD before b")
        writer.ask("SADD whole a")
        path = node.engine.requests.checkpoint(None).get()
        index = log.snapshots[-1][1]
        writer.ask("SADD after b")
        verdicts = [ended(client, f"of-{at}") for at, client in enumerate(clients[:3])]
        assert verdicts == [False, True, True]
        clients[0].ask("WATCH whole other")
        wanted = state(node)
    for name, snapshot in (("b", (path, index)), ("c", ("", 0))):
        log.snapshot_path, log.snapshot_index = snapshot
        with running(tmp_path / name, log) as node:
            eventually(lambda: service(node).replica.log.applier.index == len(log.records))
            assert state(node) == wanted


def test_a_snapshot_keeps_a_watch_in_an_empty_database(tmp_path: Path) -> None:
    """A node without the watch would abort a transaction that the others have run."""
    log = FakeLog()
    with running(tmp_path / "a", log) as node, talkers(node.engine.port, 1) as (client,):
        client.ask("SELECT 3")
        client.ask("WATCH k")
        log.snapshot_path = node.engine.requests.checkpoint(None).get()
        log.snapshot_index = log.snapshots[-1][1]
        assert not ended(client, "k")

    with running(tmp_path / "b", log) as node, node.client() as client:
        assert client.ask("SELECT 3", "GET k") == ["OK", "1"]


def test_handlers_and_random_numbers_work_in_a_watched_transaction(tmp_path: Path) -> None:
    log = FakeLog()

    def draw(node: Any, words: Any) -> str:
        node.data[words[1]] = drawn = str(node.random.random())
        return drawn

    def build(folder: str) -> Any:
        node = FakeNode(tmp_path / folder, log)
        node.worker.handler["draw"] = [draw, "w", 1, 1]
        return node

    node = build("a")
    node.engine.start()
    try:
        with talkers(node.engine.port, 1) as (client,):
            for line in ("SADD s a b c d e f", "WATCH s", "MULTI", "DRAW a", "SRANDMEMBER s"):
                client.ask(line)
            for line in ("DRAW b", "SPOP s", "LPUSH a x", "PING"):
                client.ask(line)
            told = client.ask("EXEC")
            assert told[0] != told[2]
            assert told[4].startswith("-WRONGTYPE ")
            assert told[5] == "PONG"
        wanted = state(node)
    finally:
        node.engine.stop()
    again = build("b")
    again.engine.start()
    try:
        eventually(lambda: service(again).replica.log.applier.index == len(log.records))
        assert state(again) == wanted
    finally:
        again.engine.stop()


def test_reads_that_one_node_runs_make_no_difference(tmp_path: Path) -> None:
    """They affect neither digests nor other clients' watches, however much they read."""
    log = FakeLog()
    fill = "for i=1,1100 do redis.call('sadd',KEYS[1]..i,'x') redis.call('sadd','s',i) end"

    def digest(node: FakeNode) -> Any:
        return node.in_loop(lambda: service(node).replica.checks.monitor.running_digest.all)

    with running(tmp_path / "a", log, digests="all") as node:
        with talkers(node.engine.port, 2) as (one, other):
            other.line.send_command("EVAL", fill, 1, "c")
            other.line.read_response()
            other.ask("WATCH s")
            for line in ("WATCH none", "MULTI", *(f"SMEMBERS c{at}" for at in range(1, 1101))):
                one.ask(line)
            one.ask("SMEMBERS s")
            assert len(one.ask("EXEC")) == 1101
            both = [("SET", "before", 1), ("SMEMBERS", "s")]  # the read runs within the entry
            one.line.send_packed_command(one.line.pack_commands(both))
            assert one.line.read_response() == "OK"
            assert len(one.line.read_response()) == 1100
            assert not ended(other, "done")
        eventually(lambda: service(node).replica.log.applier.index == len(log.records))
        wanted = digest(node)
    with running(tmp_path / "b", log, digests="all") as node:
        eventually(lambda: service(node).replica.log.applier.index == len(log.records))
        assert digest(node) == wanted
        assert node.data["done"] == "1"


def test_an_exec_without_an_answer_is_uncertain(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, talkers(node.engine.port, 1) as (client,):
        for line in ("WATCH k", "MULTI", "SET k 2"):
            client.ask(line)
        log.commit = False
        client.line.send_command("EXEC")
        eventually(lambda: log.kept)
        node.in_loop(lambda: node.consensus().events.ended("killed"))
        with pytest.raises(redis.ResponseError, match=r"^UNCERTAIN "):
            client.line.read_response()


def test_watches_that_nobody_needs_go(tmp_path: Path) -> None:
    with running(tmp_path) as node, talkers(node.engine.port, 4) as clients:
        for client, key in zip(clients, "abcd", strict=True):
            client.ask(f"WATCH {key}")
        known = node.store.watches
        assert len(known.dump()) == 4
        clients[0].ask("UNWATCH")
        clients[1].close()
        ended(clients[2], "x")
        eventually(lambda: [keys for _, keys in node.in_loop(known.dump)] == [["d"]])


def test_watched_keys_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with running(tmp_path) as node, talkers(node.engine.port, 3) as (one, two, three):
        half = "k" * (WATCH_BYTES_MAX // 2)
        assert one.ask(f"WATCH {half}") == "OK"
        assert one.ask(f"WATCH {half}2").startswith("-a client can watch at most 8,388,608 bytes")
        monkeypatch.setattr(watches, "WATCHES_BYTES_MAX", WATCH_BYTES_MAX)
        two.ask("WATCH b")
        three.ask(f"WATCH {half}")
        assert [ended(client, "x") for client in (one, two, three)] == [True, False, False]


def test_a_write_inside_exec_may_ask_for_what_only_others_can_run() -> None:
    batch = _entry.Batch()
    batch.add([EXEC, [1, 1, 1], [["set", "k", "v"], ["Price", "tea"]]], SYSTEM_TARGET)
    record = _entry.seal(_entry.KIND_COMMANDS, 5, 1, 1, 0, 0, 0, 1, batch.take())
    check_known(
        5, record, {"sell": HandlerVersion(1, 0, False), "1:exec": HandlerVersion(1, 0, False)}
    )
    with pytest.raises(CannotApply, match="handler 'price'"):
        check_known(5, record, {"price": HandlerVersion(1, 0, False)})


def test_a_watch_that_came_too_early_is_to_be_tried_again() -> None:
    """A new leader may accept it before the entry that raises the level."""
    node = SimpleNamespace(store=Store())
    with pytest.raises(TryAgain):
        watch = Variant.of(CommandSpec(watches.WATCH, do_watch))
        early = as_replayed(watch, 1, SYSTEM_TARGET, watches.WATCH)
        early.function(node, [watches.WATCH, [1, 1, 1], ["key"], True])
    node.store.agree(Agreement(level=LEVEL_MIN))
    assert do_watch(node, [watches.WATCH, [1, 1, 1], ["key"], True]) == "OK"
