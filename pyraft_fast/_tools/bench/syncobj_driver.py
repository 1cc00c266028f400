"""One node of PySyncObj, which reports its state or loads itself when asked on its input.

    python syncobj_driver.py SELF OTHER ...

This script is self-contained, because it runs in whichever interpreter has PySyncObj.

By default PySyncObj sends its entries every 0.1 s, so a lone writer gets ten writes a second. We
give it the settings that suit each load, and its most durable storage: a journal, which it writes
through a memory map and does not sync.
"""

import json
import queue
import random
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

TIMEOUT_SECONDS = 30
BATCH_SECONDS = 0.001  # both 0.2 ms and 5 ms give lower rates


@contextmanager
def batching(conf: Any) -> Iterator[None]:
    """Send entries in frequent batches. An idle node must not, or it would slow the next server."""
    idle_periods = conf.appendEntriesPeriod, conf.autoTickPeriod
    conf.appendEntriesPeriod = conf.autoTickPeriod = BATCH_SECONDS
    conf.appendEntriesUseBatch = True
    try:
        yield
    finally:
        conf.appendEntriesPeriod, conf.autoTickPeriod = idle_periods
        conf.appendEntriesUseBatch = False


def load(data: Any, seconds: float, in_flight: int, keys: int, value_bytes: int) -> dict[str, Any]:
    """Keep a number of writes in flight for `seconds`, and return their latencies."""
    latencies: list[float] = []
    errors: queue.SimpleQueue[object] = queue.SimpleQueue()  # one item when a writer ends
    value, began = "x" * value_bytes, time.perf_counter()

    def write() -> None:
        key = f"key:{random.randrange(keys):012d}"
        data.set(key, value, callback=partial(on_answer, time.perf_counter()))

    def on_answer(sent: float, _: object, error: object) -> None:
        latencies.append(time.perf_counter() - sent)
        if error or time.perf_counter() > began + seconds:
            errors.put(error)
        else:
            write()

    for _ in range(in_flight):
        write()
    for _ in range(in_flight):
        if error := errors.get(timeout=seconds + TIMEOUT_SECONDS):
            raise RuntimeError(f"a write failed with error {error}")
    return {"latencies": latencies, "seconds": time.perf_counter() - began}


def main() -> None:
    """Run the node until its input ends."""
    from pysyncobj import SyncObj, SyncObjConf  # type: ignore[import-not-found]
    from pysyncobj.batteries import ReplDict  # type: ignore[import-not-found]

    data = ReplDict()
    conf = SyncObjConf(journalFile="journal", fullDumpFile="dump", appendEntriesUseBatch=False)
    node = SyncObj(sys.argv[1], sys.argv[2:], conf, consumers=[data])
    for question in map(json.loads, sys.stdin):
        if not question:
            is_leader = str(node._getLeader()) == sys.argv[1]
            answer = {"is_ready": node.isReady(), "is_leader": is_leader}
        elif question["in_flight"] == 1:
            answer = load(data, **question)
        else:
            with batching(conf):
                answer = load(data, **question)
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
