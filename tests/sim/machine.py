"""One machine: a disk, a clock and a node's two processes, which run the product's code.

The serving process is a `Service` with its handlers and store. The consensus process is the
product's `Process` and `Node`. They talk through a real ring and real pipe frames. This module
simulates the operating system's part: processes, pipes and wakeups.
"""

import contextlib
import os
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from threading import RLock
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NoReturn

from pyraft_fast._commands.data_view import DataView
from pyraft_fast._commands.gate import Gate
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus import __main__ as main
from pyraft_fast._ipc import ring as ring_module
from pyraft_fast._ipc.spawn import Ends
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._system import MARK_BYTES
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.link import child as child_module
from pyraft_fast._server.process import service as service_module
from pyraft_fast._server.serving_loop import ServingLoop
from pyraft_fast._storage import snapshot as snapshot_module
from pyraft_fast._store.store import Store
from pyraft_fast.errors import StorageError, fatal_errors
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines
from pyraft_fast.node import RaftNode
from tests import SHIPPED_SIZES
from tests.sim import retries, seats
from tests.sim.disk import FakeDisk, Trap
from tests.sim.hosts import Program
from tests.sim.ledgers import RELEASES
from tests.sim.loop import Process
from tests.sim.programs import new_worker, worker_of
from tests.sim.system import ProcessExit, consensus_system, serving_system
from tests.sim.znodes import PortlessServer

if TYPE_CHECKING:
    from tests.sim.run import Simulation

PIPE_SECONDS = 0.0001
WAKEUP_SECONDS = 0.00005


class SimHost:
    """Stands in for RaftNode as the host of an engine."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.nid = machine.nid
        self.store, self.command_gate = Store(), Gate()
        # Pack nearly all collections. When that happens depends on how long local variables live,
        # so runs that compare compiled modules with their sources do without.
        if not os.environ.get(SHIPPED_SIZES):
            self.store.data.pack(1)
        self.data_lock = RLock()
        self.worker_map = {0: worker_of(machine.program)}
        self.worker = self.worker_map[0]
        self.service: Any = None
        if "machines" in machine.simulation.shape.kinds:
            self.worker = self.worker_map[0] = new_worker(machine.program)
            self.machines = Machines(self)
            self.machines.add(RELEASES[machine.program % 2])

    def attach(self, service: Any) -> None:
        self.service = service

    @property
    def engine(self) -> Any:
        """Groups read an engine's `status.members`, which are those of the applier."""
        requests = SimpleNamespace(snapshot=self._write_snapshot)
        return SimpleNamespace(status=self.service.replica.log.applier, requests=requests)

    @property
    def settings(self) -> Settings:
        return self.service.settings

    @property
    def random(self) -> Any:
        applier = self.service.replica.log.applier
        other = self.machine.simulation.diverging.other_random(self.machine, applier.index)
        return other or applier.rng

    @property
    def data(self) -> dict[str, Any]:
        return self.store.data

    def _write_snapshot(self) -> Future:
        written = Future(("checkpoint",))
        self.machine.serving.soon(self.service.replica.log.saving.want, written, None)
        return written

    def log_info(self, msg: str) -> None:
        self.machine.log += f"{msg}\n"
        self.machine.log_event("says: %s", msg)
        self.machine.simulation.diverging.said(self.machine, msg)

    log_warn = log_error = log_info
    call = RaftNode.call

    def now(self) -> float:
        return DataView.now(self)

    def set_ttl(self, key: str, ts: float) -> bool | None:
        return DataView.set_ttl(self, key, ts)

    def fail(self, text: str, status: int) -> None:
        self.machine.failed(text)


class SimPipe:
    """The serving side's end of the pipe, with the interface of a socket."""

    def __init__(self, child: SimChild) -> None:
        self.child = child
        self.arrived: list[bytes] = []
        self.under_way: deque[bytes] = deque()
        self.at_end = False

    def fileno(self) -> int:
        return self.child.pipe_fd

    def sendmsg(self, parts: Sequence[bytes | memoryview]) -> int:
        data = b"".join(parts)
        child = self.child
        child.process.after(child.pipe_delay(), child.transport.deliver, data)
        return len(data)

    def recv_into(self, view: memoryview) -> int:
        if not self.arrived:
            if self.at_end:
                return 0
            raise BlockingIOError
        data = self.arrived[0]
        count = min(len(data), len(view))
        view[:count] = data[:count]
        if count == len(data):
            del self.arrived[0]
        else:
            self.arrived[0] = data[count:]
        return count

    def arrive(self) -> None:
        """Deliver the oldest message. If the process is gone, all are there, and so is the end."""
        if self.child.process.is_dead:
            self.end()
        else:
            self.arrived.append(self.under_way.popleft())
            self._call_reader()

    def end(self) -> None:
        """As with uvloop after a reset, the reader is called only once more."""
        if not self.at_end:
            self.at_end = True
            self.arrived += self.under_way
            self._call_reader()

    def _call_reader(self) -> None:
        reader = self.child.serving.loop.readers.get(self.child.pipe_fd)
        if reader is not None:
            reader()


