"""Both clients against one node, through a connection that fails on demand."""

import random
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.data import once
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._server.clients.features import connection_commands
from pyraft_fast.client import _rules as rules
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    NoAuth,
    RaftException,
    Uncertain,
    WrongPass,
    WrongType,
)
from tests.unit.client.proxy import Proxy
from tests.unit.client.ways import WAYS
from tests.unit.server.fake import FakeNode, eventually, running, service

Make = Callable[..., Any]


class TooDear(RaftException):
    code = "TOODEAR"


class ProxiedNode:
    """A node, a proxy in front of it, and clients that know only the proxy's address."""

    def __init__(self, node: FakeNode, proxy: Proxy, way: str) -> None:
        self.node = node
        self.proxy = proxy
        self.way = way
        self.made: list[Any] = []
        info = node.engine.status.info

        def seen() -> dict[str, Any]:
            return {**info(), "members": [{"nid": "1", "addr": proxy.addr}]}

        node.engine.status.fetch_info = seen  # type: ignore[method-assign]

    def client(self, **options: Any) -> Any:
        self.made.append(WAYS[self.way](self.proxy.addr, **options))
        return self.made[-1]

    def lose_first(self, text: bytes) -> list[bytes]:
        """Have the proxy lose the next answer that contains `text`, and put it in the list."""
        lost: list[bytes] = []

        def loses(answer: bytes) -> bool:
            if lost or text not in answer:
                return False
            lost.append(answer)
            return True

        self.proxy.loses = loses
        return lost

    def sessions(self) -> dict[str, int]:
        return dict(self.node.store.databases.enter(once.SESSIONS).data)


@pytest.fixture(params=WAYS)
def scene(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ProxiedNode]:
    with running(tmp_path) as node, Proxy(node.engine.port) as proxy:
        made = ProxiedNode(node, proxy, request.param)
        try:
            yield made
        finally:
            for client in made.made:
                client.end()


def test_answers_that_are_lost_change_nothing(scene: ProxiedNode) -> None:
    """Each thread sees its own writes once, in order, though every fourth answer is lost."""
    rng, lost = random.Random(3), []

    def loses(answer: bytes) -> bool:
        if answer.startswith(b"%") or rng.random() > 0.25:  # greetings always get through
            return False
        lost.append(answer)
        return True

    scene.proxy.loses = loses
    client = scene.client()

    def count(name: int) -> list[int]:
        return [client.command("INCR", f"n{name}") for _ in range(60)]

    with ThreadPoolExecutor(5) as pool:
        assert list(pool.map(count, range(5))) == [list(range(1, 61))] * 5
    assert len(lost) > 10


def test_a_script_whose_answer_is_lost_runs_once(scene: ProxiedNode) -> None:
    client = scene.client()
    script = "return 'count ' .. redis.call('incr', KEYS[1])"
    library = f"#!lua name=counter\nredis.register_function('count', function(KEYS) {script} end)"
    client.command("FUNCTION", "LOAD", library)
    calls = {"EVAL": script, "EVALSHA": client.command("SCRIPT", "LOAD", script), "FCALL": "count"}
    for number, (name, code) in enumerate(calls.items(), 1):
        lost = scene.lose_first(b"count ")
        assert client.command(name, code, 1, "n") == f"count {number}"
        assert lost


def test_every_logged_command_for_data_counts_as_a_write(scene: ProxiedNode) -> None:
    names = [name for name, spec in SPECS.items() if spec.write and not name.startswith("raft.")]
    cluster = rules.ClusterState(scene.proxy.addr)
    described = zip(names, scene.client().command("COMMAND", "INFO", *names), strict=True)
    repeated = {name for name, about in described if not cluster.learn(name, [about]).is_write}
    assert repeated == {"script", "function"}  # loading the same code twice changes nothing


def test_a_write_that_was_held_back_does_not_happen_later(scene: ProxiedNode) -> None:
    client, began = scene.client(timeout=0.5), time.monotonic()
    assert client.command("INCR", "n", timeout=20) == 1
    scene.proxy.passes.clear()
    with pytest.raises(Uncertain, match=r"^INCR was not answered within 0.5 s: it may have"):
        client.command("INCR", "n")
    scene.node.log.time_ms += int((time.monotonic() - began) * 1000)  # it does not run by itself
    answers = len(scene.proxy.answers)
    scene.proxy.passes.set()
    eventually(lambda: any(b"TOOLATE" in each for each in scene.proxy.answers[answers:]))
    assert scene.node.data["n"] == "1"
    assert client.command("INCR", "n", timeout=20) == 2


