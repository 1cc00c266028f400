"""Measurements other than rates. Each takes one freshly started server, and records its figures."""

import contextlib
import itertools
import multiprocessing
import signal
import time
from collections.abc import Callable, Iterator
from functools import partial
from multiprocessing.process import BaseProcess
from typing import Final

from pyraft_fast._tools.bench.generator import fill
from pyraft_fast._tools.bench.processes import CpuMeter, cpu_seconds, memory_bytes
from pyraft_fast._tools.bench.protocols import Client
from pyraft_fast._tools.bench.servers import Cluster, Server
from pyraft_fast._tools.bench.session import Session
from pyraft_fast._tools.bench.workloads import SET, Workload

VALUE_BYTES: Final = 64
SETTLE_SECONDS: Final = 6.0  # a node drops its log from memory within this time
PING_SECONDS: Final = 0.001
PINGS_PER_CHECK: Final = 20
PAUSE_SECONDS_MAX: Final = 600.0
LONG_RUN: Final = 4  # times the length of a run, or the number of rounds
FILL_ITEMS: Final = 1000  # per write
INFO_SECONDS: Final = 0.25  # between questions, whose CPU time counts too
STATE_PAGE_ITEMS: Final = 100
HANDOVERS: Final = 100
BLOCKED_CLIENTS_MAX: Final = 9_900  # a little below a node's limit


def idle(session: Session, server: Server) -> None:
    """Measure the CPU and the memory of a server without data or clients."""
    time.sleep(2 * session.options.seconds)  # a new node first prepares its log files
    session.record("idle CPU, all nodes together", server, " %", _cpu_percent(session, server))
    megabytes = memory_bytes(server.pids()) / server.nodes / 1e6
    session.record("memory of an empty node", server, " MB", megabytes)


def _cpu_percent(session: Session, server: Server) -> float:
    meter, began = CpuMeter(server.pids()), time.monotonic()
    time.sleep(LONG_RUN * session.options.seconds)
    return 100 * meter.seconds() / (time.monotonic() - began)


def memory(session: Session, server: Server, title: str, request: str) -> None:
    """Measure how much each node grows per request, over many requests."""
    count, before = session.options.many_keys, memory_bytes(server.pids())
    fill(server.port(), server.protocol, request, count, VALUE_BYTES)
    time.sleep(SETTLE_SECONDS)
    grown = memory_bytes(server.pids()) - before
    session.record(f"memory per {title}", server, " bytes", grown / count / server.nodes)


