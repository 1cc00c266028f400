"""The suite `sweep`: the CPU time of every data command, on small values and on a large one.

One client sends pipelines, and reads every reply. That is too slow to load a server fully, but only
the server's CPU time counts here, and replies may have any shape. Commands that may block, and
those that visit a whole large value, are sent one at a time, as applications do.
"""

import itertools
import statistics
import time
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from pyraft_fast._tools.bench.generator import Run
from pyraft_fast._tools.bench.processes import CpuMeter
from pyraft_fast._tools.bench.protocols import Client, Commands
from pyraft_fast._tools.bench.servers import FAILURES, Server
from pyraft_fast._tools.bench.session import Session
from pyraft_fast._tools.bench.sweep_rows import (
    FAMILIES,
    PAYLOAD,
    Family,
    command_names,
    may_block,
    request,
)

SMALL_SIZE: Final = 8  # elements
SMALL_SHARE: Final = 100  # there is one small value for so many elements of the large one
DEPTH: Final = 100  # requests per pipeline
# A node learns that a command tends to change nothing from the first request of each pipeline.
WARM_UP_REQUESTS: Final = 100
FILL_DEPTH: Final = 1000
SECONDS_SHARE: Final = 0.05  # of a run's usual length, since there are hundreds of rows
WORST_ROWS: Final = 5


class Values:
    """The keys of one family on the servers, which all have `size` elements."""

    def __init__(self, family: Family, count: int, size: int) -> None:
        self._family = family
        self._count = count
        self._size = size
        self._serials = itertools.count()
        self._warmed: set[tuple[str, Server]] = set()

    def fill(self, server: Server) -> None:
        suffixes = map(str, range(self._count))
        commands = (words for each in suffixes for words in self._family.filling(each, self._size))
        with Client(server.port()) as client:
            client.ask("FLUSHALL")
            for pipeline in itertools.batched(commands, FILL_DEPTH, strict=False):
                client.ask_all(pipeline)

    def measure(self, row: str, is_whole: bool, server: Server, seconds: float) -> Run:
        is_long = is_whole and self._size > SMALL_SIZE
        depth = 1 if is_long or may_block(row) else DEPTH
        with Client(server.port()) as client:
            payload = client.ask("DUMP", "K0") if PAYLOAD in row.split() else ""
            if (row, server) not in self._warmed:
                self._warmed.add((row, server))
                for _ in range(1 if depth == 1 else WARM_UP_REQUESTS):
                    client.ask_all(self._pipeline(row, 1, payload))

            meter, requests = CpuMeter(server.pids()), 0
            end = time.monotonic() + seconds * SECONDS_SHARE
            while not requests or time.monotonic() < end:
                commands = self._pipeline(row, depth, payload)
                for part in [commands] if depth > 1 else [[words] for words in commands]:
                    client.ask_all(part)
                requests += depth
            return {"requests": requests, "request_us": meter.seconds() / requests * 1e6}

    def _pipeline(self, row: str, depth: int, payload: str) -> Commands:
        pipeline = []
        for serial in itertools.islice(self._serials, depth):
            for words in request(row, str(serial % self._count), self._size, serial):
                pipeline.append([payload if word == PAYLOAD else word for word in words])
        return pipeline


def suite(session: Session) -> None:
    """Measure all rows at both sizes, and note the mean ratio and the worst ones."""
    keys = session.options.keys
    with session.running(session.servers(["redis-always", "ours-1"])) as servers:
        try:
            for name, family in FAMILIES.items():
                small = Values(family, max(1, keys // SMALL_SHARE), SMALL_SIZE)
                _measure_rows(session, servers, f"{name}, small", family, small)
                if (size := min(keys, family.size_max)) > SMALL_SIZE:
                    large = Values(family, 1, size)
                    _measure_rows(session, servers, f"{name}, large", family, large)
        except FAILURES as error:
            session.note(f"sweep could not create its values: {error}")
    _summarize(session)


def _measure_rows(
    session: Session, servers: list[Server], title: str, family: Family, values: Values
) -> None:
    rows = list(_chosen_rows(family, session.options.commands))
    if not rows:
        return
    servers = _able(servers, family.add)
    for server in servers:
        values.fill(server)
    for row, is_whole in rows:
        measure = partial(values.measure, row, is_whole)
        session.compare(f"{row} ({title})", _able(servers, row), measure, "request_us")


def _chosen_rows(family: Family, commands: Sequence[str]) -> Iterator[tuple[str, bool]]:
    for row, is_whole in family.rows():
        if not commands or not set(commands).isdisjoint(command_names(row)):
            yield row, is_whole


def _able(servers: list[Server], row: str) -> list[Server]:
    """The servers that have all commands of a row."""
    able = []
    for server in servers:
        with Client(server.port()) as client:
            replies = client.ask_all([["COMMAND", "INFO", name] for name in command_names(row)])
        if all(reply.startswith(b"*1\r\n*") and b"*-1" not in reply for reply in replies):
            able.append(server)
    return able


def _summarize(session: Session) -> None:
    """Compare the last server of each row, which is ours, with the one before it."""
    ratios = {}
    for theirs, ours in itertools.pairwise(session.figures):
        if ours.suite == session.suite and ours.row == theirs.row and theirs.median() > 0:
            ratios[ours.row] = ours.median() / theirs.median()
    if ratios:
        mean = statistics.geometric_mean(ratios.values())
        session.note(f"sweep: the geometric mean of {len(ratios)} ratios is {mean:.2f}")
        for row in sorted(ratios, key=ratios.__getitem__, reverse=True)[:WORST_ROWS]:
            session.note(f"sweep: {ratios[row]:.1f} for {row}")
