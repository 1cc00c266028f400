"""A node that is out of memory: what it refuses, what still works, and which keys it evicts."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.eviction import Policy
from pyraft_fast._commands.growth import no_growth
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.link.memory_status import MemoryStatus
from pyraft_fast._server.memory.eviction import Evictor
from pyraft_fast._server.upgrades.agreement import Program, encode
from pyraft_fast._store.footprint import Footprint
from pyraft_fast._store.store import Store
from pyraft_fast.errors import OutOfMemory
from tests.unit.server.fake import Client, FakeLog, FakeNode, eventually, running, service

OOM = "-OOM command not allowed when used memory > 'maxmemory'."
ABORT = f"-EXECABORT Transaction discarded because of: {OOM[1:]}"
UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end"
KEY_BYTES = MIB // 100


class Usage:
    """Fakes the process's memory use: `bytes`, plus 1 MB per hundred keys."""

    def __init__(self) -> None:
        self.bytes = 10 * MIB
        self.node: FakeNode | None = None

    def __call__(self) -> int:
        keys = 0 if self.node is None else len(self.node.store.data)
        return self.bytes + keys * KEY_BYTES


@pytest.fixture
def usage(monkeypatch: pytest.MonkeyPatch) -> Usage:
    made = Usage()
    monkeypatch.setattr(Footprint, "used_bytes", made)
    return made


@pytest.fixture
def node(tmp_path: Path, usage: Usage) -> Iterator[FakeNode]:
    with running(tmp_path) as made:
        usage.node = made
        yield made


def fill(node: FakeNode, count: int, *more: str) -> None:
    with node.client() as client:
        for first in range(0, count, 500):
            lines = [" ".join([f"SET k{at} v", *more]) for at in range(first, first + 500)]
            assert client.ask(*lines) == ["OK"] * 500


def test_a_full_node_refuses_what_may_grow_and_nothing_else(node: FakeNode, usage: Usage) -> None:
    with node.client() as client:
        assert client.ask("SET a 1", "RPUSH l 1 2", "SET lock me", "INCR n") == ["OK", 2, "OK", 1]
        assert client.ask("CONFIG SET maxmemory 5mb") == "OK"
        assert client.ask("SET b 1", "GET a", "DEL a", "INCR n", "GET n", "EXPIRE n 100") == [
            OOM, "1", 1, OOM, "1", 1,
        ]  # fmt: skip
        assert client.ask("BLMOVE l m LEFT LEFT 1", "LPOP l", "BLPOP l 1") == [OOM, "1", ["l", "2"]]
        assert node.engine.calls.submit(["EVAL", UNLOCK, "1", "lock", "me"]).get() == 1
        with pytest.raises(OutOfMemory):
            node.engine.calls.submit(["EVAL", "redis.call('set', KEYS[1], 1)", "1", "k"]).get()
        once = f"RAFT.ONCE s 1 {10**15}"
        assert client.ask(f"{once} SET k v", "SELECT 3", "SET k v", "SELECT 0") == [
            OOM,
            "OK",
            OOM,
            "OK",
        ]
        assert client.ask("XGROUP CREATE s g $ MKSTREAM", "FUNCTION LIST") == [OOM, []]
        assert client.ask("SET", "EVAL x") != [OOM, OOM], "what is wrong with them comes first"
        assert client.ask("CONFIG SET maxmemory 1gb", "SET b 1") == ["OK", "OK"]


def test_a_full_node_refuses_transactions_that_may_grow(node: FakeNode, usage: Usage) -> None:
    with node.client() as client:
        client.ask("SET a 1", "CONFIG SET maxmemory 5mb")
        assert client.ask("MULTI", "GET a", "DEL a", "EXEC")[-1] == ["1", 1]
        assert client.ask("MULTI", "SET a 1", "EXEC")[1:] == [
            OOM,
            "-EXECABORT Transaction discarded because of previous errors.",
        ]
        client.ask("CONFIG SET maxmemory 0", "MULTI", "SET a 2", "DEL b")
        with node.client() as other:
            other.ask("CONFIG SET maxmemory 5mb")
        assert client.ask("EXEC", "EXISTS a") == [ABORT, 0]