def many_keys(session: Session, server: Server) -> None:
    """Measure the memory, the pause of a snapshot and the time of a restart with many keys."""
    keys = session.options.many_keys
    if not session.has_memory_for(keys * server.nodes):
        return
    memory(session, server, "key", SET)
    if not isinstance(server, Cluster):
        return
    pause_ms = _snapshot_pause_ms(server, Workload("SET", keys), session.options.seconds)
    session.record(f"longest pause in a snapshot of {keys:,} keys", server, " ms", pause_ms)
    fill(server.port(), server.protocol, SET, max(1, keys // 10), VALUE_BYTES)
    leader = server.node()
    server.kill_node(leader)
    session.record(f"restart with {keys:,} keys", server, " s", _start_seconds(server, leader))


def fill_shop(server: Server, count: int) -> None:
    """Give the machine of `shop` that many models."""
    with Client(server.port()) as client:
        for first in range(0, count, FILL_ITEMS):
            client.ask("SHOP.FILL", str(first), str(min(FILL_ITEMS, count - first)))


def models(session: Session, server: Server) -> None:
    """Measure a machine with many pydantic models and three indexes; see `shop`."""
    count = session.options.many_keys
    if not session.has_memory_for(2 * count):
        return
    fill_shop(server, count)
    with Client(server.port()) as client:
        client.ask("SAVE")
    server.kill_node(0)
    server.start_nodes([0])
    with Client(server.port()) as client:

        def is_ready() -> bool:
            time.sleep(INFO_SECONDS)
            return client.info()["raft_ready"] == "1"

        server.wait_until(is_ready)
        client.ask("SHOP.LISTS")

        def record(row: str, unit: str, value: float) -> None:
            session.record(f"{row}, {count:,} models", server, unit, value)

        record("CPU from a restart until ready", " s", sum(map(cpu_seconds, server.pids())))
        before = memory_bytes(server.pids())
        record("memory of the node", " MB", before / 1e6)
        record("a loop that only decodes the items", " s", float(client.ask("SHOP.TIME_DECODING")))
        record("a loop over values()", " s", float(client.ask("SHOP.TIME_LOOP")))
        record("the same in a write", " s", float(client.ask("SHOP.TIME_WRITE_LOOP")))
        record(
            "memory added by these loops", " MB", max(0, memory_bytes(server.pids()) - before) / 1e6
        )
        for title, offset in (("first", 0), ("last", max(0, count - STATE_PAGE_ITEMS))):
            meter = CpuMeter(server.pids())
            client.ask("RAFT.STATE", "shop", "orders", "FROM", str(offset))
            record(f"CPU for the {title} page of `state`", " ms", meter.seconds() * 1e3)


def _snapshot_pause_ms(server: Server, workload: Workload, seconds: float) -> float:
    """Return the leader's longest pause while it writes a snapshot at half its highest rate."""
    rate = server.load(workload, seconds)["rate"] / 2
    load = partial(server.load, workload, PAUSE_SECONDS_MAX, rate)
    with in_background(load), Client(server.port()) as client:
        time.sleep(seconds)
        before = int(client.info()["snapshot_index"])

        def is_written() -> bool:
            info = client.info()
            return info["rdb_bgsave_in_progress"] == "0" and int(info["snapshot_index"]) > before

        return _longest_pause_ms(client, is_written, first_command="BGSAVE")


def pauses(session: Session, server: Server) -> None:
    """Measure how long a heavy client holds up another."""
    keys, seconds = session.options.many_keys, LONG_RUN * session.options.seconds
    if not session.has_memory_for(keys):
        return
    long = Workload("SET", keys, clients=1, depth=50_000)
    large = Workload("SET and GET", 1, clients=1, value_bytes=32 << 20)
    heavy_clients: dict[str, Callable[[], object]] = {
        f"{keys:,} new keys": partial(fill, server.port(), server.protocol, SET, keys, VALUE_BYTES),
        f"pipelines of {long.depth:,}": partial(server.load, long, seconds),
        "values of 32 MiB": partial(server.load, large, seconds),
    }
    for title, heavy_client in heavy_clients.items():
        with in_background(heavy_client) as child, Client(server.port()) as client:
            pause_ms = _longest_pause_ms(client, lambda: not child.is_alive())
        session.record(f"longest pause beside {title}", server, " ms", pause_ms)


@contextlib.contextmanager
def in_background(function: Callable[[], object]) -> Iterator[BaseProcess]:
    """Run a function in a child process. In a thread it would delay our own measurements."""

    def run() -> None:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        function()

    child = multiprocessing.get_context("fork").Process(target=run)
    child.start()
    try:
        yield child
        if child.exitcode:
            raise RuntimeError("the load in the background failed")
    finally:
        child.kill()
        child.join()


def _longest_pause_ms(
    client: Client, is_over: Callable[[], bool], first_command: str = "PING"
) -> float:
    """Send a PING every millisecond until `is_over`, and return the longest wait."""
    longest, end = 0.0, time.perf_counter() + PAUSE_SECONDS_MAX
    for count in itertools.count():
        began = time.perf_counter()
        client.ask("PING" if count else first_command)
        is_last = count % PINGS_PER_CHECK == 0 and is_over()  # timed, since it may meet the pause
        longest = max(longest, time.perf_counter() - began)
        if is_last:
            break
        if began > end:
            raise TimeoutError(f"not finished within {PAUSE_SECONDS_MAX:.0f} s")
        time.sleep(PING_SECONDS)
    return longest * 1e3


def failover(session: Session, server: Server) -> None:
    """Measure the time from kill -9 of the leader until a follower acknowledges a write."""
    seconds = []
    for _ in range(LONG_RUN * session.options.rounds):
        leader = server.node()
        with Client(server.port(is_follower=True)) as client:
            write = partial(client.ask, "SET", "key", "value")
            server.wait_until(write)  # this also restarts the election timers, as any load would
            began = time.monotonic()
            server.kill_node(leader)
            server.wait_until(write)
            seconds.append(time.monotonic() - began)
        server.start_nodes([leader])
    session.record("failover after kill -9 of the leader", server, " s", *seconds)


def start(session: Session, server: Server) -> None:
    """Measure the time until an empty server answers a read."""
    seconds = []
    for _ in range(session.options.rounds):
        server.kill_node(0)
        seconds.append(_start_seconds(server, 0))
    session.record("restart without data", server, " s", *seconds)


def _start_seconds(server: Server, index: int) -> float:
    began = time.monotonic()
    server.start_nodes([index])
    return time.monotonic() - began


def waiting(session: Session, server: Server) -> None:
    """Measure how soon a client that blocks on a follower is woken, and what many of them cost."""
    port, latencies_us = server.port(is_follower=True), []
    with Client(server.port()) as pusher, Client(port) as popper, Client(port) as observer:
        for _ in range(HANDOVERS):
            popper.send("BRPOP", "queue", "0")
            server.wait_until(lambda: observer.info()["blocked_clients"] == "1")
            began = time.perf_counter()
            pusher.send("LPUSH", "queue", "value")
            popper.reply()
            latencies_us.append((time.perf_counter() - began) * 1e6)
            pusher.reply()
        session.record("from LPUSH until BRPOP returns", server, " µs", *latencies_us)
        count = min(BLOCKED_CLIENTS_MAX, session.options.many_keys)
        with contextlib.ExitStack() as stack:
            for number in range(count):
                client = stack.enter_context(Client(port))
                client.ask("PING")  # so that the listen backlog does not overflow
                client.send("BLPOP", f"queue:{number % 100}", "0")
            server.wait_until(lambda: observer.info()["blocked_clients"] == str(count))
            percent = _cpu_percent(session, server)
        session.record(f"CPU with {count:,} blocked clients", server, " %", percent)
