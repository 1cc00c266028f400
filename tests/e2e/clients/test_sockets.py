"""Client sockets of a real node, with and without TLS."""

import contextlib
import os
import resource
import socket

import pytest

from pyraft_fast._native._resp import encode_command
from tests.e2e.cluster import eventually, free_port
from tests.support.certificates import Authority
from tests.support.samples import IS_LONG

VALUE = "v" * 1000
REPLY = f"$1000\r\n{VALUE}\r\n".encode()
WITH_SIGPIPE = (
    "import runpy, signal; signal.signal(signal.SIGPIPE, signal.SIG_DFL); "
    "runpy.run_module('pyraft_fast', run_name='__main__')"
)


@pytest.fixture(params=["plain", "tls"])
def dial(request, node, tmp_path):
    authority, port = Authority(tmp_path), free_port()
    cert, key = authority.sign("node")
    node.program = ["-c", WITH_SIGPIPE]
    node.start(
        "--insecure",
        "--tls-port",
        str(port),
        "--tls-cert-file",
        cert,
        "--tls-key-file",
        key,
        "--tls-auth-clients",
        "no",
    )
    eventually(lambda: node.client().set("key", VALUE), what=node.text)
    context, is_tls = authority.context(), request.param == "tls"

    def connect():
        sock = socket.create_connection(("127.0.0.1", port if is_tls else node.port), timeout=60)
        return context.wrap_socket(sock, server_hostname="127.0.0.1") if is_tls else sock

    yield connect
    assert "Traceback" not in node.text()


def test_many_clients_are_served_and_leave_no_descriptors(node, dial):
    descriptors = f"/proc/{node.process.pid}/fd"
    eventually(lambda: any(node.folder.glob("*.outcomes")))  # the last file that a node opens
    before = len(os.listdir(descriptors))
    count = min(3000 if IS_LONG else 200, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(dial()) for _ in range(count)]
        for client in clients:
            client.sendall(b"INCR count\r\n")
        assert {int(client.recv(20)[1:]) for client in clients} == set(range(1, count + 1))
    for _ in range(10):
        with dial() as client:  # its answers go to a closed socket
            client.sendall(b"GET key\r\nINCR count\r\n" * 2000)
    eventually(lambda: len(os.listdir(descriptors)) <= before)
    assert node.answers()


def test_slow_readers_get_everything_in_order(node, dial):
    count = 250_000 if IS_LONG else 20_000
    with dial() as client, client.makefile("rb") as answers:
        client.sendall(encode_command(["GET", "key"]) * count + b"QUIT\r\n")
        assert all(answers.read(len(REPLY)) == REPLY for _ in range(count))
        assert answers.read() == b"+OK\r\n"
    with dial() as client, client.makefile("rb") as answers:
        client.sendall(b"SUBSCRIBE news\r\n")
        assert client.recv(100).endswith(b":1\r\n")
        texts, publisher = [VALUE * 16_000, *map(str, range(200))], node.client()
        for text in texts:
            publisher.publish("news", text)
        expected = b"".join(encode_command(["message", "news", text]) for text in texts)
        assert answers.read(len(expected)) == expected


def test_the_end_arrives_with_the_last_answer(dial):
    for _ in range(50):
        with dial() as client:
            client.sendall(b"QUIT\r\n")
            assert client.recv(100) == b"+OK\r\n"
            client.setblocking(False)
            assert client.recv(100) == b""
