"""Handler tables, merging, callbacks, and workers that listen on their own address."""

import contextlib
import socket
import threading
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.table import CALLBACKS, spec_of
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import ClientContexts
from pyraft_fast.errors import RaftException
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker, Worker
from tests.support.certificates import Authority
from tests.unit.commands.fake_node import FakeNode


def one(node: Any, words: Any) -> int:
    """Gives one."""
    return 1


def two(node: Any, words: Any) -> int:
    return 2


def merged() -> MergedWorker:
    return MergedWorker("127.0.0.1:5010", BaseWorker("127.0.0.1:5010"), RedisWorker())


def test_users_entries_win_and_changes_are_seen_at_once() -> None:
    worker = merged()
    assert worker.table.resolve("GET").name == "get"
    worker.handler["get"] = [one, "r", 0, 2]
    row = worker.table.resolve("Get")
    assert (row.function, row.words_min, row.words_max, row.write) == (one, 1, 3, False)
    worker.handler["get"][0] = two
    assert worker.table.resolve("get").function is two
    worker.handler["get"][1] = "we"
    assert worker.table.resolve("get").write
    del worker.handler["get"]
    assert worker.table.resolve("get").kind == "read"
    worker.worker_list[1].handler["get"] = (one, "r", 1, 1)
    assert worker.table.resolve("get").function is one
    worker.worker_list[1].handler = {}
    assert worker.table.resolve("get") is None


def test_every_way_to_change_a_dict_is_noticed() -> None:
    worker = Worker()
    table, entry = worker.table, [one, "r", 0, 0]
    worker.handler.update({"a": entry}, b=entry)
    worker.handler |= {"c": entry}
    assert worker.handler.setdefault("d", entry) == entry
    assert all(table.resolve(name) for name in "abcd")
    worker.handler.pop("a")
    worker.handler.popitem()
    assert table.resolve("a") is table.resolve("d") is None
    assert worker.handler.pop("a", None) is None
    worker.handler.clear()
    assert table.resolve("b") is None


def test_workers_can_be_merged_later() -> None:
    worker, extra = merged(), Worker()
    extra.handler["mine"] = [one, "r", 0, 0]
    assert worker.table.resolve("mine") is None
    worker.append_worker(extra)
    assert worker.table.resolve("mine").function is one
    assert worker.get_handler("mine")[0] is one
    with pytest.raises(TypeError):
        worker.append_worker("worker")  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "entry",
    [one, [one], [one, "r", 0], ["x", "r", 0, 0], [one, "z", 0, 0], [one, "r", "0", 0], None],
)
def test_malformed_entries_are_refused_where_they_are_written(entry: Any) -> None:
    with pytest.raises(TypeError, match="handler 'x' must be"):
        Worker().handler["x"] = entry
    with pytest.raises(TypeError, match="callback 'on_leader' must be"):
        Worker().handler["on_leader"] = "x"


async def asked(node: Any, words: Any) -> None:
    """A coroutine function."""


async def asked_again(node: Any, words: Any) -> Any:
    yield 1


def one_by_one(node: Any, words: Any) -> Any:
    yield 1


class Asked:
    """Has a method that is a coroutine function."""

    async def ask(self, node: Any, words: Any) -> None:
        """One of them."""


@pytest.mark.parametrize(
    "function",
    [asked, asked_again, one_by_one, partial(asked), Asked().ask],
    ids=["coroutine", "async_generator", "generator", "partial", "method"],
)
def test_a_function_of_which_a_call_runs_nothing_is_refused(function: Any) -> None:
    with pytest.raises(TypeError, match=r"handler 'x' must be .* coroutine or a generator"):
        Worker().handler["x"] = [function, "we", 0, 0]
    for entry in (function, [one, function]):
        with pytest.raises(TypeError, match="callback 'on_leader' must be"):
            Worker().handler["on_leader"] = entry


@pytest.mark.parametrize("name", ["CAS", "Cas", "on_Leader", b"cas", 1])
def test_a_name_that_no_command_would_be_found_by_is_refused(name: Any) -> None:
    with pytest.raises(TypeError, match="in lower case"):
        Worker().handler[name] = [one, "r", 0, 0]


