"""The `System` of a simulated process: virtual clocks, disk and threads."""

import copy
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Any, Final, NoReturn

from pyraft_fast._consensus.system import ConsensusSystem
from pyraft_fast._native._wal_writer import WalWriter
from pyraft_fast._server.process.system import ServingSystem
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._storage.disk import write_all
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import snapshot_path, write_temporary
from pyraft_fast.errors import RaftException
from tests.sim.disk import STRAY_LINE
from tests.sim.loop import PowerLoss, Process
from tests.unit.raft.invariants import require

HANG_SECONDS: Final = 0.5  # a disk that is merely slow finishes its writes sooner


class ProcessExit(BaseException):
    """Raised where a real process would exit."""


def serving_system(process: Process, start_child: Callable[..., Any]) -> ServingSystem:
    return ServingSystem(
        **_common(process),
        start_child=start_child,
        start_sandbox=partial(SimSandbox, process),
        make_client_port=partial(SimClientPort, process),
        make_snapshot_writer=partial(SimSnapshotWriter, process),
    )


def consensus_system(process: Process) -> ConsensusSystem:
    return ConsensusSystem(
        **_common(process),
        make_wakeup=lambda: -process.world.next_number(),  # never clashes with another descriptor
        make_wal_writer=partial(SimWalWriter, process),
        make_helper=partial(SimHelper, process),
        make_thread=partial(SimThread, process),
        make_pool=lambda *_, **__: object(),  # the loop runs its jobs
        passes_cache=lambda fd: fd % 2 == 0,
    )


def _common(process: Process) -> dict[str, Any]:
    machine, clock = process.machine, process.clock
    wakeups = machine.simulation.wakeups

    def clear(wakeup: int) -> None:
        if wakeup in wakeups:  # a WAL writer's wakeup goes to its own process
            wakeups[wakeup].woken.pop(wakeup, None)

    def exit(status: int) -> NoReturn:
        machine.consensus_exits(status)
        raise ProcessExit(status)

    return {
        "monotonic": process.monotonic,
        "steady_ms": lambda: int(clock.boottime(process.now()) * 1e3),
        "steady_ns": lambda: int(clock.boottime(process.now()) * 1e9),
        "wall_ms": partial(_wall_ms, process),
        "cpu_seconds": process.monotonic,
        "has_spare_memory": lambda: not machine.was_surprised,
        "boot_id": lambda: str(machine.boots),
        "new_rng": lambda: Random(process.world.random.getrandbits(64)),
        "new_seed": lambda: process.world.seeds.randbytes(32),
        "disk": machine.disk,
        "wake": lambda wakeup: wakeups[wakeup].send_wakeup(wakeup),
        "clear": clear,
        "map_mark": machine.map_mark,
        "yield_cpu": lambda: None,
        "exit": exit,
    }


def _wall_ms(process: Process) -> int:
    return process.clock.wall_ns(process.now()) // 1_000_000


class SimThread:
    """A helper thread whose work happens atomically after a short delay."""

    def __init__(self, process: Process, target: Callable[[], None], **_: Any) -> None:
        self._process = process
        self._target = target
        self._is_done = True

    def start(self) -> None:
        process = self._process
        self._is_done = False
        process.after(process.world.random.random() * 0.005, self._run)

    def _run(self) -> None:
        self._is_done = True
        self._target()

    def is_alive(self) -> bool:
        return not self._is_done

    def join(self, timeout: float | None = None) -> None:
        """Return at once, because the process is about to end."""