class SimPipeTransport:
    """The consensus side's end of the pipe."""

    def __init__(self, child: SimChild) -> None:
        self.child = child
        self.protocol: Any = None
        self.early: list[bytes] = []

    def connect(self, factory: Callable[[], Any]) -> tuple[Any, Any]:
        """Stand in for loop.create_connection on the inherited socket."""
        self.protocol = factory()
        self.protocol.connection_made(self)
        early, self.early = self.early, []
        for data in early:
            self.deliver(data)
        return self, self.protocol

    def deliver(self, data: bytes) -> None:
        if self.protocol is None:
            self.early.append(data)
            return
        at = 0
        while at < len(data):
            view = self.protocol.get_buffer(-1)
            count = min(len(view), len(data) - at)
            view[:count] = data[at : at + count]
            self.protocol.buffer_updated(count)
            at += count

    def get_write_buffer_size(self) -> int:
        return 0

    def write(self, data: bytes) -> None:
        child = self.child
        child.pipe.under_way.append(bytes(data))
        child.serving.after(child.pipe_delay(), child.pipe.arrive)


class SimChild:
    """Stands in for `_ipc.spawn.Child`, the serving process's handle on the consensus process."""

    def __init__(self, machine: Machine) -> None:
        assert machine.serving is not None
        self.machine = machine
        self.serving: Process = machine.serving
        self.process = Process(machine.world, f"{machine.nid} consensus", machine.clock)
        self.process.machine = machine
        self.process.loop.host = machine.host_ip
        self.process.loop.network = machine.simulation.network
        self.process.on_error = self.unhandled
        self.pid = self.process.number
        self.pipe = SimPipe(self)
        self.transport = SimPipeTransport(self)
        self.ring = ring_module.Ring.create(machine.ring_bytes)
        self.mailbox = Mailbox.create(machine.ring_bytes // 64)  # some batches go by the pipe
        machine.shared += [self.ring, self.mailbox]
        self.pipe_fd = 3 * self.pid
        self.to_serving = 3 * self.pid + 1
        self.to_consensus = 3 * self.pid + 2
        self.woken: dict[int, Process] = {}
        machine.simulation.wakeups[self.to_serving] = self
        machine.simulation.wakeups[self.to_consensus] = self
        self.ended_how = ""
        self.status = -9
        self.main: SimMain | None = None
        machine.child = self
        self.process.soon(self.begin)

    def begin(self) -> None:
        listener: Any = (self.machine.host_ip, self.machine.port + 1)
        pipe: Any = self.transport
        ends = Ends(pipe, self.ring, self.mailbox, self.to_serving, self.to_consensus, listener, 0)
        self.main = SimMain(ends, self.process)
        self.process.loop.create_task(self.main.run())

    def send_wakeup(self, wakeup: int) -> None:
        """Wake the other side. Two signals in a row wake it only once."""
        if wakeup not in self.woken:
            hearer = self.serving if wakeup == self.to_serving else self.process
            self.woken[wakeup] = hearer
            hearer.after(WAKEUP_SECONDS, self._receive, wakeup)

    def _receive(self, wakeup: int) -> None:
        reader = self.woken[wakeup].loop.readers.get(wakeup)
        if reader is not None:
            reader()

    def pipe_delay(self) -> float:
        return PIPE_SECONDS

    def unhandled(self, error: BaseException) -> None:
        if isinstance(error, ProcessExit):
            return
        if self.main is not None:
            with contextlib.suppress(ProcessExit):
                self.main.unhandled(error)
        else:
            self.machine.world.broken(error)

    def end(self, how: str, silently: bool = False) -> None:
        """End the process. The serving process sees its pipe close."""
        if self.process.is_dead:
            return
        self.ended_how = how
        self.process.die()
        self.machine.simulation.network.process_died(self.process, silently)
        if not self.serving.is_dead:
            self.serving.after(PIPE_SECONDS, self.pipe.end)

    # The interface of link.spawn.Child

    def poll(self) -> int | None:
        return self.status if self.process.is_dead else None

    def wait(self, seconds: float | None = None) -> int:
        return 1

    def kill(self) -> None:
        self.end("signal SIGKILL")

    def how(self) -> str:
        return self.ended_how or "it still runs"

    def close(self) -> None:
        self.kill()
        if self.machine.child is self:
            self.machine.child = None


class SimMain(main.ConsensusProcess):
    """The consensus process's main object, without the parts that need a real process."""

    def __init__(self, ends: Ends, process: Process) -> None:
        super().__init__(ends, 0, consensus_system(process))
        self.machine = process.machine

    async def run(self) -> None:
        await self._connect()

    def unhandled(self, error: BaseException) -> None:
        self._unhandled(self.machine.world.current.loop, {"exception": error})

    def _lock(self, settings: Settings) -> None:
        return None

    @property
    def raft(self) -> Any:
        """The core, or None if there is none."""
        driver = None if self._node is None else self._node._driver
        return None if driver is None else driver.raft


class Machine:
    """One node and what it runs on."""

    def __init__(self, simulation: Simulation, nid: str, number: int) -> None:
        self.simulation = simulation
        self.world = world = simulation.world
        self.nid = nid
        self.host_ip = f"10.0.0.{number}"
        self.port = 5000
        self.addr = f"{self.host_ip}:{self.port}"
        self.folder = f"/{nid}"
        rng = world.random
        self.disk = FakeDisk(rng.getrandbits(64), count=simulation.count, ended=self.trapped)
        self.clock = simulation.make_clock()
        self.ensemble: list[tuple[str, str]] = []
        self.serving: Process | None = None
        self.service: Any = None
        self.host: SimHost | None = None
        self.child: SimChild | None = None
        self.shared: list[Any] = []  # the rings and mailboxes of all its consensus processes
        self.port_of_clients: Any = None  # set once the serving process accepts clients
        self.ring_bytes = simulation.shape.ring_bytes
        self.disk_delay = simulation.shape.disk_delay
        self.disk_busy_until = 0.0
        self.disk_hung_at = 0.0  # when its last hanging write began
        self.fatal = ""  # why the node stopped itself
        self.wants_out = False  # it was asked to leave
        self.is_rotten = False
        self.past: dict[str, bytes] = {}  # its files before the last start
        self.is_of_the_past = False  # its files were rolled back to `past`
        self.is_gone = False  # removed for good
        self.is_held = False  # do not restart it for now
        self.has_lost_list = False  # it was emptied, and started without -e
        self.expect: int | None = None
        self.overwrites = False  # started with -o, to replace the member with its name
        self.observes = False  # started with --observer: it never votes
        self.was_promoted = False  # an observer that the operator promoted anyway
        self.starts = self.boots = 0
        self.program = 0  # its version: see `programs`
        self.child_kills = 0  # since it started
        self.is_told_to_stop = False  # since it started
        self.log = ""  # what the node has logged, over all starts
        self.release = simulation.release  # see `seats`
        self.zookeeper: Any = None  # its server, once that runs
        self.is_full = False  # its memory
        self.was_surprised = self.has_failing_calls = False  # since it started
        self.mark: bytearray | None = None  # see `_ipc.call_mark`
        self.sandbox: Any = None  # while a call runs in it

    def log_event(self, text: str, *details: Any) -> None:
        self.simulation.log_event(self.nid, text, *details)

    @property
    def is_up(self) -> bool:
        return self.serving is not None and not self.serving.is_dead

    @property
    def is_hung(self) -> bool:
        return self.is_up and self.serving.is_hung

    @property
    def raft(self) -> Any:
        """The core that runs now, or None."""
        child = self.child
        if not self.is_up or child is None or child.process.is_dead or child.main is None:
            return None
        return child.main.raft

    # Lifecycle

    def start(self) -> None:
        """Start the node, as its supervisor does."""
        if self.is_up:
            return
        self.starts += 1
        self.fatal = ""
        self.child_kills = 0
        self.is_told_to_stop = False
        self.port_of_clients = self.zookeeper = None
        self.was_surprised = self.has_failing_calls = False
        self.disk.faults.clear()
        if not self.is_of_the_past:
            self.past = self.disk.copy()
        self.log_event("starts")
        process = Process(self.world, f"{self.nid} serving", self.clock)
        process.machine = self
        process.loop.host = self.host_ip
        process.loop.network = self.simulation.network
        process.on_error = self._unhandled
        self.serving = process
        process.soon(self._begin)

    def _unhandled(self, error: BaseException) -> None:
        """Pass an injected error on to the node, as its loop would. Any other ends the run.

        A node that is stopping for one may also trip over what it left, such as a waiter that is in
        half of its queues.
        """
        is_injected = self.has_failing_calls and isinstance(error, OSError | StorageError)
        is_surprise = self.was_surprised and (isinstance(error, MemoryError) or bool(self.fatal))
        if not (is_injected or is_surprise):
            self.world.broken(error)
            return
        self.serving.loop.call_exception_handler({"exception": error})

    def make_host(self) -> tuple[Any, Settings]:
        """Return the program that a new serving process runs, and its settings."""
        simulation, shape = self.simulation, self.simulation.shape
        flags = {
            "overwrite_peer": self.overwrites, "observer": self.observes,
            "replace_after_seconds": simulation.replace_after_seconds, "log_max": shape.log_max,
            "digests": shape.digests, "memory_bytes_max": shape.memory_bytes,
            "eviction": shape.eviction, "history_seconds": simulation.histories.duration_seconds,
            "insecure": True,  # the simulated hosts have neither passwords nor a secret
            **shape.settings(f"{simulation.seed} {self.nid}", self.starts),
        }  # fmt: skip
        if self.expect:
            flags["expect"] = self.expect
        if simulation.seed % 8 == 7:  # no page is served, but the members exchange their cards
            flags["http"] = ":8010"
        if "priorities" in shape.features:
            flags["priority"] = Random(f"{simulation.seed} {self.nid}").choice((0, 1, 1, 2, 3))
        if shape.features:
            host = self._make_program(flags)
            settings = host.settings
        else:
            host, ensemble = SimHost(self), dict(self.ensemble)
            settings = Settings(self.nid, self.addr, ensemble, folder=self.folder, **flags)
        settings.ring_bytes, settings.segment_bytes = self.ring_bytes, shape.segment_bytes
        return host, settings

    def _make_program(self, flags: dict[str, Any]) -> Program:
        features, classes = self.simulation.shape.features, [*self.simulation.classes]
        classes += [RELEASES[self.program % 2]] if "machines" in features else []
        classes += [seats.RELEASES[self.release]] if "migrations" in features else []
        handlers = [retries.stamp] if "retrying" in features else []
        worker = new_worker(self.program)
        return Program(self, worker=worker, machines=classes, handlers=handlers, **flags)

    def _begin(self) -> None:
        assert self.serving is not None
        snapshot_module.remove_leftovers(self.folder, self.nid, self.disk)
        host, settings = self.make_host()
        self.host = host
        loop: Any = ServingLoop(self.serving.loop)
        system = serving_system(self.serving, lambda *_, **__: SimChild(self))

        def spawn(loop: Any, events: Any) -> Any:
            return child_module.ConsensusChild(settings, 0, 0, loop, events, system)

        service = service_module.NodeService(host, settings, Callbacks(host), loop, spawn, system)
        self.service = service
        host.attach(service)
        self.serving.check = partial(self.simulation.checks.stepped_serving, service.replica)
        service.stopped.add_done_callback(self.world.aloud(lambda _: self._stopped()))
        service.replica.state.started.add_done_callback(self.world.aloud(self._started))
        service.start((self.host_ip, self.port))  # type: ignore[arg-type]

    def _started(self, done: Any) -> None:
        if isinstance(done.value, Exception) and not self.service.stopped.done():
            self.failed(str(done.value))
        elif done.value is True and "zookeeper" in self.simulation.shape.features:
            self.serving.loop.create_task(self._start_zookeeper())

    async def _start_zookeeper(self) -> None:
        server = PortlessServer(0)
        await server.start(self.host)
        self.zookeeper = server

    def _stopped(self) -> None:
        self.log_event("stopped in order")
        self._end_processes(silently=False)

    def failed(self, text: str) -> None:
        """Called when the node reports a fatal error."""
        if self.fatal:
            return
        self.fatal = text
        self.log_event("cannot go on: %s", text)
        self.simulation.diverging.said(self, text)
        self.simulation.checks.node_failed(self, text)
        if self.simulation.shape.features and self.port_of_clients is not None:
            self.shut_down()  # as a real node does, so that the checks see what it still sends
        else:
            self._end_processes(silently=False)

    def _end_processes(self, silently: bool) -> None:
        child, serving = self.child, self.serving
        if child is not None:
            child.end("signal SIGKILL", silently)
            self.child = None
        if serving is not None and not serving.is_dead:
            serving.die()
            self.simulation.network.process_died(serving, silently)
            self.simulation.clients.node_died(self)
            self.simulation.connections.node_died(self, silently)
            self.simulation.later_start(self)

    def kill(self) -> None:
        """kill -9 the node. Its writes stay in the page cache."""
        self.log_event("is killed")
        self._end_processes(silently=False)
        self.disk.drop_descriptors()

    def map_mark(self, path: str, creates: bool) -> bytearray:
        if self.mark is None and not creates:
            raise FileNotFoundError(path)
        self.mark = self.mark or bytearray(MARK_BYTES)
        return self.mark

    def fail_in_call(self, how: str) -> NoReturn:
        """From inside a machine's write: "crash" its process, or "hang" there with the GIL.

        The callback has to return, so the write raises, and nothing of that leaves the process.
        """
        if self.sandbox is not None:
            self.sandbox.ending = TimeoutError() if how == "hang" else ChildProcessError("SIGSEGV")
        elif self.is_up and not self.serving.is_stopped:
            self.log_event("a write makes it %s", how)
            self.simulation.count(f"write that makes its node {how}")
            self.service.replica.machines.supervisor.close()  # the mark stays as it is
            self.service.replica.state.consensus = None
            if how == "hang":
                self.serving.stop()
                self.serving.is_hung = True
                self.simulation.nemesis.node_hangs(self)
            else:
                self.simulation.nemesis.crashed_at.append(self.world.now)
                self._orphan_child()
                self.kill()
        raise RuntimeError(how)

    def _orphan_child(self) -> None:
        child, running = self.child, self.world.current
        if child is not None and child.main is not None and not child.process.is_dead:
            self.world.current = child.process
            with contextlib.suppress(ProcessExit):
                child.main._parent.orphaned()
            self.world.current = running

    def kill_child(self) -> bool:
        """kill -9 only the consensus process. Return whether it was alive."""
        if self.child is None or self.child.process.is_dead:
            return False
        self.log_event("loses its consensus process")
        self.child_kills += 1
        self.child.end("signal SIGKILL")
        return True

    def lose_power(self) -> None:
        """Cut the power. Unsynced writes may be lost."""
        self.log_event("loses power")
        self._end_processes(silently=True)
        self._power_came_back()

    def _power_came_back(self) -> None:
        self.disk.lose_power()
        self.boots += 1

    def trapped(self, what: str, trap: Trap) -> None:
        """Called when the disk reaches the operation at which this machine or process crashes."""
        self.log_event("%s %s", "loses power" if trap.power else "is killed", what)
        self.simulation.count("crash point")
        self.simulation.count(
            f"{'power loss' if trap.power else 'kill'} {trap.phase} "
            f"{what.split(' of ')[0].split(' a ')[1]}"
        )
        self._end_processes(silently=trap.power)
        self.world.harness.soon(self._after_trap, trap)

    def _after_trap(self, trap: Trap) -> None:
        if trap.power:
            self._power_came_back()
        else:
            self.disk.drop_descriptors()

    def discard(self) -> None:
        """Release everything at the end of the simulation."""
        if self.child is not None:
            self.child.process.die()
        if self.serving is not None:
            self.serving.die()
        for memory in self.shared:  # or their descriptors would wait for the garbage collector
            memory.close()

    def pause(self, which: str) -> list[Process]:
        """SIGSTOP one process of the node, or both."""
        child = [] if self.child is None else [self.child.process]
        serving = [] if self.serving is None else [self.serving]
        stopped = {"consensus": child, "serving": serving}.get(which, [*child, *serving])
        for process in stopped:
            process.stop()
        return stopped

    def suspend(self, seconds: float) -> list[Process]:
        """Put the machine to sleep, which stops its processes and its clock."""
        processes = self.pause("both")
        self.clock.suspended += seconds
        self.world.postpone(processes, seconds)
        return processes

    def move(self, number: int) -> None:
        """Give the machine a new address for its next start."""
        self.host_ip = f"10.0.1.{number}"
        self.addr = f"{self.host_ip}:{self.port}"

    def call_soon(self, function: Callable[..., object], *arguments: Any) -> None:
        """Hand a call to the serving thread, as the program's threads do."""
        self.serving.soon(self.run_marked, function, *arguments)

    def run_marked(self, function: Callable[..., object], *arguments: Any) -> None:
        """Like `ServingLoop.run`, which makes an exception halt the node."""
        with fatal_errors():
            function(*arguments)

    def shut_down(self, seconds: float = 1.5) -> None:
        """SIGTERM."""
        if self.serving is not None and self.service is not None:
            self.log_event("is asked to stop")
            self.is_told_to_stop = True
            self.call_soon(self.service.stop, seconds)

    def consensus_exits(self, status: int) -> None:
        """os._exit in the consensus process."""
        child = self.child
        if child is not None:
            child.status = status
            child.end(f"exit status {status}")
