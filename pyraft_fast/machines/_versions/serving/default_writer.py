"""Stores the defaults for which reads on this node have got TRYAGAIN.

Release 2 adds `id: UUID = field(default_factory=uuid4)`. Nobody can tell whether a factory gives
the same value twice, so a read may see its result only once that is stored. The leader fills all
items when every node has the release; see `completion`. Until then, any node that has the class
sends the items that its reads need through the log. If two nodes do, the first entry wins.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._commands.upgrades import MIGRATE, MigrationHost
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._versions.catalog.catalog import stored_version
from pyraft_fast.machines._versions.serving.completion import is_unchanged, pages

# Other steps name the catalog entry's serial number, so only one of two concurrent steps takes
# effect. This one must not compete with the leader's, so it names the machine's version instead.
DEFAULTS_STEP: Final = "defaults"
POLL_SECONDS: Final = 0.002
LOST_SECONDS: Final = 2.0  # after which a proposed entry counts as lost
# We assume that one more log entry costs as much as this many items in a pass over a whole store.
ITEMS_PER_ENTRY: Final = 100


class DefaultWriter:
    """Proposes the completed items of one node. Use it only in the serving thread.

    A job is a generator, which we resume every POLL_SECONDS under the data lock.
    """

    def __init__(self, cluster: MigrationHost) -> None:
        self._cluster = cluster
        # These are keyed by the `id` of a view, since a table is unhashable like any dict.
        # The first has the names for a job that is scheduled, but has not begun.
        self._requests: dict[int, set[str]] = {}
        self._passes: set[int] = set()  # the stores for which a full pass is running
        self._entries: Counter[int] = Counter()  # the jobs for single items since the last pass

    def request(self, view: StoreView, name: str | None) -> None:
        """Have an item completed, or with None, all of them."""
        if name is None:
            self._request_all(view)
            return

        if id(view) not in self._requests:
            self._requests[id(view)] = set()
            self._start(self._store_requested(view))
            self._entries[id(view)] += 1

            # A read stops at its first incomplete item, so one that needs 10,000 would take as many
            # entries in a row. Once single items have cost as much as a full pass, we do that.
            # The `1 +` keeps the very first request from starting a pass over a small store.
            if self._entries[id(view)] > 1 + len(view.data) // ITEMS_PER_ENTRY:
                self._request_all(view)
        self._requests[id(view)].add(name)

    def _request_all(self, view: StoreView) -> None:
        if id(view) not in self._passes:
            self._passes.add(id(view))
            self._start(self._store_all(view))

    def _start(self, job: Iterator[None]) -> None:
        """Run a job later, since nothing may be proposed while a command runs."""
        self._cluster.loop.call_soon(self._resume, job)

    def _resume(self, job: Iterator[None]) -> None:
        try:
            with self._cluster.host.data_lock:
                next(job)
        except StopIteration:
            return
        self._cluster.loop.call_later(POLL_SECONDS, self._resume, job)

    def _store_requested(self, view: StoreView) -> Iterator[None]:
        yield from self._store(view, sorted(self._requests.pop(id(view))))

    def _store_all(self, view: StoreView) -> Iterator[None]:
        yield from self._store(view, list(dict.keys(view.data)))
        del self._entries[id(view)]
        self._passes.remove(id(view))

    def _store(self, view: StoreView, names: list[str]) -> Iterator[None]:
        """Send one page at a time. If one is lost, stop: the next read asks again."""
        # After a switch, `view.data` has the earlier version's values until the converted ones are
        # moved in. `pages` reads it directly, and would decode those with the wrong class.
        if view.conversion is not None:
            return

        loop, machine = self._cluster.loop, view.store_name.partition(".")[0]
        version = stored_version(view.transaction.databases, machine)
        for _, store_name, items in pages(view, names, only_generated=True):
            if items:
                self._cluster.propose([MIGRATE, machine, version, DEFAULTS_STEP, store_name, items])
            lost_at = loop.time() + LOST_SECONDS
            yield
            while _is_awaited(view, items):
                if loop.time() > lost_at:
                    return
                yield


def _is_awaited(view: StoreView, items: list[Any]) -> bool:
    """Whether an item of a page still has its old value.

    If so, the page has yet to be applied. `items` is a flat list of (name, old value, new value).
    """
    pairs = zip(items[::3], items[1::3], strict=True)
    return any(is_unchanged(view.data.get(name), old) for name, old in pairs)