def test_commands_of_a_program_may_grow_unless_they_say_otherwise(tmp_path: Path) -> None:
    made = FakeNode(tmp_path, memory_bytes_max=1)

    def keep(node: Any, words: Any) -> int:
        return len(words)

    @no_growth
    def forget(node: Any, words: Any) -> int:
        return len(words)

    made.worker.handler["keep"] = [keep, "we", 1, 1]
    made.worker.handler["forget"] = [forget, "we", 1, 1]
    made.engine.start()
    try:
        with made.client() as client:
            eventually(lambda: client.ask("SET a 1") == OOM)
            eventually(lambda: client.ask("FORGET a") == 2)
            assert client.ask("KEEP a") == OOM
        with pytest.raises(OutOfMemory):
            made.engine.calls.submit(["SET", "a", "1"]).get()
    finally:
        made.engine.stop()


def test_keys_are_evicted_until_memory_is_free_and_hot_ones_stay(
    node: FakeNode, usage: Usage
) -> None:
    with node.client() as client:
        assert client.ask("CONFIG SET maxmemory 40mb maxmemory-policy allkeys-lru") == "OK"
        fill(node, 2500)
        hot = [f"GET k{at}" for at in range(100)]
        eventually(lambda: usage() < 0.97 * 40 * MIB)
        for first in range(3000, 6000, 500):
            now = node.in_loop(lambda: service(node).replica.memory.limit.uses.now)
            eventually(lambda now=now: service(node).replica.memory.limit.uses.now > now)
            client.ask(*hot)
            lines = [f"SET k{at} v" for at in range(first, first + 500)]
            assert client.ask(*lines) == ["OK"] * 500, "nothing is refused"
        eventually(lambda: usage() <= 0.97 * 40 * MIB)
        assert len(node.store.data) > 2000, "and no more goes than has to"
        assert sum(f"k{at}" in node.store.data for at in range(100)) >= 80
        # A last eviction may still be on its way through the log.
        eventually(
            lambda: f"evicted_keys:{5500 - len(node.store.data)}\r\n" in client.ask("INFO stats")
        )


@pytest.mark.parametrize(
    ("lines", "answer"),
    [
        (["SET a 1"], "OK"),
        (["MULTI", "DEL a", "INCR a", "EXEC"], [0, 1]),
        (["EVAL return(redis.call(ARGV[1],KEYS[1])) 1 a incr"], 1),
    ],
)
def test_a_write_waits_while_there_are_keys_to_evict(
    node: FakeNode, lines: list[str], answer: object
) -> None:
    fill(node, 9000)
    with node.client() as client:
        lower = "CONFIG SET maxmemory 20mb maxmemory-policy allkeys-lru"
        assert client.ask(lower, *lines)[-1] == answer


