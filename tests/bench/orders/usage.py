"""The CPU time of servers, with that of their child processes."""

import os
import time
from contextlib import suppress
from pathlib import Path

from pyraft_fast._tools.bench.processes import cpu_seconds
from tests.e2e.cluster import children_of

SAMPLE_SECONDS = 0.1
SAMPLES_MAX = 200
IDLE_SHARE_MAX = 0.12  # of one core


def with_descendants(pids):
    for pid in pids:
        yield pid
        yield from with_descendants(children_of(pid))


def total_cpu_seconds(pids):
    """Children that have ended count too, such as those that wrote snapshots."""
    seconds = 0
    for pid in with_descendants(pids):
        with suppress(OSError):  # it has just ended
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            children_ticks = int(fields[13]) + int(fields[14])  # cutime and cstime
            seconds += cpu_seconds(pid) + children_ticks / os.sysconf("SC_CLK_TCK")
    return seconds


def wait_until_idle(pids):
    """Let replicas catch up and snapshots finish, so that the next side does not pay for them."""
    for _ in range(SAMPLES_MAX):
        before = total_cpu_seconds(pids)
        time.sleep(SAMPLE_SECONDS)
        if total_cpu_seconds(pids) - before < SAMPLE_SECONDS * IDLE_SHARE_MAX:
            return
