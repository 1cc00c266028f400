"""The load generator: many clients in one thread, in a closed loop or at a fixed rate.

It shares the processors with the servers, so it must be cheap. Requests are encoded in advance,
and replies are not parsed. Each connection reads one reply properly and counts its lines, and
from then on the same number of lines means another reply.
"""

import contextlib
import functools
import itertools
import math
import random
import select
import socket
import struct
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from pyraft_fast._tools.bench.protocols import TIMEOUT_SECONDS, Client, Commands, Resp, encode
from pyraft_fast._tools.bench.workloads import REQUESTS, Workload, parse

if sys.platform == "linux":
    from select import EPOLLIN, epoll
else:  # `bench` refuses to run there
    EPOLLIN = 0
    epoll: Any = None

POOL_REQUESTS_MAX: Final = 200_000
FILL_DEPTH: Final = 200
FILL_CLIENTS: Final = 4
RECEIVE_BYTES: Final = 1 << 16

Run = dict[str, float]  # the measurements of one run, by name


class Connection:
    """One client, which has a pipeline in flight for each time in `due`."""

    def __init__(self, client: Client, protocol: Resp, replies: bytes) -> None:
        """`replies` is a sample of what one pipeline gets."""
        self.socket = client.socket
        # Python implements a timeout by polling before each call. The kernel's costs nothing.
        self.socket.settimeout(None)
        timeout = struct.pack("ll", TIMEOUT_SECONDS, 0)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, timeout)
        self.due: deque[float] = deque()
        self._delimiter, self._error_mark = protocol.delimiter, protocol.error_mark
        self._lines_per_pipeline = replies.count(protocol.delimiter)
        self._lines = 0
        self._last_byte = protocol.delimiter

    def receive(self) -> int:
        """Read the available bytes, and return how many pipelines they complete."""
        data = self.socket.recv(RECEIVE_BYTES)
        if not data:
            raise ConnectionError("the server closed a connection")
        if self._error_mark in self._last_byte + data:
            error = (self._last_byte + data).partition(self._error_mark)[2].partition(b"\r")[0]
            raise RuntimeError(error.decode(errors="replace"))
        self._last_byte = data[-1:]
        lines = self._lines + data.count(self._delimiter)
        if lines > len(self.due) * self._lines_per_pipeline:
            raise RuntimeError("the replies to one request differ in their number of lines")
        count, self._lines = divmod(lines, self._lines_per_pipeline)
        return count


@contextlib.contextmanager
def _connect(
    port: int, protocol: Resp, commands: Commands, clients: int, depth: int
) -> Iterator[tuple[epoll, dict[int, Connection]]]:
    """Connect one client after the other, since PyPI's pyraft has a listen backlog of one."""
    (sample,) = _pipelines(protocol, commands, [0], 1)
    with contextlib.ExitStack() as stack:
        poller = stack.enter_context(epoll())  # first, as select() needs a low descriptor
        connections = {}
        for _ in range(clients):
            client = stack.enter_context(Client(port))
            client.socket.sendall(sample)
            replies = protocol.read(client, commands) * depth
            replies += b"".join(client.reply() for _ in protocol.trailer)
            connections[client.socket.fileno()] = Connection(client, protocol, replies)
            poller.register(client.socket, EPOLLIN)
        yield poller, connections


def _closed_loop(
    poller: epoll, connections: dict[int, Connection], pipelines: Iterator[bytes], end: float
) -> list[float]:
    """Let each client send again when it has its replies, and return the latencies."""
    latencies, waiting, clock = [], 0, time.perf_counter
    for connection, pipeline in zip(connections.values(), pipelines, strict=False):
        connection.due.append(clock())
        connection.socket.sendall(pipeline)
        waiting += 1
    while waiting:
        events = poller.poll(TIMEOUT_SECONDS, len(connections))
        if not events:
            raise TimeoutError(f"no reply within {TIMEOUT_SECONDS} s")
        for descriptor, _ in events:
            connection = connections[descriptor]
            if connection.receive():
                now = clock()
                latencies.append(now - connection.due.popleft())
                if now < end and (pipeline := next(pipelines, b"")):
                    connection.due.append(now)
                    connection.socket.sendall(pipeline)
                else:
                    waiting -= 1
    return latencies


