"""One run of the benchmark: it starts servers, measures them in turn, and keeps the figures."""

import contextlib
import dataclasses
import itertools
import shlex
import shutil
import statistics
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, TextIO

import psutil

from pyraft_fast._tools.bench.generator import Run
from pyraft_fast._tools.bench.processes import CpuMeter
from pyraft_fast._tools.bench.servers import FAILURES, Cluster, Server, make_server

PEERS: Final = (
    "redis-always", "redis", "redis-replicas", "redis-waitaof", "etcd", "pyraft-1", "pyraft-3",
    "pysyncobj",
)  # fmt: skip
BEFORE: Final = ", before"  # ends the titles of the other build's servers
WARM_UP_SHARE: Final = 0.25  # of a run's length
QUIET_SECONDS: Final = 0.03
QUIET_CPU_SHARE: Final = 0.25
KEY_BYTES_MAX: Final = 1500  # the free memory that is required per key and node


@dataclasses.dataclass(frozen=True)
class Options:
    """The command's flags, as far as they affect the measurements."""

    seconds: float = 2.0  # of one run on one server
    rounds: int = 3
    keys: int = 100_000
    many_keys: int = 1_000_000
    commands: Sequence[str] = ()  # if any, `sweep` runs only the rows that have one of them
    peers: Collection[str] = tuple(name for name in PEERS if name != "redis")
    peer_python: str = ""
    before: Path | None = None  # a folder with another build of the package
    keep: bool = False


@dataclasses.dataclass
class Figure:
    """One cell of a table: the median of `metric` over the runs."""

    suite: str
    row: str
    server: str
    unit: str
    metric: str
    runs: list[Run]
    nodes: int = 1

    def median(self, metric: str = "") -> float:
        return statistics.median(run[metric or self.metric] for run in self.runs)


@dataclasses.dataclass
class Session:
    """The servers' files go into `folder`. A failure becomes a note, and the session goes on."""

    options: Options
    folder: Path
    progress: TextIO
    suite: str = ""
    figures: list[Figure] = dataclasses.field(default_factory=list)
    notes: list[str] = dataclasses.field(default_factory=list)
    command_lines: dict[str, list[str]] = dataclasses.field(default_factory=dict)
    _numbers: Iterator[int] = dataclasses.field(default_factory=itertools.count)

    def note(self, text: str) -> None:
        if text not in self.notes:
            self.notes.append(text)

    def record(self, row: str, server: Server, unit: str, *values: float) -> None:
        """Keep a figure that consists of plain values."""
        runs = [{"value": value} for value in values]
        self._keep(row, server, unit, "value", runs)

    def _keep(self, row: str, server: Server, unit: str, metric: str, runs: list[Run]) -> None:
        self.figures.append(Figure(self.suite, row, server.title, unit, metric, runs, server.nodes))

    def has_memory_for(self, keys: int) -> bool:
        """Whether that many keys, counted over all nodes, fit in memory. If not, add a note."""
        fits = keys * KEY_BYTES_MAX <= psutil.virtual_memory().available
        if not fits:
            self.note(f"{self.suite}: there is too little free memory for {keys:,} keys")
        return fits

    def servers(self, names: Sequence[str]) -> Iterator[Server]:
        """Make the named servers that the options allow, and the other build's counterparts."""
        for name in names:
            if name in self.options.peers or name not in PEERS:
                server = make_server(name, self.options.peer_python)
                if self.options.before and isinstance(server, Cluster):
                    other = make_server(name, "")
                    other.title += BEFORE
                    other.env["PYTHONPATH"] = str(self.options.before)
                    yield other
                yield server

    @contextlib.contextmanager
    def running(self, servers: Iterable[Server]) -> Iterator[list[Server]]:
        """Run servers inside the block, and give it those that started."""
        started = []
        with contextlib.ExitStack() as stack:
            for server in servers:
                folder = self.folder / f"{self.suite}-{next(self._numbers)}"
                if not self.options.keep:
                    stack.callback(shutil.rmtree, folder, ignore_errors=True)
                stack.callback(server.stop)
                try:
                    server.start(folder)
                except FAILURES as error:
                    self.note(f"{server.title} did not start: {error}")
                    server.stop()
                else:
                    started.append(server)
                    lines = map(server.command_line, range(server.nodes))
                    self.command_lines[server.title] = [*map(shlex.join, lines)]
            yield started

    def each(self, names: Sequence[str], measure: Callable[[Session, Server], None]) -> None:
        """Start one server at a time, and call `measure` for it."""
        for server in self.servers(names):
            with self.running([server]) as started:
                if started:
                    self._announce(server.title)
                    try:
                        measure(self, server)
                    except FAILURES as error:
                        self.note(f"{self.suite} failed on {server.title}: {error}")

    def compare(
        self, row: str, servers: list[Server], measure: Callable[[Server, float], Run], metric: str
    ) -> None:
        """Measure a row on running servers. `measure` also gets the seconds that it should take.

        The servers take turns in each round, so a drift in the machine's speed affects them alike.
        A short first round warms them up and does not count.
        """
        self._announce(row)
        runs: dict[Server, list[Run]] = {server: [] for server in servers}
        for number in range(self.options.rounds + 1):
            seconds = self.options.seconds * (1 if number else WARM_UP_SHARE)
            for server in list(runs)[:: 1 if number % 2 else -1]:
                try:
                    runs[server].append(measure(server, seconds))
                except FAILURES as error:
                    self.note(f"{row} failed on {server.title}: {error}")
                    del runs[server]
                _wait_until_quiet(server, self.options.seconds)
        unit = "/s" if metric == "rate" else " µs"
        for server, (_, *counted) in runs.items():
            self._keep(row, server, unit, metric, counted)

    def _announce(self, text: str) -> None:
        self.progress.write(f"{self.suite}: {text}\n")
        self.progress.flush()


def _wait_until_quiet(server: Server, seconds_max: float) -> None:
    """Let a server finish background work such as a snapshot, which would slow down the next."""
    for _ in range(round(seconds_max / QUIET_SECONDS)):
        meter = CpuMeter(server.pids())
        time.sleep(QUIET_SECONDS)
        if meter.seconds() < QUIET_SECONDS * QUIET_CPU_SHARE:
            return
