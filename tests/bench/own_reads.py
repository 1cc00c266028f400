"""The median time of a program's read of its own single node.

PYRAFT_FAST_TEST_COMPILED=1 python -m tests.bench.own_reads
"""

from __future__ import annotations

import tempfile
import time
from statistics import median

from pyraft_fast import Machine, Node, read, write

READS = 50_000


class Prices(Machine):
    cents: dict[str, int]

    @write
    def set(self, item: str, cents: int) -> None:
        self.cents[item] = cents

    @read
    def get(self, item: str) -> int:
        return self.cents[item]


def main() -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        Node("1", "127.0.0.1:0", folder=folder, machines=[Prices]) as node,
    ):
        prices, times_ns = node.sync[Prices], []
        prices.set("pen", 150)
        for _ in range(READS):
            began_ns = time.perf_counter_ns()
            prices.get("pen")
            times_ns.append(time.perf_counter_ns() - began_ns)
    print(f"{median(times_ns) / 1000:.1f} µs")


if __name__ == "__main__":
    main()
