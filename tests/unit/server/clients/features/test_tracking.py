"""Client-side caching: invalidations match those of Redis, and no client keeps a stale value."""

import contextlib
import gc
import random
import re
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.data import strings
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.clients.features import tracking
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker
from tests.support.samples import sample
from tests.unit.commands.conftest import redis_client
from tests.unit.server.caching_clients import Cacher, Keeper
from tests.unit.server.fake import eventually, running, service

__all__ = ["redis_client"]


SETTINGS = [
    "CLIENT TRACKINGINFO", "CLIENT GETREDIR", "CLIENT CACHING YES", "CLIENT CACHING NO",
    "CLIENT CACHING x", "CLIENT TRACKING ON", "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTOUT", "CLIENT TRACKING OFF", "CLIENT TRACKING ON BCAST",
    "CLIENT TRACKING ON BCAST PREFIX a PREFIX b", "CLIENT TRACKING ON BCAST PREFIX ab",
    "CLIENT TRACKING ON BCAST PREFIX x PREFIX xy", "CLIENT TRACKING ON NOLOOP", "RESET",
    "CLIENT TRACKING ON PREFIX a", "CLIENT TRACKING ON OPTIN OPTOUT", "CLIENT TRACKING maybe",
    "CLIENT TRACKING ON BCAST OPTIN", "CLIENT TRACKING ON REDIRECT 999", "CLIENT TRACKING ON x",
    "CLIENT TRACKING ON REDIRECT", "CLIENT TRACKING ON REDIRECT x", "CLIENT TRACKING OFF", "GET a",
    "HELLO 3", "CLIENT TRACKING OFF",
]  # fmt: skip


@pytest.mark.parametrize("seed", range(3))
def test_clients_choose_as_in_redis(tmp_path: Path, redis_client: Any, seed: int) -> None:
    rng = random.Random(seed)
    port = redis_client.connection_pool.connection_kwargs["port"]
    redis_client.flushall()
    with running(tmp_path) as node, Cacher(node.engine.port) as ours, Cacher(port) as theirs:
        for _ in range(300):
            line = rng.choice(SETTINGS)
            found, wanted = ours.ask(line), theirs.ask(line)
            if not line.startswith("HELLO"):  # its reply has the connection id
                assert found == wanted, line


def deal(rng: random.Random, number: int) -> list[str]:
    """Random commands, whose writes really change their keys."""
    a, b = rng.choice("abcd"), rng.choice("abcd")
    return rng.choice(
        [
            [f"GET {a}"], [f"GET {a}"], [f"MGET {a} {b}"], [f"EXISTS {a}"], [f"STRLEN {b}"],
            [f"LRANGE l{a} 0 -1"], [f"SMEMBERS s{a}"], [f"SINTER s{a} s{b}"], [f"GETRANGE {a} 0 1"],
            [f"SET {a} {number}"], [f"MSET {a} {number} {b} {number}"], [f"DEL {a} {b}"],
            [f"APPEND {a} x"], [f"EXPIRE {a} 100"], [f"RPUSH l{a} {number}"], [f"LPOP l{a}"],
            [f"SADD s{a} {number}"], [f"SUNIONSTORE s{a} s{b} s{a}"], [f"RENAME {a} {b}"],
            ["MULTI", f"GET {a}", f"SET {b} {number}", f"GET {b}", "EXEC"], ["FLUSHALL"],
            [f"EVAL \"redis.call('set', KEYS[1], ARGV[1])\" 1 {a} {number}"],
            ["CLIENT CACHING YES", f"GET {a}"], ["CLIENT CACHING NO", f"GET {a}"],
        ]
    )  # fmt: skip


@pytest.mark.parametrize("seed", sample(1, range(3)))
def test_invalidations_match_those_of_redis(tmp_path: Path, redis_client: Any, seed: int) -> None:
    rng = random.Random(seed)
    port = redis_client.connection_pool.connection_kwargs["port"]
    redis_client.flushall()
    modes = ["ON", "ON OPTIN", "ON OPTOUT", "ON BCAST", "ON BCAST NOLOOP PREFIX a PREFIX s", "OFF"]
    with running(tmp_path) as node, contextlib.ExitStack() as clients:
        ours, theirs = (
            [
                clients.enter_context(Cacher(at, "HELLO 3", f"CLIENT TRACKING {mode}"))
                for mode in modes
            ]
            for at in (node.engine.port, port)
        )
        history: list[Any] = []
        for number in range(500):
            who, lines = rng.randrange(len(modes)), deal(rng, number)
            if "NOLOOP" in modes[who] and lines[0].startswith("EVAL"):
                continue  # Redis treats a client's script as a different client
            history.append((who, lines))
            for line in lines:
                ours[who].ask(line)
                theirs[who].ask(line)
            found, wanted = ([one.take() for one in side] for side in (ours, theirs))
            # Redis groups the broadcasts of one turn and sorts them alphabetically
            for told in (*found, *wanted):
                told[:] = sorted(key for _, keys in told for key in keys or ["all"])
            assert found == wanted, history[:-5:-1]