class SimWork:
    """The work of a disk thread. It takes as long as the disk does, and is reported later."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._told_at = 0.0

    def _begin(self, work: Callable[[], None]) -> None:
        machine, world = self._process.machine, self._process.world
        low, high = machine.disk_delay
        seconds = low + world.random.random() * (high - low)
        machine.disk_busy_until = max(machine.disk_busy_until, world.now + seconds)
        if seconds > HANG_SECONDS:
            machine.disk_hung_at = world.now
        self._process.after(seconds, work)

    def _tell(self, function: Callable[..., None], *arguments: Any) -> None:
        """Report finished work after a delay, or never if the process dies first."""
        process = self._process
        rng, late_seconds = process.world.random, process.machine.simulation.shape.late_seconds
        delay = rng.random() * (late_seconds if rng.random() < 0.05 else 0.0001)
        self._told_at = max(self._told_at, process.now() + delay)
        process.at(self._told_at, function, *arguments)


class SimWalWriter(SimWork, WalWriter):
    """The log writer's thread. It writes atomically, then wakes its loop."""

    def __init__(self, process: Process, wakeup: int, blank_behind: bool) -> None:
        super().__init__(process)
        assert blank_behind
        self._wakeup = wakeup
        self._job: tuple[int, bytes, int, bool] | None = None
        self._error: OSError | None = None
        self._is_done = self._is_quiet = False
        self._file: object = None
        self._took_us = 50

    def write(
        self, fd: int, data: bytes, offset: int, synced: bool, is_same_file: bool, is_quiet: bool
    ) -> None:
        self._accept(fd, data, offset, synced, is_same_file)
        self._is_quiet = is_quiet
        self._begin(self._work)

    def write_here(self, *job: Any) -> None:
        self._accept(*job)
        self._carry_out()

    def _accept(self, fd: int, data: bytes, offset: int, synced: bool, is_same_file: bool) -> None:
        assert self._job is None and not self._is_done, "one write at a time"
        file = self._process.machine.disk.open_files.get(fd)
        assert not is_same_file or file is self._file, "the same file as before"
        self._file = file
        self._job = (fd, data, offset, synced)

    def release(self) -> None:
        assert self._job is None and not self._is_done, "only between writes"
        self._file = None

    def listen(self) -> bool:
        self._is_quiet = False
        return self._is_done

    def _work(self) -> None:
        if self._job is None:  # stop() came first
            return
        self._carry_out()
        if not self._is_quiet:
            self._tell(self._ring)

    def _carry_out(self) -> None:
        assert self._job is not None
        fd, data, offset, synced = self._job
        self._job = None
        self._is_done = True
        disk = self._process.machine.disk
        file = disk.open_files.get(fd)
        assert not (synced and file and file.pending), "a synced write syncs only itself"
        try:
            write_all(disk, fd, data, offset)
            if synced:
                disk.fdatasync(fd)
        except OSError as error:
            self._error = error

    def _ring(self) -> None:
        reader = self._process.loop.readers.get(self._wakeup)
        if reader is not None:
            reader()

    def take(self) -> int:
        assert self._is_done, "a write is finished"
        error, self._error, self._is_done = self._error, None, False
        if error is not None:
            raise error
        rng = self._process.world.random
        if rng.random() < 0.03:  # the disk has spells of being fast enough to wait for, or not
            self._took_us = rng.choice((50, 50, 5000))
        return self._took_us

    def wait(self, seconds: float) -> bool:
        if self._job is not None:
            self._carry_out()
        return True

    def stop(self, seconds: float) -> bool:
        return self.wait(seconds)


class SimHelper(SimWork):
    """The helper thread. Each call happens atomically."""

    def __init__(self, process: Process, told: Callable[[BaseException | None], None]) -> None:
        super().__init__(process)
        self._told = told
        self._calls: deque[Callable[[], None]] = deque()

    def run(self, call: Callable[[], None]) -> None:
        self._calls.append(call)
        self._begin(self._work)

    def _work(self) -> None:
        if self._calls:
            self._tell(self._told, self._carry_out())

    def _carry_out(self) -> BaseException | None:
        try:
            self._calls.popleft()()
        except PowerLoss:
            raise
        except BaseException as error:
            return error
        return None

    def stop(self, seconds_max: float) -> bool:
        while self._calls:
            self._carry_out()
        return True


