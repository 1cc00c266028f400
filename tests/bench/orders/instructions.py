"""Counts the instructions of order entry: `python -m tests.bench.orders.instructions [TREE]`.

It needs valgrind. One process encodes the arguments, runs each call, stores its result and decodes
the answer, without a log or a network. TREE is another built copy of the project.
"""

import os
import re
import subprocess
import sys
from contextlib import suppress

from pyraft_fast.machines._classes.shape import shape_of
from tests import ROOT
from tests.bench.orders.machine import Company
from tests.bench.orders.records import UnknownItem
from tests.bench.orders.workload import SCALE_MIN, Workload
from tests.unit.machines.bench import Bench, Flight

WARM_CALLS = 500
COUNTED_CALLS = 2000


def run(count):
    workload, bench = Workload(3 * SCALE_MIN), Bench(Company).migrate()
    flight, methods = Flight(bench), shape_of(Company).methods
    loads = [("load", (rows,)) for rows in workload.rows().values()]
    for name, arguments in loads + workload.calls(WARM_CALLS + COUNTED_CALLS)[:count]:
        method = methods[name]
        words = [method.pinned, *method.words(arguments, {})[1:]]
        with suppress(UnknownItem):  # one order in a hundred
            answer = flight.compute(words) if method.is_write else bench.command(*words)
            flight.apply(1)
            method.answer.take(answer)


def counted(tree, count):
    valgrind = [
        "valgrind",
        "--tool=cachegrind",
        "--cache-sim=no",
        "--cachegrind-out-file=/dev/null",
    ]
    done = subprocess.run(
        [*valgrind, sys.executable, __file__, "--run", str(count)],
        env=os.environ | {"PYTHONPATH": tree, "PYTHONHASHSEED": "1"},
        capture_output=True,
        text=True,
        check=True,
    )
    return int(re.search(r"I +refs: +([\d,]+)", done.stderr)[1].replace(",", ""))


if __name__ == "__main__":
    if sys.argv[1:2] == ["--run"]:
        run(int(sys.argv[2]))
    else:
        tree = sys.argv[1] if sys.argv[1:] else str(ROOT)
        total = counted(tree, WARM_CALLS + COUNTED_CALLS) - counted(tree, WARM_CALLS)
        print(f"{total // COUNTED_CALLS:,} instructions per transaction")