def test_an_entry_that_contradicts_itself_is_refused() -> None:
    for flags in ("wa", "ea", "awe"):
        with pytest.raises(TypeError, match="'a' runs on this node alone"):
            Worker().handler["x"] = [one, flags, 0, 0]
    with pytest.raises(TypeError, match="min 3 above max 1"):
        Worker().handler["x"] = [one, "r", 3, 1]
    worker = Worker()
    worker.handler["x"] = [one, "ra", 3, 0]
    with pytest.raises(TypeError, match="min 3 above max 2"):
        worker.handler["x"][3] = 2


def test_callbacks_share_the_table_and_stay_off_the_wire() -> None:
    worker, extra = merged(), Worker()
    extra.handler["on_leader"] = one
    worker.append_worker(extra)
    assert worker.callbacks("on_leader") == [one]
    worker.handler["on_leader"] = [one, two]
    assert worker.callbacks("on_leader") == [one, two]
    worker.handler["on_follower"] = [one, "r", 0, 0]
    assert worker.callbacks("on_follower") == [one]
    assert worker.callbacks("get") == worker.callbacks("on_start") == []
    for name in CALLBACKS:
        worker.handler[name] = one
        assert worker.table.resolve(name) is None
        assert worker.table.resolve(name.upper()) is None
    assert not CALLBACKS & {row.name for row in worker.table.specs()}


@pytest.mark.parametrize(
    ("flags", "logged", "local"),
    [("r", False, False), ("we", True, False), ("e", True, False), ("w", True, False),
     ("a", False, True), ("", False, False)],
)  # fmt: skip
def test_flags_decide_whether_a_handler_is_logged_or_local(
    flags: str, logged: bool, local: bool
) -> None:
    row = spec_of("x", [one, flags, 1, 2])
    assert (row.write, row.local) == (logged, local)


@pytest.mark.parametrize(
    ("low", "high", "fitting", "arity"),
    [(1, 1, {1}, 2), (0, 0, set(range(5)), -1), (2, -1, {2, 3, 4}, -3), (1, 3, {1, 2, 3}, -2)],
)
def test_argument_limits_decide_the_arity(
    low: int, high: int, fitting: set[int], arity: int
) -> None:
    row = spec_of("x", [one, "r", low, high])
    assert {count for count in range(5) if row.fits(["x", *"a" * count])} == fitting
    assert row.arity == arity


def test_lookups_of_many_spellings_stay_bounded() -> None:
    table = merged().table
    for at in range(20_000):
        name = "".join(
            char.upper() if at >> place & 1 else char
            for place, char in enumerate("zremrangebyscore")
        )
        assert table.resolve(name).name == "zremrangebyscore"
    assert len(table.rows) <= 8192
    assert table.resolve("nosuch") is None
    assert "nosuch" not in table.rows


class LineIo:
    """A line protocol with space-separated words, shaped like pyraft's io objects."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock, self.file = sock, sock.makefile("rb")
        self.closed = threading.Event()

    def read(self, timeout: float | None = None) -> Any:
        line = self.file.readline()
        return line.decode().split() if line else None

    def write(self, value: Any) -> None:
        self.raw_write(f"{type(value).__name__} {value}\n".encode())

    def raw_write(self, data: bytes) -> None:
        self.sock.sendall(data)

    def close(self) -> None:
        self.file.close()
        self.sock.close()
        self.closed.set()


class LineProtocol:
    def __init__(self) -> None:
        self.opened: list[LineIo] = []

    def open_io(self, sock: socket.socket) -> LineIo:
        self.opened.append(LineIo(sock))
        return self.opened[-1]


class ProposingNode(FakeNode):
    """Runs the worker's handlers at once."""

    def check_peer(self, client: socket.socket) -> None:
        pass

    def tls_context(self) -> Any:
        return ClientContexts(self.settings).for_mode("yes")

    def propose(self, words: Any, worker_offset: int = 0) -> Any:
        self.calls.append(worker_offset)
        return self.worker.table.resolve(words[0]).function(self, words)


class Mute(Exception):
    def __str__(self) -> str:
        raise ValueError


def mute(node: Any, words: Any) -> Any:
    raise Mute


def fail(node: Any, words: Any) -> Any:
    raise (RaftException if len(words) > 1 else KeyError)("broken")