def test_a_full_cache_warns_only_once_a_write_has_waited_in_vain(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    fill(node, 3000)
    monkeypatch.setattr(node, "log_warn", warnings.append)
    monkeypatch.setattr(Evictor, "remove", lambda *_: False)
    monkeypatch.setattr("pyraft_fast._commands.gate.EVICTION_WAIT_SECONDS", 0.05)
    with node.client() as client:
        client.ask("CONFIG SET maxmemory-policy allkeys-lru", "CONFIG SET maxmemory 20mb")
        eventually(lambda: node.command_gate.is_making_room)
        assert not warnings and not node.engine.status.info()["writes_refused"]
        assert client.ask("SET a 1") == OOM
        eventually(lambda: any("have not made room" in line for line in warnings))
        eventually(lambda: "its memory has reached" in node.engine.status.info()["writes_refused"])
        assert client.ask("CONFIG SET maxmemory 100mb", "SET a 1") == ["OK", "OK"]
        client.ask("CONFIG SET maxmemory 20mb")
        eventually(lambda: not node.engine.status.info()["writes_refused"])


def test_a_limit_below_what_is_used_removes_all_and_then_refuses(
    node: FakeNode, usage: Usage
) -> None:
    fill(node, 3000)
    with node.client() as client:
        assert client.ask("CONFIG SET maxmemory 20mb maxmemory-policy allkeys-random") == "OK"
        eventually(lambda: usage() <= 0.97 * 20 * MIB)
        assert 800 < len(node.store.data) < 1000
        assert client.ask("SET a 1") == "OK"
        client.ask("CONFIG SET maxmemory 5mb")
        eventually(lambda: client.ask("DBSIZE", "SET a 1") == [0, OOM])


def test_a_volatile_policy_without_such_keys_refuses(node: FakeNode, usage: Usage) -> None:
    fill(node, 1500)
    fill_ending = [f"SET e{at} v EX 1000" for at in range(500)]
    with node.client() as client:
        client.ask(*fill_ending)
        client.ask("CONFIG SET maxmemory 20mb maxmemory-policy volatile-ttl")
        eventually(lambda: client.ask("DBSIZE", "SET k1 v") == [1500, OOM])
        assert client.ask("EXISTS e1", "EXISTS k1") == [0, 1]


def test_listeners_hear_which_keys_went(node: FakeNode, usage: Usage) -> None:
    fill(node, 500)
    with node.client() as client, Client(node.engine.port) as listener:
        client.ask("CONFIG SET notify-keyspace-events Ee")
        listener.ask("SUBSCRIBE __keyevent@0__:evicted")
        client.ask("CONFIG SET maxmemory 5mb maxmemory-policy allkeys-lfu")
        heard = {listener.reply()[2] for _ in range(500)}
        assert heard == {f"k{at}" for at in range(500)}


def test_the_leader_counts_for_all_and_a_fuller_node_for_the_leader(
    tmp_path: Path, usage: Usage
) -> None:
    log = FakeLog()
    log.role = RoleStatus("follower", 0, "2", "127.0.0.1:1", True)
    with running(tmp_path, log) as node, node.client() as client:
        usage.node = node
        eventually(lambda: client.ask("SET a 1") == "OK")

        def tell(fill: MemoryStatus) -> None:
            note = encode(Program(2, {}, None, fill))
            node.in_loop(lambda: node.consensus().events.note("2", note))

        tell(MemoryStatus(True, 0))
        assert client.ask("SET a 1") == OOM
        tell(MemoryStatus(False, 0))
        assert client.ask("SET a 1") == "OK"
        fill(node, 1000)
        client.ask("CONFIG SET maxmemory 24mb maxmemory-policy allkeys-random")
        node.in_loop(
            lambda: node.consensus().events.role(RoleStatus("leader", 1, "1", "127.0.0.1:1", True))
        )
        log.append(b"", 0, kind=0)
        node.in_loop(node.consensus().pump)
        eventually(lambda: service(node).replica.role.role == "leader")
        assert len(node.store.data) == 1001, "there is room here"
        tell(MemoryStatus(False, 1000))
        eventually(lambda: len(node.store.data) < 960)


class Written:
    """A fake proposer that records writes."""

    def __init__(self) -> None:
        self.commands: list[tuple[int, list[str]]] = []

    def write(self, origin: Any, words: list[str], offset: int) -> None:
        self.commands.append((offset, words))


@pytest.mark.parametrize(
    ("policy", "which"), [("allkeys-random", "ALLKEYS"), ("volatile-ttl", "VOLATILE")]
)
def test_a_key_is_evicted_once(policy: str, which: str) -> None:
    """Keys whose eviction is in flight count as already gone."""
    store, written = Store(), Written()
    store.data["a"] = "1"
    store.set_deadline("a", 10**15)
    evicting = Evictor(store, written, 1)  # type: ignore[arg-type]
    evicting.remove(Policy.of(policy), 0.5, 5, None, lambda: None)
    evicting.remove(Policy.of(policy), 0.5, 5, None, lambda: None)
    assert written.commands == [(0, ["RAFT.EVICT", which, "a"])]


def test_other_databases_work_while_uses_are_noted(node: FakeNode, usage: Usage) -> None:
    with node.client() as client:
        client.ask("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu", "SELECT 3")
        assert client.ask("SET a 1", "OBJECT FREQ a", "GET a", "OBJECT FREQ a") == ["OK", 5, "1", 6]
        client.ask("SELECT 0", "CONFIG SET maxmemory-policy allkeys-lru")
        assert client.ask("SET a 1", "GET a", "OBJECT IDLETIME a") == ["OK", "1", 0]
        assert client.ask("OBJECT FREQ a").startswith("-ERR An LFU maxmemory policy is not")


@pytest.mark.parametrize(
    ("policy", "question", "steps", "answer"),
    [
        ("noeviction", "IDLETIME", 2, 0),
        ("allkeys-lru", "IDLETIME", 1, 0),
        ("allkeys-lfu", "FREQ", 1, 5),
    ],
)
def test_untracked_uses_are_refused_with_the_remedy(
    node: FakeNode, policy: str, question: str, steps: int, answer: int
) -> None:
    with node.client() as client:
        client.ask(f"CONFIG SET maxmemory-policy {policy}", "SET a 1")
        for _ in range(steps):
            advice = client.ask(f"OBJECT {question} a").partition("Send ")[2].partition(",")[0]
            assert client.ask(advice) == "OK"
        assert client.ask("SET b 1", f"OBJECT {question} b") == ["OK", answer]
