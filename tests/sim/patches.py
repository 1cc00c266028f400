"""Attaches the checks to the product, and shrinks its size limits so that runs reach them.

The classes that the checks inspect are subclasses of the product's own. The operating system is not
patched: each process is given a simulated one (`system`).
"""

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus import node
from pyraft_fast._consensus.log import opening, recovery
from pyraft_fast._consensus.membership.former_cluster import FormerCluster
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.transport import sender, snapshots
from pyraft_fast._ipc import pipe
from pyraft_fast._native import _wire
from pyraft_fast._raft import replication
from pyraft_fast._raft.work import RaftConfig
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.features import subscriptions
from pyraft_fast._server.digests import held_replies
from pyraft_fast._server.dispatch import command_stats
from pyraft_fast._server.link import requests
from pyraft_fast._server.machine_writes import driver as write_driver
from pyraft_fast._server.reads import queue as reads
from pyraft_fast._server.replica import log as log_subsystem
from pyraft_fast._server.snapshots import loader
from pyraft_fast._server.snapshots import snapshot as serving_snapshot
from pyraft_fast._server.writes import flow, propose
from pyraft_fast._storage import reader
from pyraft_fast._storage import snapshot as storage_snapshot
from pyraft_fast._store import footprint
from pyraft_fast.errors import ClusterDown
from tests import IS_COMPILED, SHIPPED_SIZES
from tests.sim import checks, retries, seats, znodes
from tests.sim.loop import Process
from tests.sim.shape import Shape
from tests.support.thresholds import draw_thresholds

if TYPE_CHECKING:
    from tests.sim.run import Simulation

ACTIVE: list[Simulation] = []
# The shape draws these itself, to suit its network and its clients.
IN_SHAPE = ("cached_entries_max", "tail_entries", "long_queue_bytes_min")


def current() -> Process:
    """The process whose code runs now."""
    return ACTIVE[-1].world.current


def _config(shape: Shape) -> Callable[..., RaftConfig]:
    def config(*values: Any, **named: Any) -> RaftConfig:
        named.update(append_bytes_max=shape.append_bytes, inflight_messages_max=shape.inflight)
        return RaftConfig(*values, **named)

    return config


BEGIN_SUBSCRIPTION = subscriptions._begin


def _begin_subscription(connection: Any, words: Any, caught_up: Any) -> None:
    """Begin it as the product does, and note on its line whether a majority had answered."""
    if connection.transport is not None:
        connection.transport.line.was_cut_off = isinstance(caught_up, ClusterDown)
    BEGIN_SUBSCRIPTION(connection, words, caught_up)


class WatchedFormerCluster(FormerCluster):
    """Lets an emptied member found a cluster only if it does so in spite of a call.

    Faults may keep all calls away. The second cluster would be expected then, but the checks
    know only one. So the operator steps in, and `scenarios/test_first_node.py` has that case.
    """

    async def is_called(self) -> bool:
        machine, simulation = current().machine, ACTIVE[-1]
        if await super().is_called():
            return True
        if machine.has_lost_list:
            simulation.world.harness.after(0.0, simulation.operator.give_list, machine)
            await asyncio.Event().wait()
        return False


def _used_bytes(_: object) -> int:
    machine = current().machine
    return 2 * ACTIVE[-1].shape.memory_bytes if machine is not None and machine.is_full else 1


