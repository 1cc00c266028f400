"""How long a heavy client delays others, and how much CPU an idle server uses."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from pyraft_fast.bench import load
from pyraft_fast.bench.measure import available_bytes, cpu_seconds
from pyraft_fast.bench.model import Fact
from pyraft_fast.bench.peers import Ours, Server
from pyraft_fast.bench.probe import Probe
from pyraft_fast.bench.replies import Client, encode
from pyraft_fast.bench.runner import Runner

REST_SHARE: Final = 10.0  # as a multiple of a run's length
LOAD_SHARE: Final = 4.0
KEY_BYTES: Final = 700  # free memory required per key
VALUE_BYTES: Final = 16
PIPELINE: Final = 50_000  # commands that are sent before an answer is read
LARGE_BYTES: Final = 32 << 20
# About the most that a node replays at startup, since more trigger a snapshot (docs/operations.md).
LOG_COMMANDS: Final = 2_900_000


def pauses(runner: Runner, names: Sequence[str]) -> None:
    """Measure pauses on one node and on Redis."""
    keys, seconds = runner.level.many_keys, runner.level.seconds * LOAD_SHARE
    if keys * KEY_BYTES > available_bytes():
        runner.note(f"too little memory for {keys:,} keys: pauses are left out")
        return
    with runner.started([name for name in names if name in {"redis", "ours-1"}]) as servers:
        for one in servers:
            _rest(runner, one)
            burdens: list[tuple[str, str, Callable[[int], None]]] = [
                (
                    "long pipelines",
                    f"SETs, {PIPELINE:,} at a time",
                    partial(_pipelines, seconds=seconds),
                ),
                ("large values", "SET and GET of 32 MB", partial(_large_values, seconds=seconds)),
                (
                    "growing data",
                    f"{keys:,} keys, in pipelines",
                    partial(load.fill, keys=keys, size=VALUE_BYTES),
                ),
            ]
            for title, how, burden in burdens:
                _longest(runner, one, title, how, burden)
    with runner.started([name for name in names if name == "ours-1"]) as servers:
        for one in servers:
            _restart(runner, one)


def _rest(runner: Runner, one: Server) -> None:
    """Measure the CPU use of an idle server."""
    runner.say(f"pauses: {one.title} is at rest")
    seconds = runner.level.seconds * REST_SHARE
    time.sleep(1.0)
    pids = one.processes().values()
    before = sum(map(cpu_seconds, pids))
    time.sleep(seconds)
    share = 100 * (sum(map(cpu_seconds, pids)) - before) / seconds
    how = f"of one processor, in {seconds:.0f} s without a client"
    runner.results.facts.append(Fact("at rest", one.name, share, "%", how))


def _longest(
    runner: Runner, one: Server, title: str, how: str, burden: Callable[[int], None]
) -> None:
    """Measure the worst latency that another client sees while `burden` runs."""
    runner.say(f"pauses: {one.title}, {title}")
    probe = Probe(one.port())
    probe.start()
    try:
        burden(one.port())
    finally:
        longest_ms = probe.end()
    how = f"longest of PINGs sent each ms beside a client: {how}"
    runner.results.facts.append(Fact(f"pause by {title}", one.name, longest_ms, "ms", how))


def _repeat(port: int, commands: Sequence[bytes], seconds: float) -> None:
    """Send the commands as a pipeline, repeatedly, for `seconds`."""
    ends = time.monotonic() + seconds
    with Client(port, 60) as client:
        while time.monotonic() < ends:
            client.ask_all("SET or GET", commands)


def _pipelines(port: int, seconds: float) -> None:
    commands = [encode("SET", f"key:{at}", "x" * 100) for at in range(PIPELINE)]
    _repeat(port, commands, seconds)


def _large_values(port: int, seconds: float) -> None:
    value = b"x" * LARGE_BYTES
    _repeat(port, [encode("SET", "large", value), encode("GET", "large")], seconds)


def _restart(runner: Runner, one: Server) -> None:
    """Time a restart after kill -9 with the longest possible log, until a read succeeds."""
    if not isinstance(one, Ours):
        return
    count = min(LOG_COMMANDS, 3 * runner.level.many_keys)
    runner.say(f"pauses: {one.title} gets {count:,} INCRs, and starts again")
    commands = [encode("INCR", f"count:{at}") for at in range(1000)]
    with Client(one.port(), 60) as client:
        for _ in range(count // 1000):
            client.ask_all("INCR", commands)
    one.crash()
    how = f"{count:,} INCRs behind no snapshot, kill -9; until a GET is answered"
    runner.results.facts.append(
        Fact("restart with the longest log", one.name, one.start_again(), "s", how)
    )
