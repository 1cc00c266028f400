"""Moves many keys between two groups while redis-py's RedisCluster writes to them.

    python -m tests.bench.slot_move [KEYS [NODES_PER_GROUP]]

Any error that reaches a client ends the run, and so does a wrong count.
"""

import gc
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from tests.e2e.cluster import eventually
from tests.e2e.groups.nodes import groups

CLIENTS, PER_COMMAND = 4, 100


def name(number):
    return f"{{{number // PER_COMMAND}}}:{number}"


def write(made, first, count, over):
    rng, written, times = Random(first), Counter(), []
    with made.client() as client:
        while not over.is_set():
            key, began = name(rng.randrange(first, count, CLIENTS)), time.monotonic()
            written[key] += 1
            assert client.incr(key) == written[key]
            times.append(time.monotonic() - began)
    return written, times


def main(count=1_000_000, size=1):
    with tempfile.TemporaryDirectory() as folder, groups(Path(folder), 0, size=size) as made:
        made.add()
        made.add()
        made.wait_for_map()
        with made[0].client() as client, client.pipeline(transaction=False) as pipe:
            for first in range(0, count, PER_COMMAND):
                pipe.mset(dict.fromkeys(map(name, range(first, first + PER_COMMAND)), 0))
                if len(pipe) == 100 or first + PER_COMMAND >= count:
                    pipe.execute()
        gc.disable()
        over, began = threading.Event(), time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            writers = [pool.submit(write, made, first, count, over) for first in range(CLIENTS)]
            try:
                made.begin_move(0, 1, 0, 16383)
                assert made.outcome(0, 600)["state"] == "success"
                seconds = time.monotonic() - began
                eventually(lambda: not made[0].info("keyspace"), 600, poll_seconds=0.2)
            finally:
                over.set()
        written = sum((writer.result()[0] for writer in writers), Counter())
        times = sorted(1000 * one for writer in writers for one in writer.result()[1])
        with made.client() as client:
            assert list(map(int, client.mget_nonatomic(list(written)))) == list(written.values())
        assert made.ask(1, "DBSIZE") == count
        print(f"{count:,} keys in {seconds:.1f} s, beside {len(times):,} INCRs")
        median, high = times[len(times) // 2], times[len(times) * 99 // 100]
        print(f"INCR: median {median:.1f} ms, 99 % {high:.1f} ms, slowest {times[-1]:.1f} ms")
        print(*(line for line in made.tails().splitlines() if "pause" in line), sep="\n")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
