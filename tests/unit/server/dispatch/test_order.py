"""Pipelined commands that take different paths are neither reordered nor left unanswered."""

import socket
import threading
import time
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.reads import queue as reads
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from pyraft_fast.future import Future
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service, time_out_after

NO_LEADER = RoleStatus("follower", 2, "", "", False)


def test_a_random_read_does_not_affect_the_next_write(tmp_path: Path) -> None:
    """Only one node runs the read, so it must not affect the write's random numbers."""
    log = FakeLog()
    members = " ".join(f"member{number}" for number in range(50))
    with running(tmp_path / "asked", log) as node, node.client() as client:
        assert client.ask(f"SADD s {members}") == 50
        for _ in range(8):
            client.ask("SRANDMEMBER s", "SPOP s", "SRANDMEMBER s 3", "SPOP s")
        asked = list(node.data["s"])
    with running(tmp_path / "other", log) as other, other.client() as client:
        assert client.ask("SCARD s") == len(asked)
        assert list(other.data["s"]) == asked


def test_other_threads_have_their_own_random_generator(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        mine = node.engine.thread.random
        inside = node.in_loop(lambda: node.engine.thread.random)
        assert mine is not inside
        assert inside is node.in_loop(lambda: node.engine.thread.random)


@pytest.mark.long
def test_long_local_answers_do_not_leave_commands_behind(tmp_path: Path) -> None:
    """With a fast reader the kernel accepts all output, so no callback resumes the connection."""
    with running(tmp_path) as node, node.client() as client:
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
        count = 300
        client.socket.sendall(b"COMMAND\r\n" * count)
        sizes = {len(client.reply()) for _ in range(count)}
        assert len(sizes) == 1
        assert client.ask("PING") == "PONG"


@pytest.mark.parametrize("level", ["local", "linearizable"])
def test_reads_wait_for_a_client_that_does_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, level: str
) -> None:
    """The replies far exceed the output limit. All must arrive in order as the client reads."""
    monkeypatch.setattr(bounds, "output_bytes_pause", 100_000)
    monkeypatch.setattr(bounds, "output_bytes_max", 16_000_000)
    with running(tmp_path, reads=level) as node, node.client() as client:
        node.in_loop(lambda: node.data.update(large="x" * 10_000_000, small="y"))
        count = 4096  # commands are taken 1024 at a time
        client.send(*["GET small" if number % 1024 else "GET large" for number in range(count)])
        clients = service(node).front.clients
        eventually(lambda: any(client.state.is_behind for client in list(clients.values())))
        sizes = [len(client.reply()) for _ in range(count)]
        assert sizes == [1 if number % 1024 else 10_000_000 for number in range(count)]
        assert client.ask("PING") == "PONG"


@pytest.mark.parametrize(
    "command",
    ["GETDEL k{}", "GETSET k{} x", "SET k{} x GET", "GETEX k{} PERSIST", "LPOP q", "RPOP q 1",
     "RPOPLPUSH q q", "LMOVE q q LEFT LEFT", "SPOP s 1", "ZPOPMAX z 1", "ZPOPMIN z"],
)  # fmt: skip
def test_writes_with_large_replies_wait_for_a_client_that_does_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setattr(bounds, "output_bytes_pause", 100_000)
    monkeypatch.setattr(bounds, "output_bytes_max", 2_000_000)
    monkeypatch.setattr(bounds, "due_bytes_max", 500_000)
    count = 200
    long = [f"{number}{'x' * 100_000}" for number in range(count)]
    with running(tmp_path) as node, node.client() as client:
        values = {f"k{number}": value for number, value in enumerate(long)}
        values.update(q=RedisList(long), s=RedisSet(long), z=SortedSet((m, 1.0) for m in long))
        node.in_loop(lambda: node.data.update(values))
        client.send(*[command.format(number) for number in range(count)])
        clients = service(node).front.clients
        eventually(lambda: any(client.state.is_behind for client in list(clients.values())))
        replies = [str(client.reply()) for _ in range(count)]
        assert min(map(len, replies)) > 100_000
        assert client.ask("PING") == "PONG"


def test_small_answers_of_writes_keep_nobody_waiting(tmp_path: Path) -> None:
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        node.in_loop(lambda: node.data.update(q=RedisList(map(str, range(5000)))))
        words = ["LPOP q", "LPOP q 2", "SET k v GET", "GETSET k v", "LPOP q x"] * 500
        client.send(*words)
        eventually(lambda: service(node).front.clients)
        (one,) = service(node).front.clients.values()
        eventually(lambda: one.waiting == len(words))
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert client.reply() == "0"
        assert service(node).replica.agreement.dispatch_table.failures == {}


