"""How commands scale: one node beside redis-server, at a usual size and at about ten times that.

    python -m tests.bench.large_data [ROW ...] [--scale 0.1] [--only ours]

Each figure comes from a new server, and both servers sync every write. `took` is the time of the
whole operation, or the median for a single short command. `wait` is the longest GET that a client
in another process saw meanwhile. A wait above both 100 ms and twice that of Redis is marked.
"""

from __future__ import annotations

import argparse
import multiprocessing
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import islice
from multiprocessing.connection import Connection
from pathlib import Path
from random import Random

from pyraft_fast.bench.peers import LOOPBACK, Ours, Redis, Server, until
from pyraft_fast.bench.replies import Client, encode

Command = Sequence[str | bytes]
TIMEOUT_SECONDS = 600
PIPELINE = 1000
REPEATS = 21
WAIT_MS_MAX = 100


@contextmanager
def started(name: str) -> Iterator[int]:
    """Run a new server, and yield its port."""
    flags = ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]
    server: Server = Ours(name, name, 1) if name == "ours" else Redis(name, name, flags)
    with tempfile.TemporaryDirectory() as folder:
        try:
            server.start(Path(folder, name))
            yield server.port()
        finally:
            for program in server.programs:
                program.kill()


def probe(port: int, parent: Connection) -> None:
    """Send a GET every millisecond until told to stop, then report the longest in seconds."""
    longest = 0.0
    with Client(port, TIMEOUT_SECONDS) as client:
        client.ask("GET", "probe")
        parent.send("ready")
        while not (longest and parent.poll(0.001)):
            began = time.perf_counter()
            client.send(encode("GET", "probe"))
            client.reply()
            longest = max(longest, time.perf_counter() - began)
    parent.send(longest)


class Trial(Client):
    """A client that measures one row on one server."""

    def __init__(self, port: int) -> None:
        super().__init__(port, TIMEOUT_SECONDS)
        self.port = port
        self.took_ms = self.wait_ms = 0.0

    def load(self, commands: Iterable[Command]) -> None:
        encoded = (encode(*words) for words in commands)
        while some := list(islice(encoded, PIPELINE)):
            self.ask_all("a command failed", some)

    @contextmanager
    def measured(self) -> Iterator[None]:
        fork = multiprocessing.get_context("fork")
        pipe, other_end = fork.Pipe()
        prober = fork.Process(target=probe, args=(self.port, other_end))
        prober.start()
        other_end.close()
        try:
            pipe.recv()
            began = time.perf_counter()
            yield
            self.took_ms = 1000 * (time.perf_counter() - began)
            pipe.send("stop")
            self.wait_ms = 1000 * pipe.recv()
        finally:
            prober.kill()
            prober.join()
            pipe.close()

    def repeat(self, line: str, prepare: Callable[[int], object] = int) -> None:
        """Measure the median of a short command; `prepare` runs before each call, untimed."""
        seconds = []
        with self.measured():
            for turn in range(REPEATS):
                prepare(turn)
                began = time.perf_counter()
                self.ask(*line.split())
                seconds.append(time.perf_counter() - began)
        self.took_ms = 1000 * statistics.median(seconds)


def numbered(line: str, count: int) -> Iterator[Command]:
    """Copies of a command, with a different number in place of each #."""
    return (line.replace("#", str(at)).split() for at in range(count))


def dump_stream(trial: Trial, size: int) -> None:
    trial.load(numbered("XADD key * field value#", size))
    with trial.measured():
        trial.load([("DUMP", "key")])


def import_key(line: str, trial: Trial, size: int) -> None:
    """A node gets the key from `pyraft-fast import`, and Redis gets it from MIGRATE."""
    is_ours = "raft_role" in trial.info()
    with started("redis") as port, Trial(port) as source:
        source.load(numbered(line, size))
        program = [sys.executable, "-m", "pyraft_fast", "import", f"redis://{LOOPBACK}:{port}"]
        with trial.measured():
            if is_ours:
                target = ["--to", f"{LOOPBACK}:{trial.port}"]
                subprocess.run([*program, *target], check=True, capture_output=True)
            else:
                source.ask("MIGRATE", LOOPBACK, str(trial.port), "key", "0", "600000")
    assert trial.ask("EXISTS", "key") == "1"


def on_string(line: str, trial: Trial, size: int) -> None:
    trial.load([("SET", "key", Random(0).randbytes(size))])
    trial.repeat(line)


def many_calls(line: str, trial: Trial, size: int) -> None:
    """In pipelines of 100, which keeps the disk's latency out of the figure."""
    commands = numbered(line, size)
    with trial.measured():
        while some := list(islice(commands, 100)):
            trial.load(some)


