"""Measures the memory of this process, and returns free memory to the operating system.

Python and malloc keep freed memory for reuse, so resident memory says little about the size of the
data. We ask the allocators instead. A snapshot's fork is another process and is not counted.

*Slack* is memory that is resident but not in use, as after a FLUSHALL. Some of it can never be
returned, so we try only when it has grown well beyond what the last attempt left.
"""

import os
import time
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._native._memory import allocated_bytes, release
from pyraft_fast._store.store import Store

USED_BYTES_MIN: Final = 64 * 1024  # never 0, so that `maxmemory 1` refuses writes as in Redis
SLACK_BYTES_MIN: Final = 8 * MIB  # less free memory than this is not worth returning,
SLACK_SHARE_MIN: Final = 0.125  # nor is less than this share of what is in use
# Python's allocator manages memory in pools of a few pages. We return this many each second,
# which are about 50 MB and take about 20 ms.
POOLS_PER_SECOND: Final = 4096
TIME_SHARE_MAX: Final = 0.002  # the share of this thread's time that measuring may take


def resident_bytes() -> tuple[int, int]:
    """Resident memory, with and without mapped files and shared memory. Zeros without /proc."""
    try:
        with open("/proc/self/statm", encoding="ascii") as file:
            resident, shared = map(int, file.read().split()[1:3])
    except OSError, ValueError:
        return 0, 0
    page = os.sysconf("SC_PAGE_SIZE")
    return resident * page, (resident - shared) * page


def table_bytes(store: Store) -> tuple[int, int]:
    """The sizes of a database's tables of keys and of deadlines, without their contents."""
    return store.data.__sizeof__(), store.deadlines.__sizeof__()


class Footprint:
    """The memory that a node has taken since it started. Create it before any data are loaded."""

    def __init__(self, store: Store, measure: Callable[[], int] | None = None) -> None:
        self._store, self._measure = store, measure or allocated_bytes
        self._baseline_bytes = self._measure()
        self._startup_bytes, private_bytes = resident_bytes()
        self._peak_bytes = 0
        self._slack_bytes = private_bytes - self._baseline_bytes  # the slack that we cannot return
        self._is_releasing = False
        self._rest_seconds = 0  # until the next measurement

    def used_bytes(self) -> int:
        """The bytes that count against maxmemory: all memory in use beyond that at startup."""
        return self._record_usage(self._measure())

    def _record_usage(self, total_bytes: int) -> int:
        """Convert a measurement to the bytes that count against maxmemory, and update the peak."""
        # While a hash table is resized, it exists twice. That must not cause evictions.
        resizing_bytes = self._store.databases.growth_bytes()
        used = max(total_bytes - self._baseline_bytes - resizing_bytes, USED_BYTES_MIN)
        self._peak_bytes = max(self._peak_bytes, used)
        return used

    def second_passed(self) -> None:
        """Once a lot of memory has become free, return it, a portion every second."""
        if self._rest_seconds:
            self._rest_seconds -= 1
        elif self._is_releasing or self._has_slack():
            self._rest_seconds = 0  # the pause that `_has_slack` has set would delay the release
            self._is_releasing = not release(POOLS_PER_SECOND)
            if not self._is_releasing:
                self._slack_bytes = resident_bytes()[1] - self._measure()

    def _has_slack(self) -> bool:
        """Measure whether enough memory is free to be worth returning, and set the next pause."""
        # Asking malloc can be slow (heap_usage.h). If it takes 10 ms, we skip the next 5 seconds.
        began = time.thread_time()
        total = self._measure()
        self._rest_seconds = int((time.thread_time() - began) / TIME_SHARE_MAX)

        slack = resident_bytes()[1] - total
        self._slack_bytes = min(self._slack_bytes, slack)
        worthwhile = max(SLACK_BYTES_MIN, SLACK_SHARE_MIN * self._record_usage(total))
        return slack - self._slack_bytes > worthwhile

    def info(self) -> dict[str, float]:
        """The figures for INFO and MEMORY."""
        used, resident = self.used_bytes(), resident_bytes()[0]
        databases = self._store.databases
        tables = sum(sum(table_bytes(store)) for store in databases.all())
        dataset = max(used - tables, 0) if databases.count_keys() else 0
        needed = used + self._startup_bytes
        return {
            "used_memory": used,
            "used_memory_rss": resident,
            "used_memory_peak": self._peak_bytes,
            "used_memory_startup": self._startup_bytes,
            "used_memory_dataset": dataset,
            "used_memory_overhead": used - dataset,
            "mem_fragmentation_ratio": round(resident / needed, 2),
            "mem_fragmentation_bytes": resident - needed,
        }
