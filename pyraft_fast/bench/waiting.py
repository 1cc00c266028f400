"""Blocked clients: how quickly they are woken, and what they cost while they wait."""

from __future__ import annotations

import contextlib
import statistics
import time
from typing import Final

from pyraft_fast.bench.measure import Usage
from pyraft_fast.bench.model import Fact
from pyraft_fast.bench.peers import Server, until
from pyraft_fast.bench.replies import Client, encode
from pyraft_fast.bench.runner import Runner

TIMES_MIN: Final = 20
TIMES_A_SECOND: Final = 100
CLIENTS_MAX: Final = 9_900  # a little below the server's limit


def hand_over(runner: Runner, one: Server, _: int) -> None:
    """Time from LPUSH on one node until BRPOP returns on another, with SET for comparison."""
    times = max(TIMES_MIN, round(runner.level.seconds * TIMES_A_SECOND))
    runner.say(f"waiting: {one.title} hands {times} elements over")
    sets, handed = [], []
    pushing, popping = one.port(), one.port("follower")
    with Client(pushing) as pusher, Client(popping) as waiter, Client(popping) as observer:
        for _ in range(times):
            began = time.perf_counter()
            pusher.ask("SET", "key", "value")
            sets.append(time.perf_counter() - began)
            waiter.send(encode("BRPOP", "queue", "0"))
            until(lambda: observer.info()["blocked_clients"] == "1", one.tails)
            began = time.perf_counter()
            pusher.send(encode("LPUSH", "queue", "value"))
            waiter.reply()
            handed.append(time.perf_counter() - began)
            pusher.reply()
    how = f"median of {times}, one after the other"
    for name, seconds in (("SET by one client", sets), ("LPUSH until BRPOP has it", handed)):
        value = statistics.median(seconds) * 1e3
        runner.results.facts.append(Fact(name, one.name, value, "ms", how))


def idle_cost(runner: Runner, one: Server, clients_max: int) -> None:
    """CPU of all processes while many clients are connected, and while they wait in BLPOP."""
    count = min(CLIENTS_MAX, clients_max)
    port, seconds = one.port("follower"), max(1.0, runner.level.seconds)
    runner.say(f"waiting: {one.title} has {count:,} clients")
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(port)) for _ in range(count)]
        for client in clients:
            client.ask("PING")
        idle = _cpu_share(one, seconds)
        for number, client in enumerate(clients):
            client.send(encode("BLPOP", f"queue:{number % 100}", "0"))
        with Client(port) as observer:
            until(lambda: observer.info()["blocked_clients"] == str(count), one.tails)
        waiting = _cpu_share(one, seconds)
    how = f"of one processor, all processes, {count:,} clients at one node"
    runner.results.facts += [
        Fact("CPU of idle connections", one.name, idle, "%", how),
        Fact("CPU of clients in BLPOP", one.name, waiting, "%", how),
    ]


def _cpu_share(one: Server, seconds: float) -> float:
    usage, began = Usage(one.processes()), time.monotonic()
    time.sleep(seconds)
    return 100 * sum(usage.cpu().values()) / (time.monotonic() - began)
