"""The consensus process's `System`, which also supplies its threads."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from pyraft_fast import _pen, _system
from pyraft_fast.consensus.helper import Helper
from pyraft_fast.link.system import System


@dataclass(frozen=True)
class ConsensusSystem(System):
    """Adds the threads that work on the disk; see `diskwork` and `snapshots`."""

    make_wakeup: Callable[[], int] = _system.make_wakeup
    make_wal_writer: Callable[..., _pen.WalWriter] = _pen.WalWriter
    make_helper: Callable[..., Helper] = Helper
    make_thread: Callable[..., threading.Thread] = threading.Thread
    make_pool: Callable[..., ThreadPoolExecutor] = ThreadPoolExecutor
    passes_cache: Callable[[int], bool] = _pen.passes_cache


OS: Final = ConsensusSystem()