@pytest.mark.parametrize("seed", sample(2, range(4)))
def test_no_client_caches_a_stale_value(tmp_path: Path, seed: int) -> None:
    """Several clients have reads and writes in flight at the same time.

    The oracle is the writer's MGET. After a PING, all that a client still caches must match it.
    """
    rng = random.Random(seed)
    keys = [f"k{number}" for number in range(6)]
    with running(tmp_path) as node, contextlib.ExitStack() as clients:
        node.log.fault = lambda start, batch: rng.choice(["", "", "late"])
        keepers = [clients.enter_context(Keeper(node.engine.port)) for _ in range(3)]
        writer = clients.enter_context(node.client())
        for number in range(150):
            lines = [f"SET {rng.choice(keys)} {number}" for _ in range(rng.randint(1, 20))]
            writer.send(*lines)
            for keeper in keepers:
                keeper.read(rng.sample(keys, 3), rng.random() < 0.5)
            for _ in lines:
                writer.reply()
            if rng.random() < 0.3:
                now = dict(zip(keys, writer.ask("MGET " + " ".join(keys)), strict=True))
                for keeper in keepers:
                    keeper.ask("PING")
                    assert keeper.kept.items() <= now.items()
        assert any(keeper.kept for keeper in keepers)


def test_invalidations_can_be_redirected_to_another_connection(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as ear:
        number = ear.ask("CLIENT ID")
        ear.ask("SUBSCRIBE __redis__:invalidate")
        client.ask(f"CLIENT TRACKING ON REDIRECT {number}", "GET a", "SET a 1")
        assert ear.reply() == ["message", "__redis__:invalidate", ["a"]]
        client.ask("FLUSHALL")
        assert ear.reply() == ["message", "__redis__:invalidate", None]
        assert f" redir={number} " in client.ask("CLIENT LIST")
        ear.close()
        eventually(lambda: len(service(node).front.clients) == 1)
        client.ask("GET a", "SET a 2")
        assert client.ask("CLIENT TRACKINGINFO")[1] == ["on", "broken_redirect"]
        with Cacher(node.engine.port, "HELLO 3") as other, node.client() as third:
            number = third.ask("CLIENT ID")
            other.ask(f"CLIENT TRACKING ON REDIRECT {number}", "GET a")
            third.ask("QUIT")
            eventually(lambda: len(service(node).front.clients) == 2)
            client.ask("SET a 3")
            assert other.take() == [["tracking-redir-broken", number]]


def test_an_expired_key_is_invalidated(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET a 1 PX 1000")
        with Cacher(node.engine.port, "HELLO 3", "CLIENT TRACKING ON", "GET a") as cacher:
            node.log.time_ms += 2000
            client.ask("SET b 1")
            assert cacher.take() == [["invalidate", ["a"]]]


def test_a_key_that_expires_is_nobodys_own_change(tmp_path: Path) -> None:
    """It expires before an entry's first command, which may come from the client that caches it."""
    with running(tmp_path) as node, Cacher(node.engine.port) as cacher:
        cacher.ask("HELLO 3", "CLIENT TRACKING ON NOLOOP", "SET a 1 PX 1000", "GET a")
        cacher.ask(*(f"SET b{number} 1" for number in range(9)))
        node.log.time_ms += 2000
        cacher.ask("SET b 1")
        assert cacher.take() == [["invalidate", ["a"]]]


def test_noloop_skips_only_the_writes_of_its_own_connection(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, Cacher(node.engine.port) as cacher:
        cacher.ask("HELLO 3", "CLIENT TRACKING ON NOLOOP", "GET a")
        cacher.ask("SET a 1", "MULTI", "INCR n", "SET a 2", "EXEC")
        assert cacher.take() == []
        client.ask("SET a 3")
        assert cacher.take() == [["invalidate", ["a"]]]


@pytest.mark.parametrize("mode", ["NOLOOP", "NOLOOP BCAST"])
def test_noloop_still_invalidates_expired_keys(tmp_path: Path, mode: str) -> None:
    """Keys expire at the start of an entry, which may have fewer commands than the one before."""
    with running(tmp_path) as node, Cacher(node.engine.port, "HELLO 3") as cacher:
        cacher.ask("SET a 1 PX 1000", f"CLIENT TRACKING ON {mode}", "GET a")
        cacher.ask("MULTI", "SET b 1", "SET b 2", "SET b 3", "EXEC")
        node.log.time_ms += 2000
        cacher.send("SET b 4")
        eventually(lambda: node.data.get("b") == "4" or node.failures)
        assert not node.failures
        assert cacher.reply() == "OK"
        assert cacher.take() == [["invalidate", ["a"]]]


def test_writes_of_an_extra_worker_invalidate_keys(tmp_path: Path) -> None:
    with running(tmp_path) as node, Cacher(node.engine.port, "HELLO 3") as cacher:
        node.worker_map[2] = MergedWorker(None, BaseWorker(), RedisWorker())
        cacher.ask("CLIENT TRACKING ON", "GET a")
        assert node.engine.calls.submit(["set", "a", "1"], 2).get(10) is True
        assert cacher.take() == [["invalidate", ["a"]]]


def test_nothing_is_kept_of_clients_that_are_gone(tmp_path: Path) -> None:
    """A key that never changes may have had any number of readers."""
    with running(tmp_path) as node, Cacher(node.engine.port, "CLIENT TRACKING ON") as stays:
        front = service(node).front

        def known() -> int:
            tracked = [one for one in gc.get_objects() if type(one) is tracking.TrackedClient]
            return sum(one.connection.front is front for one in tracked)

        with Cacher(node.engine.port, "HELLO 3", "CLIENT TRACKING ON", "GET a"):
            assert known() == 2
        eventually(lambda: gc.collect() >= 0 and known() == 1)
        assert stays.ask("SET a 1") == "OK"


def test_the_oldest_keys_are_invalidated_past_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tracking, "TRACKED_BYTES_MAX", 3 * (tracking.TRACKED_BYTES + 1))
    with running(tmp_path) as node:
        reads = [f"GET {key}" for key in "abcde"]
        with Cacher(node.engine.port, "HELLO 3", "CLIENT TRACKING ON", *reads) as cacher:
            assert cacher.take() == [["invalidate", ["a"]], ["invalidate", ["b"]]]


def test_all_keys_are_invalidated_when_a_node_may_miss_entries(tmp_path: Path) -> None:
    path = str(tmp_path / "raft_1_1_40.dat")
    write_snapshot(path, Meta(9, 40, 1, 1, b"", {}, 0), [])
    with running(tmp_path / "node") as node, Cacher(node.engine.port) as cacher:
        cacher.ask("HELLO 3", "CLIENT TRACKING ON", "GET a")
        node.in_loop(lambda: service(node).replica.log.loader.load(path, None))
        eventually(lambda: not service(node).front.gate.loading)
        assert cacher.take() == [["invalidate", None]]
        lost = RoleStatus("candidate", 2, "", "", False)
        node.in_loop(lambda: node.consensus().events.role(lost))
        assert cacher.take() == [["invalidate", None]]


def test_without_such_clients_handlers_run_as_they_are(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:

        def is_plain() -> bool:
            client.ask("SET a 1")
            return (
                service(node).replica.agreement.dispatch_table.logged["SET"].function
                is strings.do_set
            )

        assert is_plain()
        with Cacher(node.engine.port, "HELLO 3", "CLIENT TRACKING ON"):
            assert not is_plain()
            assert re.search(r" flags=t .* redir=0 ", client.ask("CLIENT LIST"))
        eventually(is_plain)


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_key_that_its_own_read_evicts_does_not_stay_cached(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, in_transaction: bool
) -> None:
    monkeypatch.setattr(tracking, "TRACKED_BYTES_MAX", 3 * (tracking.TRACKED_BYTES + 1))
    with running(tmp_path) as node, Keeper(node.engine.port) as first:
        first.read(["a", "b", "c"], together=False)
        with Keeper(node.engine.port) as second:
            second.read(["a"], in_transaction)
            first.ask("SET a new")
            second.take()
            assert "a" not in second.kept


READ = "\"return redis.call('GET', ARGV[1])\" 1 named"
READ_AND_SET = "EVAL \"redis.call('GET', 'a'); return redis.call('INCR', 'a')\" 0"


@pytest.mark.parametrize(
    "lines",
    [
        ["CLIENT TRACKING ON", f"EVAL {READ} a"],
        ["CLIENT TRACKING ON", f"EVAL_RO {READ} a"],
        ["CLIENT TRACKING ON", "MULTI", f"EVAL {READ} a", "EXEC"],
        ["CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES", f"EVAL {READ} a", f"EVAL {READ} b"],
        ["ACL SETUSER u on >p ~* +@all -del", "AUTH u p", "CLIENT TRACKING ON", f"EVAL {READ} a"],
    ],
)
def test_the_keys_that_a_script_reads_are_tracked(tmp_path: Path, lines: list[str]) -> None:
    with (
        running(tmp_path) as node,
        node.client() as other,
        Cacher(node.engine.port, "HELLO 3", *lines) as client,
    ):
        other.ask(f"EVAL {READ} b", "MSET a 1 b 1 named 1")
        assert client.take() == [["invalidate", ["a"]]]


@pytest.mark.parametrize("lines", [[READ_AND_SET], ["MULTI", READ_AND_SET, "EXEC"]])
def test_a_script_that_changes_what_it_has_read_answers_first(
    tmp_path: Path, lines: list[str]
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("HELLO 3", "CLIENT TRACKING ON")
        assert "invalidate" not in str(client.ask(*lines))
        assert client.reply() == ["invalidate", ["a"]]


@pytest.mark.parametrize("option", ["", "BLOCK 0"])
def test_a_read_that_may_block_is_tracked(tmp_path: Path, option: str) -> None:
    with (
        running(tmp_path) as node,
        node.client() as other,
        Cacher(node.engine.port, "HELLO 3", "CLIENT TRACKING ON", "XADD s 1-1 f v") as client,
    ):
        assert client.ask(f"XREAD {option} STREAMS s 0") == ["s", [["1-1", ["f", "v"]]]]
        other.ask("XADD s 2-1 f v")
        assert client.take() == [["invalidate", ["s"]]]