@pytest.fixture
def listening() -> Any:
    worker = Worker("127.0.0.1:0")
    worker.worker_offset = 2
    worker.set_protocol(LineProtocol())
    worker.handler = {
        "one": [one, "r", 0, 1],
        "fail": [fail, "we", 0, 0],
        "mute": [mute, "r", 0, 0],
        "raw": [lambda node, words: {"bypass": b"raw\n"}, "r", 0, 0],
        "map": [lambda node, words: {"a": 1}, "r", 0, 0],
        "quit": [lambda node, words: {"quit": True}, "r", 0, 0],
        "bye": [lambda node, words: {"quit_after_send": "bye"}, "r", 0, 0],
    }
    node = ProposingNode(worker)
    worker.start(node)
    yield worker, node
    worker.shutdown()
    worker.join(10)


def connect(worker: Worker) -> socket.socket:
    return socket.create_connection(("127.0.0.1", worker._listener.port), 10)


def test_client_pause_holds_the_writes_of_an_extra_worker(listening: Any) -> None:
    worker, node = listening
    gate, asked = node.command_gate, threading.Semaphore(0)
    gate.pause(3600, pauses_all=False)
    with connect(worker) as sock, sock.makefile("rb") as replies:
        sock.sendall(b"one\n")
        assert replies.readline() and node.calls == [2]
        gate.clock = lambda: asked.release() or 0.0
        sock.sendall(b"fail x\n")
        assert all(asked.acquire(timeout=30) for _ in range(3)) and node.calls == [2]
        gate.unpause()
        assert b"broken" in replies.readline()


def test_an_extra_worker_reports_an_exception_whose_text_is_broken(listening: Any) -> None:
    worker, _ = listening
    with connect(worker) as sock, sock.makefile("rb") as replies:
        sock.sendall(b"mute\n")
        assert replies.readline().strip() == b"HandlerError handler 'mute' failed: Mute: (no text)"


def test_an_extra_worker_speaks_its_own_protocol(listening: Any) -> None:
    worker, node = listening
    with connect(worker) as sock, sock.makefile("rb") as replies:
        sock.sendall(b"ONE\none a b\nnosuch x\nfail\nfail x\nraw\nmap\nbye\n")
        lines = [line.decode().strip() for line in replies]
    assert lines == [
        "int 1",
        "CommandError wrong number of arguments for 'one' command",
        "CommandError unknown command 'nosuch', with args beginning with: 'x'",
        "HandlerError handler 'fail' failed: KeyError: 'broken'",
        "RaftException broken",
        "raw",
        "dict {'a': 1}",
        "str bye",
    ]
    assert set(node.calls) == {2}
    with connect(worker) as sock:
        sock.sendall(b"quit\n")
        assert sock.recv(10) == b""


def test_an_extra_worker_asks_for_the_password_of_the_node(listening: Any) -> None:
    worker, node = listening
    node.settings = Settings("1", "127.0.0.1:5010", password="secret")
    users_of(node.store).require_password("secret")
    with connect(worker) as sock, sock.makefile("rb") as replies:
        sock.sendall(b"one\nnosuch\nauth wrong\none\nauth secret\none\nbye\n")
        lines = [line.decode().strip().partition(" ")[0] for line in replies]
    assert lines == ["NoAuth", "NoAuth", "WrongPass", "NoAuth", "Status", "int", "str"]
    assert len(node.calls) == 2


def test_an_extra_worker_greets_as_the_node_does() -> None:
    worker = Worker("127.0.0.1:0")
    worker.worker_offset = 2
    worker.handler = {"map": [lambda node, words: {"a": 1}, "r", 0, 0]}
    node = ProposingNode(worker)
    node.settings = Settings("1", "127.0.0.1:5010", password="secret")
    users_of(node.store).require_password("secret")
    worker.start(node)
    said = b"HELLO 3\r\nHELLO 3 AUTH default no\r\nHELLO 3 AUTH default secret\r\nMAP\r\nQ\r\n"
    try:
        with connect(worker) as sock, sock.makefile("rb") as replies:
            sock.sendall(said)
            assert replies.readline().startswith(b"-NOAUTH HELLO must be called")
            assert replies.readline().startswith(b"-WRONGPASS")
            assert replies.readline() == b"%3\r\n"
            while replies.readline() != b"%1\r\n":
                continue
            assert [replies.readline() for _ in range(3)] == [b"$1\r\n", b"a\r\n", b":1\r\n"]
            assert replies.readline().startswith(b"-ERR unknown command 'Q'")
    finally:
        worker.shutdown()
        worker.join(10)


