"""There is one gate: a check that is added to it applies to every kind of caller."""

import ast
import contextlib
import socket
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

import pyraft_fast
from pyraft_fast._commands.gate import Gate
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.resp import resp_io
from pyraft_fast.worker._listener import serve
from tests.unit.server.fake import eventually, running, service

PACKAGE = Path(pyraft_fast.__file__).parent
LIBRARY = (
    r"#!lua name=lib\nredis.register_function('f', function(k) return redis.call('get', k[1]) end)"
)


@pytest.fixture
def node(tmp_path):
    with running(tmp_path) as started:
        yield started


@pytest.fixture
def taboo(monkeypatch):
    """The new check: no command may have one of these words as its first argument."""
    words_barred, admit = set(), Gate.admit

    def stricter(gate, caller, command, words):
        if words_barred & set(map(str, words[1:2])):
            return CommandError("taboo")
        return admit(gate, caller, command, words)

    monkeypatch.setattr(Gate, "admit", stricter)
    return words_barred


def sends(*lines, answer=-1):
    return lambda node, client: client.ask("ping", *lines)[answer]


def program(node, client):
    future = node.engine.calls.submit(["set", "key", "1"])
    with contextlib.suppress(CommandError):
        future.get(30)
    return future.value


def handler(node, client):
    node.worker.handler["peek"] = [
        lambda n, _: n.engine.calls.submit(["get", "key"]).value,
        "r",
        0,
        0,
    ]
    return client.ask("peek")


def carried_write(node, client):
    return client.ask(f"raft.once session 1 {node.log.time_ms + 5000} set key 1")


def worker_port(node, client):
    node.worker.p = SimpleNamespace(open_io=resp_io)
    node.propose = lambda words, offset: "proposed"
    ours, theirs = socket.socketpair()
    thread = threading.Thread(target=serve, args=(node.worker, node, theirs))
    thread.start()
    with ours:
        ours.sendall(b"set key 1\r\n")
        answer = ours.recv(100).decode()
    thread.join()
    return answer


CALLERS = {
    "client's write": sends("set key 1"),
    "client's read": sends("get key"),
    "connection command": sends("watch key"),
    "restricted user": sends("acl setuser u on >p ~k* +set", "auth u p", "set key 1"),
    "other database": sends("select 1", "set key 1"),
    "transaction": sends("multi", "set key 1"),
    "subscriber": sends("subscribe news", "subscribe key"),
    "script": sends("eval \"return redis.call('set', 'key', 1)\" 0"),
    "function": sends(f'function load "{LIBRARY}"', "fcall f 1 key"),
    "carried write": carried_write,
    "program": program,
    "handler": handler,
    "worker's port": worker_port,
}


@pytest.mark.from_source
@pytest.mark.parametrize("is_barred", [False, True])
@pytest.mark.parametrize("caller", CALLERS)
def test_a_new_check_applies_to_every_caller(node, taboo, caller, is_barred):
    taboo.add("key" if is_barred else "other")
    with node.client() as client:
        answer = str(CALLERS[caller](node, client))
    assert "taboo" in answer if is_barred else not answer.startswith("-")
    assert not (is_barred and node.data)


@pytest.mark.from_source
def test_queued_and_waiting_commands_pass_the_gate_again(node, taboo):
    with node.client() as queued, node.client() as waiting:
        assert queued.ask("rpush from job", "multi", "set key 1") == [1, "OK", "QUEUED"]
        waiting.send("blpop key 0")
        eventually(lambda: node.in_loop(service(node).waits.count_parked))
        taboo.add("key")
        assert queued.ask("exec", "rename from key") == [["-ERR taboo"], "OK"]
        assert waiting.reply() == "-ERR taboo"


def test_only_the_requester_changes_the_order_of_its_commands():
    fields = {
        "waiting",
        "runs",
        "queued",
        "queued_reads",
        "noop_writes",
        "batch_serial",
        "piggybacks",
    }
    changers = {
        path.name
        for path in (PACKAGE / "_server").glob("*/**/*.py")
        if path.parent.name not in ("digests", "shared_node", "groups", "tasks", "web", "zookeeper")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute) and node.attr in fields and type(node.ctx) is ast.Store
    }
    assert changers == {"requester.py"}


def test_clients_and_the_program_both_wait_out_a_short_load(node):
    replica, front = service(node).replica, service(node).front
    with node.client() as client:
        client.ask("ping")
        replica.paths.reader.gate.loading, replica.paths.reader.gate.clock = True, lambda: 1.0
        client.send("incr client")
        future = node.engine.calls.submit(["incr", "program"])
        eventually(lambda: front.held and front.calls.held)
        node.in_loop(replica.cluster.availability.update_loading)
        assert (client.reply(), future.get(30)) == (1, 1)


def test_clients_and_the_program_are_both_refused_in_a_long_load(node):
    with node.client() as client:
        client.ask("ping")
        service(node).front.gate.loading = True
        future = node.engine.calls.submit(["incr", "program"])
        assert client.ask("incr client").startswith("-LOADING")
        eventually(future.done)
        assert (future.value.code, node.data) == ("LOADING", {})


@pytest.mark.parametrize("lines", [["incr n"], ["multi", "incr n", "exec"]])
def test_a_pause_holds_writes_and_lets_reads_pass(node, lines):
    with node.client() as admin, node.client() as client:
        assert admin.ask("client pause 600000 write") == "OK"
        client.send(*lines, "get n")
        eventually(lambda: service(node).front.held)
        assert admin.ask("get n", "client unpause") == [None, "OK"]
        assert [client.reply() for _ in range(len(lines) + 1)][-1] == "1"


def test_a_pause_of_all_commands_ends_by_itself(node):
    clock = service(node).loop.time
    with node.client() as client:
        began = node.in_loop(clock)
        assert client.ask("client pause 100", "ping") == ["OK", "PONG"]
        assert node.in_loop(clock) - began >= 0.099