def test_errors_are_ours_by_their_code_and_those_of_the_program(scene: ProxiedNode) -> None:
    def do_buy(node: Any, words: Any) -> None:
        raise TooDear(f"{words[1]} costs 5") if words[1] == "pen" else RaftException("none")

    scene.node.worker.handler["buy"] = [do_buy, "we", 1, 1]
    client, other = scene.client(errors=[TooDear]), scene.client()
    assert client.command("SET", "k", "v") == "OK"
    with pytest.raises(WrongType):
        client.command("LPUSH", "k", "v")
    with pytest.raises(TooDear, match=r"^pen costs 5$"):
        client.command("BUY", "pen")
    with pytest.raises(CommandError, match=r"^none$"):
        client.command("BUY", "ink")
    with pytest.raises(CommandError, match="unknown command 'SELL'"):
        client.command("SELL", "pen")
    with pytest.raises(CommandError, match="wrong number of arguments for 'buy'"):
        client.command("BUY")
    with pytest.raises(TooDear, match=r"^pen costs 5$"):
        other.command("BUY", "pen")
    with pytest.raises(ConfigError, match="needs a code of its own"):
        scene.client(errors=[RaftException])


def test_replies_reach_the_caller_unchanged(scene: ProxiedNode) -> None:
    client = scene.client()
    assert client.command("HSET", "h", "a", 1, "b", 2.5) == 2
    assert client.command("HGETALL", "h") == {"a": "1", "b": "2.5"}
    assert client.command("ZADD", "z", 1.5, "a") == 1
    assert client.command("ZINCRBY", "z", 1, "a") == 2.5
    assert client.command("SET", "bytes", b"\xff\x00") == "OK"
    assert client.command("GETDEL", "bytes").encode("utf-8", "surrogateescape") == b"\xff\x00"
    assert client.command("GETDEL", "bytes") is None
    assert client.command("EVAL", "return {1, {2, 'x'}, false}", 0) == [1, [2, "x"], None]
    assert len(client.command("GETRANGE", "none", 0, -1)) == 0
    long = "x" * 3_000_000
    assert client.command("SET", "long", long) == "OK"
    assert client.command("GETSET", "long", "") == long


def test_a_client_works_in_its_chosen_database(scene: ProxiedNode) -> None:
    client, other = scene.client(database=3), scene.client()
    assert client.command("INCR", "n") == client.command("INCR", "n") - 1 == 1
    assert (other.command("GET", "n"), client.command("GET", "n")) == (None, "2")
    with pytest.raises(CommandError, match="DB index is out of range"):
        scene.client(database=99).command("GET", "n")


def test_a_client_needs_the_right_password(tmp_path: Path) -> None:
    with running(tmp_path, password="right") as node, Proxy(node.engine.port) as proxy:
        for way in WAYS:
            made = ProxiedNode(node, proxy, way)
            right, wrong, none = (
                made.client(password="right"),
                made.client(password="wrong"),
                made.client(),
            )
            assert right.command("SET", "k", "v") == "OK"
            with pytest.raises(WrongPass):
                wrong.command("SET", "k", "v")
            with pytest.raises(NoAuth):
                none.command("SET", "k", "v")
            for client in made.made:
                client.end()


@pytest.mark.long
def test_a_blocked_call_may_outlast_the_silence_timeout(scene: ProxiedNode) -> None:
    timeout = 3  # long enough to reconnect after a stall of the machine
    client, other = scene.client(timeout=timeout, silence=0.2), scene.client()
    assert client.command("BLPOP", "queue", 0.5) is None
    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(client.command, "BLPOP", "queue", 0)
        try:
            until = time.monotonic() + timeout + 0.5
            eventually(lambda: time.monotonic() > until)
            assert other.command("RPUSH", "queue", "a", "b") == 2
            assert answer.result(20) == ["queue", "a"]
            assert client.command("XREAD", "BLOCK", 10, "STREAMS", "none", "$") is None
        finally:
            client.close()


def test_a_read_that_outlasts_the_silence_timeout_is_sent_again_only_once(
    scene: ProxiedNode,
) -> None:
    runs = []

    def do_report(node: Any, words: Any) -> str:
        runs.append(words)
        time.sleep(float(words[1]))  # the report's work
        return "done"

    scene.node.worker.handler["report"] = [do_report, "r", 1, 1]
    client = scene.client(silence=0.3, timeout=20)
    assert client.command("REPORT", 0.5) == "done"
    assert len(runs) <= 2
    with pytest.raises(ClusterDown, match="a longer `timeout` and `silence`"):
        client.command("REPORT", 1.2, timeout=0.8)