def blpop(trial: Trial, size: int) -> None:
    with ExitStack() as stack:
        clients = []
        for _ in range(size):
            clients.append(stack.enter_context(Client(trial.port)))
            clients[-1].ask("PING")
        command = encode("BLPOP", "queue", "0")
        with trial.measured():
            for client in clients:
                client.send(command)
            until(lambda: int(trial.info()["blocked_clients"]) == size, lambda: "all blocked")


def dbsize(trial: Trial, size: int) -> None:
    began = time.time()
    trial.load(numbered("SET key:# value", size))
    deadline = time.time() + 2.5 * (time.time() - began) + 1
    trial.load(numbered(f"PEXPIREAT key:# {int(1000 * deadline)}", size))
    if time.time() > deadline:
        raise RuntimeError("the keys expired before all had their deadline")
    time.sleep(deadline - time.time() + 0.005)
    with trial.measured():
        trial.ask("DBSIZE")


def hrandfield(trial: Trial, size: int) -> None:
    trial.load(numbered("HSET key field:# value", size))
    trial.repeat("HRANDFIELD key", lambda turn: trial.ask("HDEL", "key", f"field:{turn}"))


def unsubscribe(trial: Trial, size: int) -> None:
    trial.load(numbered("SUBSCRIBE channel:#", size))
    with trial.measured():
        trial.send(encode("UNSUBSCRIBE"))
        for _ in range(size):
            trial.reply()


def redis_cli(flag: str, trial: Trial, size: int) -> None:
    trial.load(numbered("SET string:# value", size // 2))
    trial.load(numbered("HSET hash:# name value# age 1", size // 2))
    with trial.measured():
        line = ["redis-cli", "-h", LOOPBACK, "-p", str(trial.port), flag]
        subprocess.run(line, check=True, stdout=subprocess.DEVNULL)


ELEMENTS = (100_000, 1_000_000)
BYTES = (1_000_000, 10_000_000)
ROWS: dict[str, tuple[Callable[[Trial, int], None], tuple[int, int]]] = {
    "dump-stream": (dump_stream, ELEMENTS),
    "import-stream": (partial(import_key, "XADD key * field value#"), ELEMENTS),
    "import-zset": (partial(import_key, "ZADD key # member:#"), ELEMENTS),
    "append": (partial(on_string, "APPEND key x"), BYTES),
    "strlen": (partial(on_string, "STRLEN key"), BYTES),
    "getbit": (partial(on_string, "GETBIT key 1000"), BYTES),
    "getrange": (partial(on_string, "GETRANGE key 100 110"), BYTES),
    "acl-setuser": (partial(many_calls, "ACL SETUSER user# on >secret# ~#:* +get"), (1000, 10_000)),
    "script-load": (partial(many_calls, "SCRIPT LOAD return(#)"), (10_000, 40_000)),
    "eval": (partial(many_calls, "EVAL return(#) 0"), (10_000, 40_000)),
    "blpop": (blpop, (1000, 9990)),  # both servers accept 10,000 clients, including the probe
    "dbsize": (dbsize, ELEMENTS),
    "hrandfield": (hrandfield, ELEMENTS),
    "unsubscribe": (unsubscribe, (10_000, 100_000)),
    "scan": (partial(redis_cli, "--scan"), ELEMENTS),
    "bigkeys": (partial(redis_cli, "--bigkeys"), ELEMENTS),
}


def measure(row: str, size: int, servers: Sequence[str]) -> str:
    """The cells of one line of the table."""
    cells, waits = "", []
    for name in servers:
        try:
            with started(name) as port, Trial(port) as trial:
                ROWS[row][0](trial, size)
        except (OSError, EOFError, RuntimeError, subprocess.CalledProcessError) as error:
            return f"{cells}  {name} failed: {error!r}"
        cells += f"{trial.took_ms:>12,.2f}{trial.wait_ms:>12,.1f}"
        waits.append(trial.wait_ms)
    is_slow = len(waits) == 2 and waits[0] > max(WAIT_MS_MAX, 2 * waits[1])
    return cells + ("  long wait" if is_slow else "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"default: {' '.join(ROWS)}")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies every size")
    parser.add_argument("--only", choices=("ours", "redis"), help="measure only this server")
    options = parser.parse_args()
    if unknown := sorted(set(options.rows) - set(ROWS)):
        parser.error(f"unknown rows: {' '.join(unknown)}")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(files_max, 20_000), files_max))
    servers = [options.only] if options.only else ["ours", "redis"]
    titles = "".join(f"{name:>7} took{name:>7} wait" for name in servers)
    print(f"{'times in ms':<14}{'size':>11}{titles}", flush=True)
    for row in options.rows or ROWS:
        for usual in ROWS[row][1]:
            size = max(1, int(usual * options.scale))
            print(f"{row:<14}{size:>11,}{measure(row, size, servers)}", flush=True)


if __name__ == "__main__":
    main()