def replacements(simulation: Simulation) -> Iterator[tuple[object, str, Any]]:
    """Yield each replacement as (owner, name, value)."""
    shape = simulation.shape
    yield subscriptions, "_begin", _begin_subscription
    yield node, "Raft", checks.CheckedRaft
    yield node, "Driver", checks.CheckedDriver
    yield node, "FormerCluster", WatchedFormerCluster
    yield node, "RaftConfig", _config(shape)
    yield opening, "Wal", checks.CheckedWal
    yield recovery, "open_wal", checks.open_checked_wal
    yield log_subsystem, "Applier", checks.CheckedApplier
    # The real process's memory says nothing about a simulated node, and is slow to measure.
    yield footprint, "allocated_bytes", lambda: 0
    yield footprint, "resident_bytes", lambda: (0, 0)
    yield footprint, "time", SimpleNamespace(thread_time=float)
    if "unexpected exception" in shape.features and not IS_COMPILED:
        # Real durations would decide which functions run, and so where the exception strikes.
        for module in (command_stats, write_driver):
            yield module, "monotonic_ns", lambda: round(simulation.world.now * 1e9) + 1
    if "full memory" in shape.features:
        yield footprint.Footprint, "used_bytes", _used_bytes
    if simulation.seed % 4 == 2 and shape.features:
        yield from slow_loads(0.002)
    if "low thresholds" in shape.features:
        for name, value in draw_thresholds(simulation.seed, IN_SHAPE).items():
            yield thresholds, name, value
    if "migrations" in shape.features:
        yield from seats.small_steps()
    if "retrying" in shape.features:
        yield from retries.seeded(simulation.seed)
    if "zookeeper" in shape.features:
        yield from znodes.without_threads()
    yield from (
        (propose, "ANSWER_SECONDS", shape.answer_seconds),
        (reads, "ANSWER_SECONDS", shape.answer_seconds),
        (requests, "ANSWER_SECONDS", shape.answer_seconds),
        (held_replies, "HELD_SECONDS_MAX", shape.held_seconds),
        (serving_snapshot, "RETRY_SECONDS", 0.5),
        (snapshots, "SNAPSHOT_CHUNK_BYTES", shape.chunk_bytes),
        (storage_snapshot, "SNAPSHOT_CHUNK_BYTES", shape.chunk_bytes),
        (_wire, "READ_BYTES", shape.read_bytes),
        (reader, "READ_AHEAD_BYTES", shape.read_ahead),
        (pipe, "READ_BYTES", shape.read_bytes),
        (flow, "PENDING_BATCHES_MAX", shape.pending_batches),
        (bounds, "window_bytes_min", shape.window_bytes),
        *(() if os.environ.get(SHIPPED_SIZES) or IS_COMPILED else compiled_sizes(shape)),
    )


def slow_loads(step_seconds: float) -> Iterator[tuple[object, str, Any]]:
    """Let other events meet a half-loaded snapshot, as they do with large data."""
    step = loader.SnapshotLoader._step

    def later(self: Any, *arguments: Any) -> None:
        self._next_step = self._loop.call_later(step_seconds, step, self, *arguments)

    yield loader, "ITEMS_PER_SLICE", 1
    yield loader, "SLICE_SECONDS", -1.0
    yield loader.SnapshotLoader, "_step", later


def compiled_sizes(shape: Shape) -> Iterator[tuple[object, str, Any]]:
    """Yield the sizes of consensus, some of which can be patched only in uncompiled modules."""
    yield thresholds, "cached_entries_max", shape.cache_entries
    yield replication, "APPEND_ENTRIES_MAX", shape.append_entries
    yield replication, "PROBE_BYTES_MAX", shape.probe_bytes
    yield thresholds, "long_queue_bytes_min", shape.long_bytes
    yield sender, "PEER_QUEUE_BYTES_MAX", shape.queue_bytes
    yield thresholds, "tail_entries", shape.tail_entries
    yield disk_space, "TAIL_BYTES_MAX", shape.tail_bytes_max


@contextmanager
def patched(simulation: Simulation) -> Iterator[None]:
    """Install the replacements inside the block, and remove them afterwards."""
    found = list(replacements(simulation))
    olds = [(where, name, getattr(where, name)) for where, name, _ in found]
    ACTIVE.append(simulation)
    for where, name, value in found:
        setattr(where, name, value)
    try:
        yield
    finally:
        for where, name, old in olds:
            setattr(where, name, old)
        ACTIVE.pop()
