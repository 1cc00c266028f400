"""Measurements other than rates: memory, snapshot pauses, restart and startup times."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyraft_fast.bench import load
from pyraft_fast.bench.measure import available_bytes, memory_bytes
from pyraft_fast.bench.memory import memory
from pyraft_fast.bench.model import Fact, Point
from pyraft_fast.bench.pauses import pauses
from pyraft_fast.bench.peers import Ours, Server, ask, until
from pyraft_fast.bench.probe import Probe
from pyraft_fast.bench.replies import Client
from pyraft_fast.bench.runner import KEY_BYTES, Runner
from pyraft_fast.bench.waiting import hand_over, idle_cost

VALUE_BYTES: Final = 64
SETTLE_SECONDS: Final = 0.5
STARTS: Final = 5
SNAPSHOT_SECONDS: Final = 120.0
SHARE: Final = 0.5  # the load during a snapshot, as a fraction of the maximum rate


class Load:
    """An open loop of SETs that runs in the background."""

    def __init__(self, line: Sequence[str], runner: Runner) -> None:
        self._process = subprocess.Popen(
            line, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        runner.say("load runs")

    def end(self) -> None:
        """End the load."""
        self._process.kill()
        self._process.wait()


def many_keys(runner: Runner, names: Sequence[str]) -> None:
    """Measure memory, restart time and the snapshot pause with many keys."""
    keys = runner.level.many_keys
    need = keys * (VALUE_BYTES + KEY_BYTES) * 4
    if need > available_bytes():
        runner.note(f"too little memory for {keys:,} keys: memory, pause and restart are left out")
        return
    with runner.started([n for n in names if n in {"redis", "ours-1"}]) as servers:
        for one in servers:
            runner.say(f"memory: {one.title} is filled with {keys:,} keys")
            _try(runner, one, _memory, keys)
            _try(runner, one, _restart, keys)
    if "ours-3" in names:
        with runner.started(["ours-3"]) as servers:
            for one in servers:
                _try(runner, one, _pause, keys)


def _try(
    runner: Runner, one: Server, measure: Callable[[Runner, Server, int], None], keys: int
) -> None:
    """One of the measurements below; a failure becomes a note."""
    try:
        measure(runner, one, keys)
    except (RuntimeError, OSError, KeyError, ValueError) as error:
        runner.note(f"{one.title}: {error!r} {one.tails()}")


def _memory(runner: Runner, one: Server, keys: int) -> None:
    """Measure the total memory with `keys` keys, and the memory per key."""
    before = memory_bytes(one.processes().values())
    load.fill(one.port(), keys, VALUE_BYTES)
    time.sleep(SETTLE_SECONDS)
    after = memory_bytes(one.processes().values())
    how = f"{keys:,} keys of {VALUE_BYTES} bytes set in pipelines; PSS of all processes"
    runner.results.facts += [
        Fact("memory", one.name, float(after), "bytes", how),
        Fact("memory per key", one.name, (after - before) / keys, "bytes", how),
    ]


def _restart(runner: Runner, one: Server, keys: int) -> None:
    """Time our restart after kill -9, from a snapshot plus some log, until a read succeeds."""
    if not isinstance(one, Ours):
        return
    entries = runner.level.tail_entries
    runner.say(f"restart: {one.title} writes a snapshot and {entries:,} entries")
    _snapshot(one.port())
    point = Point("restart", "SET", keys=keys, requests=entries)
    generator = load.generator_for(point, one.protocol)
    load.run_command(load.command_of(generator, point, one.port(), one.protocol))
    one.crash()
    runner.say(f"restart: {one.title} starts")
    seconds = one.start_again()
    how = f"snapshot of {keys:,} keys, {entries:,} SETs after it, kill -9; until a GET is answered"
    runner.results.facts.append(Fact("restart", one.name, seconds, "s", how))


def _snapshot(port: int) -> None:
    """Request a snapshot and wait for it."""
    before = int(ask(port, "INFO").partition("\nsnapshot_index:")[2].split()[0])

    def written() -> bool:
        with Client(port) as client:
            info = client.info()
        return info["rdb_bgsave_in_progress"] == "0" and int(info["snapshot_index"]) > before

    ask(port, "BGSAVE")
    until(written, lambda: "a snapshot", SNAPSHOT_SECONDS)


def _pause(runner: Runner, one: Server, keys: int) -> None:
    """The longest answer to PING on the leader under load, without and with a snapshot."""
    runner.say(f"pause: {one.title} is filled with {keys:,} keys")
    load.fill(one.port(), keys, VALUE_BYTES)
    point = Point("pause", "SET", keys=keys, requests=20_000)
    generator = load.generator_for(point, one.protocol)
    text, cpu = load.run_command(load.command_of(generator, point, one.port(), one.protocol))
    rate = max(1, round(load.parse(generator, text, cpu)["rate"] * SHARE))
    port = one.port()
    loaded = Point("pause", "SET", keys=keys, requests=rate * 600, rate=rate)
    under_load = Load(load.command_of(load.OWN, loaded, port, one.protocol), runner)
    try:
        time.sleep(SETTLE_SECONDS)
        quiet = Probe(port)
        quiet.start()
        time.sleep(max(SETTLE_SECONDS, runner.level.seconds))
        without = quiet.end()
        runner.say(f"pause: {one.title} writes a snapshot of {keys:,} keys under load")
        probe = Probe(port)
        probe.start()
        _snapshot(port)
        with_it = probe.end()
    finally:
        under_load.end()
    how = f"longest of PINGs sent each ms beside {rate:,} SETs a second, {keys:,} keys"
    runner.results.facts += [
        Fact("longest pause, no snapshot", one.name, without, "ms", how),
        Fact("longest pause, snapshot", one.name, with_it, "ms", f"{how}, while BGSAVE runs"),
    ]


def waiting(runner: Runner, names: Sequence[str]) -> None:
    """Measure the latency and CPU cost of clients that block on a follower."""
    if "ours-3" in names:
        with runner.started(["ours-3"]) as servers:
            for one in servers:
                _try(runner, one, hand_over, runner.level.many_keys)
                _try(runner, one, idle_cost, runner.level.many_keys)


def start(runner: Runner, names: Sequence[str]) -> None:
    """Seconds to import the package, and from start to the first PING that is answered."""
    if "ours-1" not in names:
        return
    env = _as_installed(runner)
    _start_seconds(runner, "start-before", env)
    for number in range(STARTS):
        runner.say(f"start, round {number + 1}/{STARTS}")
        began = time.monotonic()
        _python("import pyraft_fast.raft", env)
        whole = time.monotonic() - began
        began = time.monotonic()
        _python("pass", env)
        bare = time.monotonic() - began
        how = "python -c 'import pyraft_fast.raft', less python -c pass"
        runner.results.facts.append(
            Fact("import", "ours-1", max(0.0, whole - bare), "s", how, number)
        )
        seconds = _start_seconds(runner, f"start-{number}", env)
        how = (
            "pyraft-fast -i 1 -a ADDRESS in an empty folder, until PING is answered; "
            "import included, with bytecode from an earlier start"
        )
        runner.results.facts.append(Fact("start", "ours-1", seconds, "s", how, number))


def _as_installed(runner: Runner) -> dict[str, str]:
    """An environment that caches bytecode, as an installed package would have it.

    A source tree may be read-only, or bytecode may be switched off.
    """
    return {
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": str(runner.folder / "bytecode"),
    }


def _python(line: str, env: dict[str, str]) -> None:
    subprocess.run([sys.executable, "-c", line], env={**os.environ, **env}, check=True)


def _start_seconds(runner: Runner, folder: str, env: dict[str, str]) -> float:
    one = Listening("ours-1", "a single node", 1)
    one.env = env
    try:
        began = time.monotonic()
        one.start(runner.folder / folder)
        return time.monotonic() - began
    finally:
        one.stop()


class Listening(Ours):
    """A node that counts as started as soon as it answers a PING."""

    def _ready(self, port: int) -> bool:
        return ask(port, "PING") == "PONG"


SCENES: Final[dict[str, Callable[[Runner, Sequence[str]], None]]] = {
    "memory": memory,
    "million": many_keys,
    "pauses": pauses,
    "waiting": waiting,
    "start": start,
}