def test_stopping_swaps_no_answers(tmp_path: Path) -> None:
    """A sent write precedes an unsent one, and commits while the node is stopping."""
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        client.send("SET sent 1")
        eventually(lambda: log.kept)
        node.in_loop(lambda: node.consensus().events.role(NO_LEADER))
        client.send("SET unsent 2", "GET sent")
        eventually(lambda: service(node).front.stats.commands == 3)

        def commit() -> None:
            log.commit_kept()
            node.consensus().pump()

        node.in_loop(lambda: node.consensus().loop.call_later(0.05, commit))
        node.engine.stop()
        assert client.reply() == "OK"
        assert client.reply().startswith("-LOADING")
        assert client.reply().startswith("-LOADING")
        assert client.ended()
        assert node.data == {"sent": "1"}


def test_a_read_behind_a_younger_write_is_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The read's group may end before that write does. It then waits its turn, but not forever."""
    time_out_after(monkeypatch, 0.4)
    monkeypatch.setattr(reads, "GATHER_SECONDS", 0.3)  # late enough for one group
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as older, node.client() as client:
        node.in_loop(lambda: node.consensus().events.role(NO_LEADER))
        older.send("GET k")
        eventually(lambda: service(node).front.stats.commands == 1)
        time.sleep(0.1)
        client.send("SET k 1")
        eventually(
            lambda: node.in_loop(lambda: service(node).replica.paths.proposer.serial)
        )  # the batch is closed
        client.send("GET k")
        assert older.reply().startswith("-CLUSTERDOWN")
        assert client.reply().startswith("-CLUSTERDOWN")
        assert client.reply().startswith("-CLUSTERDOWN")


def test_reads_wait_until_data_is_complete(tmp_path: Path) -> None:
    """A snapshot starts loading while a read, whose index is applied, still waits for a write."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k old")
        log.commit = False
        client.send("SET k new")
        eventually(lambda: log.kept)
        client.send("GET k")
        eventually(
            lambda: node.in_loop(lambda: service(node).replica.paths.read_queue.idle and log.reads)
        )
        patient = service(node).loop.time() + 60  # so that blocked reads do not time out
        node.in_loop(lambda: service(node).front.reader.begin_load(patient))
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert client.reply() == "OK"
        node.in_loop(lambda: node.data.clear())
        assert node.in_loop(lambda: len(service(node).front.reader.postponed)) == 1

        def complete() -> None:
            node.data["k"] = "loaded"
            service(node).front.gate.loading = False
            service(node).front.reader.go_on()

        node.in_loop(complete)
        assert client.reply() == "loaded"


@pytest.mark.parametrize("flags", ["we", "r", "a"])
def test_a_handler_that_exits_fails_like_any_other(tmp_path: Path, flags: str) -> None:
    class Mute(Exception):
        def __str__(self) -> str:
            raise ValueError

    def leave(host: object, words: object) -> None:
        raise SystemExit(3)

    def mute(host: object, words: object) -> None:
        raise Mute

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["leave"] = [leave, flags, 0, 0]
        node.worker.handler["mute"] = [mute, flags, 0, 0]
        assert client.ask("LEAVE", "MUTE", "PING") == [
            "-ERR handler 'leave' failed: SystemExit: 3",
            "-ERR handler 'mute' failed: Mute: (no text)",
            "PONG",
        ]
        assert node.failures == []


def test_keys_that_cannot_be_compared_fail_in_the_handlers_that_meet_them(tmp_path: Path) -> None:
    """Keys are looked up before the handlers run, but the handlers report any errors."""

    class Key:
        def __hash__(self) -> int:
            return hash("odd")

        def __eq__(self, other: object) -> bool:
            if self is other:
                return True
            raise ValueError("no key like this")

    with running(tmp_path) as node, node.client() as client:
        node.in_loop(lambda: node.data.update({Key(): "1"}))
        writes = client.ask("SET a 1", "SET odd 2", "SET b 3", "SET odd 4", "SET c 5", "SET d 6")
        failed = "-ERR handler 'set' failed: ValueError: no key like this"
        assert writes == ["OK", failed, "OK", failed, "OK", "OK"]
        reads = client.ask("GET a", "GET b", "GET odd", "GET c")
        assert reads == ["1", "3", "-ERR handler 'get' failed: ValueError: no key like this", "5"]
        assert node.failures == []


def test_answers_of_one_batch_are_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The writes of a batch are answered together, so a few can produce a lot of output."""
    monkeypatch.setattr(bounds, "output_bytes_max", 1 << 20)
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["much"] = [lambda host, words: "x" * 100_000, "we", 0, 0]
        held: list[int] = []
        clients = service(node).front.clients
        node.worker.handler["look"] = [
            lambda host, words: held.append(max(len(c.out) for c in clients.values())),
            "we",
            0,
            0,
        ]
        client.send("LOOK", *["MUCH"] * 20, "LOOK")
        with pytest.raises((ConnectionError, AssertionError)):
            for _ in range(22):
                client.reply()
        eventually(lambda: len(held) == 2)
        assert held[1] == 0
        assert "too many unread answers" in caplog.text
        with node.client() as other:
            assert other.ask("SET k 1", "GET k") == ["OK", "1"]


