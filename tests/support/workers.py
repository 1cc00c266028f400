"""The built-in commands for fake nodes. Checking their tables takes longer than most tests."""

from collections.abc import Callable
from functools import cache

from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker


class Shared(MergedWorker):
    def watch(self, watcher: Callable[[], None]) -> None:
        """Its tables never change, and a watcher would keep its node alive."""


@cache
def _built_in() -> Shared:
    return Shared(None, BaseWorker(), RedisWorker())


def new_worker() -> MergedWorker:
    """A node's worker. Tests may change its `handler`, but not the workers that it merges."""
    return MergedWorker(None, _built_in())
