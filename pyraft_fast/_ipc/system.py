"""The operating system, as the two processes of a node see it.

Each process is given an event loop, for its timers and the network, and a `System` for everything
else. The simulator passes in its own, so the same code runs on virtual time. The fields are the
functions themselves, so a hot path that keeps one pays nothing for the indirection.
"""

import mmap
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Final, NoReturn

from pyraft_fast._base.limits import MIB
from pyraft_fast._ipc import spawn
from pyraft_fast._ipc.call_mark import Memory, map_mark
from pyraft_fast._ipc.sandbox import Sandbox
from pyraft_fast._native import _system
from pyraft_fast._storage.disk import OS_DISK, Disk

SPARE_BYTES: Final = 256 * MIB
SEED_BYTES: Final = 32
BOOT_ID: Final = "/proc/sys/kernel/random/boot_id"


def read_boot_id() -> str:
    """The kernel's id for the current boot, or a random id if it cannot be read."""
    try:
        with open(BOOT_ID, encoding="ascii") as file:
            return file.read().strip()
    except OSError:
        return os.urandom(16).hex()


def has_spare_memory() -> bool:
    """Whether this process could still grow by a good deal."""
    try:
        mmap.mmap(-1, SPARE_BYTES, mmap.MAP_PRIVATE).close()
    except OSError, MemoryError:
        return False
    return True


@dataclass(frozen=True)
class System:
    """Clocks, random numbers, the disk and processes. The defaults are the real ones."""

    monotonic: Callable[[], float] = _system.monotonic  # seconds, without time spent suspended
    steady_ms: Callable[[], int] = _system.steady_ms  # including that time
    steady_ns: Callable[[], int] = _system.steady_ns
    wall_ms: Callable[[], int] = _system.now_ms
    cpu_seconds: Callable[[], float] = time.thread_time  # of the calling thread
    memory_bytes: Callable[[], int] | None = None  # in use; None asks the allocators
    has_spare_memory: Callable[[], bool] = has_spare_memory
    boot_id: Callable[[], str] = read_boot_id
    new_rng: Callable[[], Random] = Random
    new_seed: Callable[[], bytes] = lambda: os.urandom(SEED_BYTES)
    disk: Disk = OS_DISK
    start_child: Callable[..., spawn.Child] = spawn.start_child
    wake: Callable[[int], None] = _system.wake  # see `ring`
    clear: Callable[[int], None] = _system.clear
    map_mark: Callable[[str, bool], Memory] = map_mark
    start_sandbox: Callable[..., Sandbox] = Sandbox
    yield_cpu: Callable[[], None] = os.sched_yield
    set_batch: Callable[[bool], None] = lambda is_batch: None  # only for a process of our own
    exit: Callable[[int], NoReturn] = os._exit


OS: Final = System()
