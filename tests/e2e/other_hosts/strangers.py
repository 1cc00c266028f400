"""Tries every protocol of a node on every port of a host, without a password or a secret."""

import contextlib
import socket
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor

from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._native._wire import VERSION, encode_frame
from tests.e2e.other_hosts.network import Host
from tests.e2e.zookeeper import protocol as zk

SECONDS = 3.0  # a port may wait for the rest of what it takes for a message of its own protocol
PROBE = encode_frame(FrameType.REQUEST, {"version": VERSION, "op": "PROBE", "args": {}})
SESSION = zk.blob(struct.pack("!iqiq", 0, 0, 10_000, 0) + zk.blob(bytes(16)))
READ_ROOT = zk.blob(struct.pack("!ii", 1, 8) + zk.children("/")[1])


def get(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode()


# What a stranger sends, and what comes back only if it is served.
ATTEMPTS = {
    "client": (b"EXISTS key\r\nQUIT\r\n", b":0\r\n"),
    "default user": (b"AUTH default guess\r\nEXISTS key\r\nQUIT\r\n", b":0\r\n"),
    "node": (PROBE, b"cluster\xcf"),
    "figures": (get("/metrics"), b"pyraft_"),
    "data": (get("/keys.json"), b"200 OK"),
    "zookeeper": (SESSION + READ_ROOT, zk.blob("zookeeper")),
}


def answer(ip: str, port: int, request: bytes, wanted: bytes, tls: ssl.SSLContext | None) -> bytes:
    received = b""
    with (
        contextlib.suppress(OSError),
        socket.create_connection((ip, port), SECONDS) as plain,
        plain if tls is None else tls.wrap_socket(plain, server_hostname=ip) as line,
    ):
        line.sendall(request)
        while wanted not in received and (data := line.recv(65536)):
            received += data
    return received


def ways_in(host: Host, tls: ssl.SSLContext | None = None) -> set[tuple[int, str]]:
    """The ports that serve this thread's host, each with the name of the attempt."""
    tries = [(port, name, one) for port in host.ports() for name in ATTEMPTS for one in {None, tls}]

    def is_served(port: int, name: str, context: ssl.SSLContext | None) -> bool:
        request, wanted = ATTEMPTS[name]
        return wanted in answer(host.ip, port, request, wanted, context)

    with ThreadPoolExecutor(len(tries)) as pool:
        served = pool.map(is_served, *zip(*tries, strict=True))
        return {(port, name) for (port, name, _), is_in in zip(tries, served, strict=True) if is_in}
