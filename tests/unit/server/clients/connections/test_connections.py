"""Connection commands, authentication, limits and disconnects."""

import contextlib
import gc
import socket
import weakref
from pathlib import Path

import pytest

from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.connections import connection
from pyraft_fast._server.clients.features import waiters
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running


def test_hello_works_in_both_protocols(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        reply = client.ask("HELLO 3 SETNAME me")
        pairs = dict(zip(reply[::2], reply[1::2], strict=True))
        assert pairs["proto"] == 3
        assert pairs["mode"] == "standalone"
        assert pairs["role"] == "master"
        assert pairs["modules"] == []
        assert client.ask("CLIENT GETNAME", "GET none") == ["me", None]
        assert client.ask("HELLO 4") == "-NOPROTO unsupported protocol version"
        assert client.ask("HELLO x").startswith("-ERR Protocol version is not an integer")
        assert client.ask("HELLO 2 BLA").startswith("-ERR Syntax error in HELLO")
        assert client.ask("CLIENT GETNAME") == "me"
        assert client.ask("RESET", "CLIENT GETNAME") == ["RESET", None]


def test_an_internal_error_in_a_connection_command_ends_the_connection(tmp_path: Path) -> None:
    """EXEC may have queued its writes by then, so an error would be untrue, and one reply extra."""
    with running(tmp_path) as node, node.client() as client:
        assert client.ask("MULTI", "SET a 1") == ["OK", "QUEUED"]
        (connection,) = node.engine.thread.service.front.clients.values()
        connection.transaction.commands.append(None)
        client.send("EXEC")
        assert client.ended()


def test_select_checks_its_index_and_quit_closes_the_connection(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        assert client.ask("SELECT 0") == "OK"
        assert client.ask("SELECT 16") == "-ERR DB index is out of range"
        assert client.ask("SELECT x").startswith("-ERR value is not an integer")
        assert client.ask("SELECT 1", "SET k v", "QUIT") == ["OK", "OK", "OK"]
        assert client.ended()


def test_the_timeout_closes_idle_clients_but_not_blocked_ones(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as silent, node.client() as waiting:
        assert silent.ask("PING") == "PONG"
        waiting.send("BLPOP queue 0")
        clients = node.engine.thread.service.front.clients
        eventually(lambda: any(client.state.parked for client in clients.values()))

        def wait_a_minute() -> None:
            for client in clients.values():
                client.info.seen -= 60

        node.in_loop(wait_a_minute)
        assert silent.ask("CONFIG SET timeout 50") == "OK"
        node.in_loop(wait_a_minute)
        assert silent.ended()
        with node.client() as other:
            assert other.ask("RPUSH queue x") == 1
        assert waiting.reply() == ["queue", "x"]


NO_PROTOCOL = "-ERR Protocol version is not an integer or out of range"
NO_INT = "-ERR value is not an integer or out of range"
NO_INT32 = "-ERR value is out of range, value must between -2147483648 and 2147483647"
NO_INDEX = "-ERR DB index is out of range"
NO_NUMBER = "-ERR client-id should be greater than 0"
DIGITS = "9" * 5000
NUMBERS = {
    "SELECT --1": NO_INT, "SELECT -0": NO_INT, "SELECT 01": NO_INT, f"SELECT {DIGITS}": NO_INT,
    "SELECT -1": NO_INDEX, "SELECT 2147483647": NO_INDEX, "SELECT 2147483648": NO_INT32,
    "HELLO --2": NO_PROTOCOL, "HELLO 02": NO_PROTOCOL, f"HELLO {DIGITS}": NO_PROTOCOL,
    "HELLO -2": "-NOPROTO unsupported protocol version",
    "CLIENT KILL ID 0": NO_NUMBER, "CLIENT KILL ID x": NO_NUMBER, "CLIENT KILL ID 01": NO_NUMBER,
    f"CLIENT KILL ID {DIGITS}": NO_NUMBER, f"CLIENT KILL ID {2**63 - 1}": 0,
    "CLIENT LIST ID 0": "", "CLIENT LIST ID x": "-ERR Invalid client ID",
    f"CLIENT LIST ID {DIGITS}": "-ERR Invalid client ID",
}  # fmt: skip


def test_odd_numbers_are_answered_as_redis_does(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        for line, want in NUMBERS.items():
            assert client.ask(line) == want, line[:30]


def test_client_subcommands_name_list_and_kill_connections(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as one, node.client() as two:
        number = one.ask("CLIENT ID")
        assert one.ask("CLIENT SETNAME 'a b'").startswith("-ERR Client names cannot contain")
        assert one.ask("CLIENT SETNAME first", "CLIENT SETINFO LIB-NAME test") == ["OK", "OK"]
        assert f"id={number} " in one.ask("CLIENT INFO")
        assert "lib-name=test" in one.ask("CLIENT INFO")
        assert one.ask("CLIENT NO-EVICT ON", "CLIENT NO-TOUCH OFF", "CLIENT UNPAUSE") == ["OK"] * 3
        two.ask("PING")
        assert one.ask("CLIENT LIST").count("\n") == 2
        assert one.ask(f"CLIENT LIST ID {number}").count("\n") == 1
        assert one.ask(f"CLIENT LIST ID {number} {number} 999").count("\n") == 2
        unknown = one.ask("CLIENT MAINT_NOTIFICATIONS ON")
        assert unknown.startswith("-ERR unknown subcommand 'MAINT_NOTIFICATIONS'")
        assert one.ask("CLIENT GETNAME x") == (
            "-ERR wrong number of arguments for 'client|getname' command"
        )
        second = two.ask("CLIENT ID")
        assert one.ask(f"CLIENT KILL ID {second}") == 1
        with pytest.raises((AssertionError, OSError)):
            two.ask("PING")
        assert one.ask("CLIENT KILL ID 999") == 0


def test_client_reply_skips_or_suppresses_replies(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.send("CLIENT REPLY SKIP", "SET k 1", "GET k")
        assert client.reply() == "1"
        client.send("CLIENT REPLY OFF", "SET k 2", "PING", "GET k", "CLIENT REPLY ON", "GET k")
        assert [client.reply(), client.reply()] == ["OK", "2"]


def test_nothing_is_answered_before_authentication(tmp_path: Path) -> None:
    needed = "-NOAUTH Authentication required."
    with running(tmp_path, password="secret") as node, node.client() as client:
        assert client.ask("GET k", "SET k 1", "NOSUCH", "PING", "GET") == [needed] * 5
        assert client.ask("HELLO 3").startswith("-NOAUTH HELLO must be called")
        assert client.ask("AUTH wrong").startswith("-WRONGPASS")
        assert client.ask("AUTH other secret").startswith("-WRONGPASS")
        assert client.ask("GET k") == needed
        assert client.ask("AUTH default secret", "SET k 1") == ["OK", "OK"]
        assert client.ask("RESET", "GET k") == ["RESET", needed]
        assert client.ask("HELLO 2 AUTH default secret", "GET k")[1] == "1"
    with running(tmp_path / "open") as node, node.client() as client:
        assert client.ask("AUTH x").startswith("-ERR AUTH <password> called without any password")
        assert client.ask("HELLO 2 AUTH default x")[0] == "server"


def test_protocol_errors_are_answered_behind_what_was_sent_before(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.socket.sendall(b"SET k 1\r\n*1\r\n:5\r\n")
        assert client.reply() == "OK"
        assert client.reply().startswith("-ERR Protocol error: expected '$'")
        assert client.ended()
        with node.client() as again:
            assert again.ask("GET k") == "1"


def test_a_client_that_closes_its_side_still_gets_its_answers(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.send(*["INCR n"] * 3000, "GET n")
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.reply() for _ in range(3000)] == list(range(1, 3001))
        assert client.reply() == "3000"
        assert client.ended()


def test_a_client_that_closes_its_side_gets_answers_that_were_on_hold(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        service = node.engine.thread.service
        holder = service.replica.checks.monitor.holder
        node.in_loop(lambda: holder.require(1 << 40))
        client.send("EXISTS key")
        client.socket.shutdown(socket.SHUT_WR)
        while holder.idle or any(one.state.is_open for one in list(service.front.clients.values())):
            node.in_loop(lambda: None)
        node.in_loop(lambda: holder.confirm(1 << 40))
        assert client.reply() == 0
        assert client.ended()


@pytest.mark.parametrize(
    "command, reply",
    [
        ("BLPOP jobs 0", ["jobs", "a"]),
        ("BLMOVE jobs taken LEFT LEFT 0", "a"),
        ("XREAD BLOCK 0 STREAMS events 0", [["events", [["1-1", ["a", "b"]]]]]),
    ],
)
def test_closing_its_side_cancels_only_a_command_that_has_to_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, reply: object
) -> None:
    monkeypatch.setattr(waiters, "HALF_CLOSE_SECONDS", 60.0)
    with running(tmp_path) as node, node.client() as client, node.client() as other:
        other.ask("RPUSH jobs a", "XADD events 1-1 a b")
        holder = node.engine.thread.service.replica.checks.monitor.holder

        def send() -> None:  # the node gets the commands and their end together
            holder.require(1 << 40)
            client.send(command, "SET done 1", "BLPOP empty 0", "SET done 2")
            client.socket.shutdown(socket.SHUT_WR)

        node.in_loop(send)
        while holder.idle:
            node.in_loop(lambda: None)
        node.in_loop(lambda: holder.confirm(1 << 40))
        assert [client.reply(), client.reply()] == [reply, "OK"]
        assert client.ended()
        assert other.ask("RPUSH empty x", "LLEN empty", "GET done") == [1, 1, "1"]


@pytest.mark.parametrize(
    "head, piece",
    [(b"*1100000\r\n", b"$1\r\nx\r\n"), (b"*3\r\n$70000000\r\n", b"x" * 80)],
    ids=["words", "bytes"],
)
def test_a_command_that_is_too_large_is_received_before_the_close(
    tmp_path: Path, head: bytes, piece: bytes
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.socket.sendall(head + piece * 1_100_000)
        assert "1,048,576 words and 67,108,864 bytes" in client.reply()
        assert client.ended()


def test_a_refused_client_that_falls_silent_is_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "SILENCE_SECONDS", 0.01)
    with running(tmp_path) as node, node.client() as client:
        client.send("*1100000")
        assert client.reply().startswith("-ERR Protocol error")
        eventually(lambda: not node.engine.thread.service.front.clients)


def test_too_many_clients_are_told(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as one, node.client() as two:
        assert one.ask("CONFIG SET maxclients 2") == "OK"
        two.ask("PING")
        with node.client() as three:
            assert three.reply() == "-ERR max number of clients reached"
            assert three.ended()
        assert one.ask("PING") == "PONG"
        assert node.engine.status.info()["connections_rejected"] == 1


def test_a_client_that_does_not_read_is_paused_then_cut(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Reads pause while output is pending. Writes cannot pause, so the client is disconnected."""
    monkeypatch.setattr(bounds, "output_bytes_max", 256 * 1024)
    monkeypatch.setattr(bounds, "output_bytes_pause", 64 * 1024)
    with running(tmp_path) as node, node.client() as client, node.client() as lazy:
        big = "x" * 50_000
        assert client.ask(f"SET k {big}") == "OK"
        lazy.send(*["GET k"] * 1000)
        for _ in range(100):
            assert client.ask("PING") == "PONG"
        (held,) = [one for one in node.engine.thread.service.front.clients.values() if one.waiting]
        assert len(held.out) < 4 * 1024 * 1024
        assert [lazy.reply() for _ in range(1000)] == [big] * 1000
        with contextlib.suppress(OSError):
            lazy.send(*["EVAL \"return redis.call('GET', 'k')\" 0"] * 1000)
        while len(node.engine.thread.service.front.clients) > 1:
            assert client.ask("PING") == "PONG"


def test_a_client_that_goes_leaves_nothing_behind(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as other:
        other.ask("PING")
        log.commit = False
        log.answer_reads = False
        client = node.client()
        client.send("SET k 1", "GET k", "PING")
        with node.client() as reader:
            reader.send("GET k")
            while not (log.kept and log.reads):
                node.in_loop(lambda: None)
        client.close()
        eventually(lambda: len(node.engine.thread.service.front.clients) <= 1)
        log.answer_reads = True
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert other.ask("GET k", "SET k 2") == ["1", "OK"]


def test_connections_are_freed(tmp_path: Path) -> None:
    node = FakeNode(tmp_path)
    node.engine.start()
    try:
        client = node.client()
        assert client.ask("SET k 1", "GET k", "PING") == ["OK", "1", "PONG"]
        (held,) = node.engine.thread.service.front.clients.values()
        gone = weakref.ref(held.input.parser) if hasattr(held.input.parser, "__weakref__") else None
        seen = weakref.ref(held.transport) if hasattr(held.transport, "__weakref__") else gone
        del held
        client.close()
        while node.engine.thread.service.front.clients:
            node.in_loop(lambda: None)
        node.in_loop(gc.collect)
        assert seen is None or seen() is None
        assert not node.engine.thread.service.front.held
    finally:
        node.engine.stop()
