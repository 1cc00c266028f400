"""Replaces a replica's data with a snapshot, in slices, so that the loop keeps running.

Loading a large snapshot takes seconds, during which clients must still get their LOADING replies.
`load_in_steps` does the work as a generator, and `SnapshotLoader` decides when to pause it.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from pyraft_fast._ipc.system import System
from pyraft_fast._native._ahead import warm_names
from pyraft_fast._native._raw_text import RawText, decode_raw, has_raw
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.consensus import Consensus
from pyraft_fast._server.host import Host
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.snapshot import Item, items_in_steps, read_meta
from pyraft_fast._store.agreement import read_agreement
from pyraft_fast._store.codes import DATABASE, KEYLESS, PLAIN, RAW_DEPTHS, thaw_in_steps
from pyraft_fast._store.store import Store

SLICE_SECONDS: Final = 0.01  # of loading, before sockets are polled again
ITEMS_PER_SLICE: Final = 512  # items loaded between clock checks
LENGTH_PER_SLICE: Final = 64 * 1024  # total length of those items, in characters or elements


class SnapshotLoader:
    """Runs the steps that `steps_of` gives for a path. Loop thread only.

    It calls `on_begin` with the path, and `on_end` when all is loaded.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        steps_of: Callable[[str], Iterator[None]],
        state: ReplicaState,
        system: System,
        on_begin: Callable[[str], None],
        on_end: Callable[[Consensus | None], None],
    ) -> None:
        self._loop, self._steps_of, self._state = loop, steps_of, state
        self._system, self._on_begin, self._on_end = system, on_begin, on_end
        self._next_step: asyncio.Handle | None = None

    def load(self, path: str, consensus: Consensus | None) -> None:
        """Load a snapshot. `consensus` is the process that offered it, and is passed to `on_end`.

        A restarted consensus process may offer one during a load. That load is then given up, or
        the data would be a mix of both.
        """
        if self._next_step is not None:
            self._next_step.cancel()
        self._on_begin(path)
        self._step(self._steps_of(path), consensus)

    def _step(self, steps: Iterator[None], consensus: Consensus | None) -> None:
        """Load for SLICE_SECONDS, and schedule the rest. Any error stops the node."""
        until = self._system.monotonic() + SLICE_SECONDS
        try:
            for _ in steps:
                if self._system.monotonic() > until:
                    self._next_step = self._loop.call_soon(self._step, steps, consensus)
                    return
        except Exception as error:  # half a snapshot must never be served
            self._state.fail(f"snapshot cannot be loaded: {error or error!r}", 1)
            return
        self._on_end(consensus)


def load_in_steps(path: str, host: Host, applier: Applier, disk: Disk) -> Iterator[None]:
    """Replace the data with a snapshot, and have `applier` continue behind it.

    Raises StorageError if the file cannot be read. The data are unusable after that.
    """
    store = host.store
    lock = host.data_lock
    meta = read_meta(path, disk)
    with lock:
        store.clear()
        store.begin(meta.time_ms)

    # The reader yields None for a pause, a dict for many PLAIN keys at once, and otherwise one
    # item, whose `code` says how to rebuild (*thaw*) its value. A DATABASE item says which
    # store the following ones belong to. Strings may come raw, and are decoded for the stores
    # that cannot hold them that way.
    slice_: list[Item] = []
    length = 0
    for item in items_in_steps(path, PLAIN, disk, RAW_DEPTHS):
        if item is None:
            yield
            continue
        if isinstance(item, dict):
            _load_slice(host, store, slice_)  # keep the keys in order
            with lock:
                warm_names(store.data, item)
                store.data.update(item if store.data.keeps_raw else decode_raw(item))
            yield
            continue
        if item.code == DATABASE:
            _load_slice(host, store, slice_)
            store = host.store.databases.load(item.key, item.value)
            continue

        # Small items are collected into slices. A large one is rebuilt in steps of its own.
        if not store.data.keeps_raw and has_raw(item.value):
            item = item._replace(value=decode_raw(item.value))
        # A script or watch counts as small, since `load_thawed` would store it as a key.
        is_long = isinstance(item.value, (str, RawText, list, dict)) and item.code not in KEYLESS
        size = len(item.value) if is_long else 0
        length += size
        if size < LENGTH_PER_SLICE:
            slice_.append(item)
        if len(slice_) == ITEMS_PER_SLICE or length >= LENGTH_PER_SLICE:
            length = 0
            _load_slice(host, store, slice_)
            yield
        if size >= LENGTH_PER_SLICE:
            thawed = yield from thaw_in_steps(item.code, item.value)
            with lock:
                store.load_thawed(item.key, thawed, item.deadline_ms)
            item = None  # free the encoded value before the next one is read
            thawed = None
    _load_slice(host, store, slice_)

    if meta.agreement:
        host.store.agree(read_agreement(meta.agreement))
    host.store.databases.seed = meta.seed
    host.store.moments.load(meta.moment_us)
    applier.adopt(meta)


def _load_slice(host: Host, store: Store, items: list[Item]) -> None:
    """Store a list of small items, and clear the list."""
    with host.data_lock:
        # The flag spares each change the check for whether it comes from one of the program's
        # tasks. It needs no `finally`, because the node halts if loading fails.
        host.store.tracker.is_applying = True
        for key, code, value, deadline_ms in items:
            store.load_item(key, code, value, deadline_ms)
        host.store.tracker.is_applying = False
    items.clear()