def test_commands_wait_outside_when_too_many_bytes_are_unanswered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounds, "unanswered_bytes_max", 100_000)
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        client.send("SET k 1")
        eventually(lambda: log.kept)
        (one,) = service(node).front.clients.values()
        long = "x" * 20_000
        sending = threading.Thread(target=client.send, args=[f"ECHO {long}"] * 500)
        sending.start()
        eventually(lambda: not one.is_reading)
        assert sum(len(value) for value in one.late) < 2_000_000
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert client.reply() == "OK"
        assert [client.reply() for _ in range(500)] == [long] * 500
        sending.join()


def test_connection_commands_do_not_shadow_handlers_in_the_log(tmp_path: Path) -> None:
    """What one node's clients have sent must not change what a logged command means there."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        node.worker.handler["select"] = [
            lambda host, words: host.data.update(chosen=words[1]),
            "we",
            1,
            1,
        ]
        assert client.ask("select 0", "ping") == ["OK", "PONG"]
        node.engine.calls.submit(("select", "7")).get(5)
        assert node.data == {"chosen": "7"}
        assert node.engine.calls.submit(("ping",)).get(5) == "PONG"


def test_a_command_inside_a_handler_leaves_its_time_alone(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        seen: list[int] = []

        def look(host: FakeNode, words: object) -> None:
            host.request_async("time")
            host.request_async("get", "k")
            seen.append(host.store.now_ms)

        node.worker.handler["look"] = [look, "we", 0, 0]
        log.time_ms = 5_000_000
        client.ask("GET k")  # now only this node knows the later time
        log.time_ms = 2_000_000
        client.ask("LOOK")
        assert seen == [2_000_000]


def test_a_callback_of_a_future_may_send_commands(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        done: list[object] = []

        def then(_: Future) -> None:
            node.engine.calls.submit(("incr", "n")).add_done_callback(
                lambda f: done.append(f.value)
            )

        node.engine.calls.submit(("incr", "n")).add_done_callback(then)
        eventually(lambda: done)
        assert done == [2]


def test_words_of_a_wrong_shape_are_refused(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        for words in ((["no", "name"],), ("get",), ("set", "k"), (), (b"get", "k")):
            with pytest.raises(CommandError):
                node.engine.calls.submit(words).get(5)
        assert node.log.records == []


def test_a_callback_that_exits_stops_the_node_in_order(tmp_path: Path) -> None:
    with running(tmp_path) as node:

        def leave(_: Future) -> None:
            raise SystemExit(3)

        child = node.consensus()
        # From this thread, the future might be done already, and `leave` would then run here.
        service(node).loop.call_soon_threadsafe(
            lambda: node.engine.calls.submit(("incr", "n")).add_done_callback(leave)
        )
        eventually(lambda: node.failures)
        assert [status for _, status in node.failures] == [1]
        node.engine.stop()
        assert child.dead
        assert node.engine.join(0)
        with pytest.raises(TryAgain):
            node.engine.calls.submit(("incr", "n")).get(5)


def test_settings_that_cannot_be_used_are_refused() -> None:
    wrongs: tuple[dict[str, Any], ...] = ({"reads": "old"}, {"log_max": 0}, {"log_max": -1})
    for wrong in wrongs:
        with pytest.raises(ConfigError):
            Settings("1", "127.0.0.1:1", **wrong)