class SimSnapshotWriter(SnapshotWriter):
    """Writes, after a delay, the data that a fork would have seen."""

    def __init__(self, process: Process, *given: Any) -> None:
        super().__init__(*given)
        self._process = process
        self._is_writing = False

    @property
    def busy(self) -> bool:
        return self._is_writing or super().busy

    def start(self, meta: Any, items: Callable[[], Any]) -> None:
        if self.busy:
            return
        process = self._process
        self._began = self._loop.time()
        seconds = _wall_ms(process) // 1000
        path = self.target or snapshot_path(self._folder, self._nid, seconds, meta.index)
        self._is_writing = True
        self._meta, self._path = meta, path
        try:
            frozen = copy.deepcopy(list(items()))  # later commands change hashes in place
        except (RaftException, MemoryError) as error:  # either ends only the real child
            # Only the discarded data of a repair may fail to encode.
            if isinstance(error, RaftException) and not self.target:
                raise
            self._is_writing = False
            self._finish(str(error))
            return
        seconds_max = process.machine.simulation.shape.snapshot_seconds
        process.after(process.world.random.random() * seconds_max, self._write, meta, frozen)

    def _write(self, meta: Any, items: list[Any]) -> None:
        if not self.busy:
            return
        try:
            write_temporary(self._path, meta, items, disk=self._process.machine.disk)
        except (RaftException, MemoryError) as error:  # either ends only the real child
            self._is_writing = False
            self._finish(str(error))
        else:
            self._is_writing = False
            self._process.machine.disk.write_stray_line(self._path + TEMPORARY)
            self._verify()

    def _verified(self, error: Any) -> None:
        file = self._process.machine.disk.files.get(self._path)
        if error is None and file is not None:
            require(STRAY_LINE not in file.live, "a damaged snapshot never counts", self._path)
        super()._verified(error)

    def _in_thread(self, job: Callable[[], None]) -> None:
        SimThread(self._process, job).start()

    def stop(self) -> None:
        self._is_writing = False
        super().stop()


@contextmanager
def _on_copies(transaction: Any) -> Iterator[None]:
    """Let a write change only copies of the stage's overlays, as it would in a fork."""
    originals = transaction.overlays
    if originals is None:  # a read
        yield
        return
    transaction.overlays = {}
    for store_name, original in originals.items():
        for name in ("items", "deadlines", "changed_by", "moved", "appended"):
            setattr(transaction.overlay_of(store_name), name, getattr(original, name).copy())
        transaction.overlay_of(store_name).earliest_ms = original.earliest_ms
    try:
        yield
    finally:
        transaction.overlays = originals


class SimSandbox:
    """Runs calls in the parent, and drops their changes."""

    def __init__(self, process: Process, function: Any, calls: Any, seconds_max: float) -> None:
        self._process, self._function, self._calls = process, function, calls
        self.ending: Exception | None = None  # set by a call that crashes or hangs
        self._report = b""

    def start(self, place: int) -> None:
        machine = self._process.machine
        machine.sandbox = self
        machine.simulation.count("isolated call")
        try:
            with _on_copies(machine.service.host.machines._transaction):
                self._report = self._function(self._calls[place])
        finally:
            machine.sandbox = None

    def poll(self, seconds: float) -> bytes | None:
        if isinstance(self.ending, TimeoutError):
            return None
        if self.ending is not None:
            raise self.ending
        return self._report

    def close(self) -> str:
        return ""


class SimClientPort:
    """Accepts client connections; see `lines`."""

    def __init__(
        self, process: Process, loop: Any, listener: Any, protocol: Callable[[], Any], **_: Any
    ) -> None:
        self.protocol = protocol
        self.is_open = True
        self.sockets: dict[Any, None] = {}
        process.machine.port_of_clients = self

    def stop_accepting(self) -> None:
        self.is_open = False

    def close(self) -> None:
        self.stop_accepting()
        for socket in self.sockets:
            socket.close()
