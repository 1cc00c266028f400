"""The consensus process's `System`, which also supplies its threads."""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from pyraft_fast._consensus.helper_thread import Helper
from pyraft_fast._ipc.system import System
from pyraft_fast._native import _system, _wal_writer


@dataclass(frozen=True)
class ConsensusSystem(System):
    """Adds the threads that work on the disk; see `writer` and `snapshots`."""

    make_wakeup: Callable[[], int] = _system.make_wakeup
    make_wal_writer: Callable[..., _wal_writer.WalWriter] = _wal_writer.WalWriter
    make_helper: Callable[..., Helper] = Helper
    make_thread: Callable[..., threading.Thread] = threading.Thread
    make_pool: Callable[..., ThreadPoolExecutor] = ThreadPoolExecutor
    passes_cache: Callable[[int], bool] = _wal_writer.passes_cache


OS: Final = ConsensusSystem()