def _open_loop(
    poller: epoll,
    connections: dict[int, Connection],
    pipelines: Iterator[bytes],
    end: float,
    rate: float,
) -> list[float]:
    """Send on a fixed schedule, and return the latencies.

    A latency counts from the time when its request was due. A server that stalls for 100 ms is thus
    charged for every request that it delayed, and not just for one per client.
    """
    latencies: list[float] = []
    senders, began, sent = itertools.cycle(connections.values()), time.perf_counter(), 0
    total = max(1, round((end - began) * rate))
    while len(latencies) < total:
        while sent < total and (due := began + sent / rate) <= time.perf_counter():
            connection = next(senders)
            connection.due.append(due)
            connection.socket.sendall(next(pipelines))
            sent += 1
        wake = began + sent / rate if sent < total else end + TIMEOUT_SECONDS
        # select() waits for microseconds, and epoll only for whole milliseconds.
        is_readable = select.select([poller], [], [], max(0.0, wake - time.perf_counter()))[0]
        if sent == total and not is_readable:
            raise TimeoutError(f"no reply within {TIMEOUT_SECONDS} s")
        for descriptor, _ in poller.poll(0):
            connection = connections[descriptor]
            for _ in range(connection.receive()):
                latencies.append(time.perf_counter() - connection.due.popleft())
    return latencies


def _pipelines(
    protocol: Resp, commands: Commands, numbers: Iterable[int], depth: int
) -> Iterator[bytes]:
    """Encode a request for each number, and join every `depth` of them."""
    trailer = b"".join(encode(*words) for words in protocol.trailer)
    requests = iter(protocol.requests(commands, numbers))
    return (b"".join(group) + trailer for group in zip(*[requests] * depth, strict=True))


@functools.lru_cache(maxsize=3)
def _pool(protocol: Resp, workload: Workload) -> Iterator[bytes]:
    """Endless pipelines over the keys in random order. Each run continues where the last ended."""
    keys, depth = workload.keys, workload.depth
    count = max(1, min(keys, POOL_REQUESTS_MAX) // depth) * depth
    numbers = (n % keys for n in random.Random(1).sample(range(max(keys, count)), count))
    commands = parse(REQUESTS[workload.name].text, workload.value_bytes)
    return itertools.cycle(list(_pipelines(protocol, commands, numbers, depth)))


def generate(port: int, protocol: Resp, workload: Workload, seconds: float, rate: float = 0) -> Run:
    """Load a server for `seconds`, as fast as it answers or with `rate` requests per second.

    Raises RuntimeError for an error reply, and OSError if the server is gone or silent.
    """
    commands = parse(REQUESTS[workload.name].text, workload.value_bytes)
    pool, depth = _pool(protocol, workload), workload.depth
    with _connect(port, protocol, commands, workload.clients, depth) as (poller, connections):
        cpu_began, began = time.process_time(), time.perf_counter()
        if rate:
            latencies = _open_loop(poller, connections, pool, began + seconds, rate / depth)
        else:
            latencies = _closed_loop(poller, connections, pool, began + seconds)
        seconds, cpu_seconds = time.perf_counter() - began, time.process_time() - cpu_began
    run = summarize(latencies, seconds, depth)
    return {**run, "generator_cpu_us": cpu_seconds / run["requests"] * 1e6}


def fill(port: int, protocol: Resp, text: str, keys: int, value_bytes: int) -> None:
    """Send a request for each number below `keys`. Number 0 gets it once more per connection."""
    commands = parse(text, value_bytes)
    depth = math.gcd(keys, FILL_DEPTH) if protocol.can_pipeline else 1
    pipelines = _pipelines(protocol, commands, range(keys), depth)
    with _connect(port, protocol, commands, FILL_CLIENTS, depth) as (poller, connections):
        _closed_loop(poller, connections, pipelines, math.inf)


def time_calls(call: Callable[[], object], seconds: float) -> Run:
    """Make one call after the other for `seconds`."""
    latencies: list[float] = []
    began = now = time.perf_counter()
    while not latencies or now < began + seconds:
        call()
        before, now = now, time.perf_counter()
        latencies.append(now - before)
    return summarize(latencies, now - began)


def summarize(latencies: list[float], seconds: float, depth: int = 1) -> Run:
    """Return the rate and the percentiles of round trips that had `depth` requests each."""
    ordered, requests = sorted(latencies), len(latencies) * depth
    run = {"requests": requests, "rate": requests / seconds}
    for name, thousandths in (("p50_us", 500), ("p99_us", 990), ("p999_us", 999)):
        run[name] = ordered[math.ceil(len(ordered) * thousandths / 1000) - 1] * 1e6
    return run