def test_relaying_gives_the_password(listening: Any) -> None:
    worker, node = listening
    asking = Worker("127.0.0.1:0")
    asking.handler, asking.worker_offset = worker.handler, 2
    asking.start(node)
    users_of(node.store).require_password("changed since the start")
    leader = FakeNode()
    leader.addr = f"127.0.0.1:{asking._listener.port - 2}"
    try:
        assert asking.relay_cmd(leader, ["one"], 2) == 1
    finally:
        asking.shutdown()
        asking.join(10)


def test_a_second_port_has_the_nodes_tls_and_relays_through_it(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    files = {"tls_cert_file": cert, "tls_key_file": key, "tls_ca_cert_file": authority.file}
    worker = Worker("127.0.0.1:0")
    worker.handler = {"long": [lambda node, words: len(words[1]), "r", 1, 1]}
    node, leader = ProposingNode(worker), FakeNode()
    node.settings = Settings(node.nid, node.addr, tls_port=5010, **files)
    worker.start(node)
    try:
        leader.addr = f"127.0.0.1:{worker._listener.port - 2}"
        assert worker.relay_cmd(leader, ["long", "x" * 300_000], 2) == 300_000
        with connect(worker) as plain, contextlib.suppress(ConnectionResetError):
            plain.sendall(b"LONG x\r\n")
            assert not plain.recv(100).startswith(b":1")
        with authority.context("idle").wrap_socket(
            connect(worker), server_hostname="127.0.0.1"
        ) as idle:
            worker.shutdown()
            with contextlib.suppress(OSError):
                assert idle.recv(100) == b""
    finally:
        worker.shutdown()
        worker.join(10)


def test_errors_of_writing_an_answer_name_the_handler() -> None:
    worker = Worker("127.0.0.1:0")
    worker.worker_offset = 2
    worker.handler = {"thing": [lambda node, words: object(), "r", 0, 0]}
    worker.start(ProposingNode(worker))
    try:
        with connect(worker) as sock, sock.makefile("rb") as replies:
            sock.sendall(b"THING\r\n")
            line = replies.readline()
        assert line == b"-ERR handler 'thing' returned a object, which has no RESP form\r\n"
    finally:
        worker.shutdown()
        worker.join(10)


def test_shutting_down_ends_idle_connections(listening: Any) -> None:
    worker, _ = listening
    with connect(worker) as sock:
        sock.sendall(b"one\n")
        assert sock.recv(10) == b"int 1\n"
        worker.shutdown()
        assert sock.recv(10) == b""
        listener = worker._listener
        worker.join(10)
        assert not listener._thread.is_alive()
        assert worker.p.opened[0].closed.wait(10)


def test_connections_past_the_limit_are_closed(listening: Any) -> None:
    worker, _ = listening
    worker.connections_max = 1
    with connect(worker) as first:
        first.sendall(b"one\n")
        assert first.recv(10) == b"int 1\n"
        with connect(worker) as second:
            assert second.recv(10) == b""


def test_a_taken_port_is_reported_by_start(listening: Any) -> None:
    worker, node = listening
    other = Worker(f"127.0.0.1:{worker._listener.port}")
    with pytest.raises(OSError, match="in use"):
        other.start(node)


def test_the_address_follows_from_the_nodes_and_the_offset() -> None:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        port = sock.getsockname()[1]
    worker, node = Worker(), FakeNode()
    worker.set_protocol(LineProtocol())
    worker.worker_offset = 2
    node.addr = f"127.0.0.1:{port - 2}"
    worker.start(node)
    worker.shutdown()
    worker.join(10)
    assert (worker.addr, worker.ip, worker.port) == (f"127.0.0.1:{port}", "127.0.0.1", port)


def test_relaying_asks_the_leaders_worker(listening: Any) -> None:
    worker, _ = listening

    class Words(LineIo):
        def write(self, value: Any) -> None:
            self.raw_write(" ".join(value).encode() + b"\n")

    class Asking:
        def open_io(self, sock: socket.socket) -> LineIo:
            return Words(sock)

    asking = Worker()
    asking.set_protocol(Asking())
    leader = FakeNode()
    leader.addr = f"127.0.0.1:{worker._listener.port - 2}"
    assert asking.relay_cmd(leader, ["one"], 2) == ["int", "1"]
    worker.shutdown()
    worker.join(10)
    with pytest.raises(RaftException, match="cannot relay"):
        asking.relay_cmd(leader, ["one"], 2)