def test_a_blocked_call_gets_an_element_whose_reply_was_lost(scene: ProxiedNode) -> None:
    client, other = scene.client(silence=0.5), scene.client()
    lost = scene.lose_first(b"only")
    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(client.command, "BLPOP", "queue", 0)
        try:
            eventually(lambda: scene.node.in_loop(service(scene.node).waits.count_parked))
            assert other.command("RPUSH", "queue", "only") == 1
            assert answer.result(20) == ["queue", "only"]
        finally:
            client.close()
    assert lost


def test_a_connected_client_learns_of_new_members(
    scene: ProxiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "REFRESH_SECONDS", 0.0)
    client = scene.client(silence=0.5)
    assert client.command("INCR", "n") == 1
    with Proxy(scene.node.engine.port) as moved:
        info = scene.node.engine.status.info
        scene.node.engine.status.fetch_info = lambda: {
            **info(),
            "members": [{"nid": "1", "addr": moved.addr}],
        }
        state = getattr(client, "client", client)._cluster
        eventually(lambda: client.command("GET", "n") and moved.addr in map(str, state.members))
        scene.proxy.passes.clear()
        assert client.command("INCR", "n") == 2
        scene.proxy.passes.set()
        client.close()


def test_an_unreachable_member_is_skipped_or_named_in_the_error(scene: ProxiedNode) -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # bound, but not listening
        nowhere = f"127.0.0.1:{silent.getsockname()[1]}"
        with WAYS[scene.way]([nowhere], timeout=0.3) as client:
            for words in (("INCR", "n"), ("GET", "n")):
                with pytest.raises(ClusterDown, match=f"did not happen: no member.*{nowhere}"):
                    client.command(*words)
        with WAYS[scene.way]([nowhere, scene.proxy.addr]) as client:
            assert client.command("INCR", "n") == 1


def test_a_client_that_is_closed_ends_its_sessions(scene: ProxiedNode) -> None:
    client = scene.client()
    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(lambda _: client.command("INCR", "n"), range(40))) == [*range(1, 41)]
    assert 1 <= len(scene.sessions()) <= 4
    client.close()
    client.close()
    with pytest.raises(RaftException, match="closed"):
        client.command("INCR", "n")
    scene.node.log.time_ms += 60_000
    scene.client().command("INCR", "n")
    assert len(scene.sessions()) == 1


def test_commands_about_connections_are_refused(scene: ProxiedNode) -> None:
    client = scene.client()
    own = {"raft.once", "raft.end", "shutdown"}
    harmless = {"acl", "ping", "echo", "latency", "readonly", "readwrite", "slowlog"}
    harmless |= {"wait", "waitaof"}
    assert set(connection_commands.COMMANDS) - harmless == rules.REFUSED - own
    for name in ("MULTI", "subscribe", "SHUTDOWN"):
        with pytest.raises(CommandError, match="concerns one connection or node"):
            client.command(name)


def test_connections_may_end_at_rest(scene: ProxiedNode) -> None:
    client = scene.client()
    for count in range(1, 6):
        assert client.command("INCR", "n") == count
        with scene.node.client() as plain:
            assert plain.ask("CLIENT KILL TYPE normal") == 1


def test_a_client_reads_at_its_chosen_level(scene: ProxiedNode) -> None:
    assert scene.client(reads="max-age:500").command("GET", "n") is None
    assert scene.client(reads="local").command("GET", "n") is None
    with scene.node.client() as plain:
        levels = plain.ask("CLIENT LIST")
        assert "consistency=max-age:500" in levels and "consistency=local" in levels
    with pytest.raises(ConfigError, match="reads are linearizable, lease"):
        scene.client(reads="fast")


def test_threads_share_a_client(scene: ProxiedNode) -> None:
    """The client is closed while threads use it. Each call gets a reply or an error."""
    client = scene.client()
    told: list[BaseException] = []

    def count() -> None:
        try:
            while True:
                client.command("INCR", "n")
        except RaftException as error:
            told.append(error)

    counting = [threading.Thread(target=count) for _ in range(4)]
    for thread in counting:
        thread.start()
    eventually(lambda: int(scene.node.data.get("n", 0)) > 100)
    client.close()
    for thread in counting:
        thread.join()
    assert len(told) == 4
