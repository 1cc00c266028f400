"""One virtual clock and one event heap for the loops of all simulated processes.

Each process sees an asyncio loop (`ProcessLoop`) with its own clock. Callbacks run one at a time,
in an order that depends only on the seed. While a process is paused (by SIGSTOP or a slow handler),
its callbacks wait, and they run in order when it resumes. A dead process runs nothing.

A test of a single part drives one such loop itself (`HandLoop`).
"""

import asyncio
import contextlib
import heapq
import inspect
import select
from asyncio.events import _set_running_loop
from asyncio.selector_events import _SelectorSocketTransport
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from random import Random
from typing import Any

START_SECONDS = 1000.0  # where every monotonic clock starts
POLL_SECONDS = 0.02
TURN_SECONDS = 0.05  # the longest gap between turns while a `HandLoop` lets time pass
JOB_SECONDS = 0.001  # that a thread's job takes there
HASH_MASK = (1 << 60) - 1
EPOCH_MS = 1_700_000_000_000  # where every wall clock starts


class PowerLoss(BaseException):
    """Raised when a machine or a process dies in the middle of an operation."""


class Handle:
    """A scheduled callback. Stands in for asyncio's handles."""

    __slots__ = ("arguments", "function", "process", "time")

    def __init__(
        self, process: Process, function: Callable[..., Any], arguments: tuple[Any, ...]
    ) -> None:
        self.process = process
        self.function: Callable[..., Any] | None = function
        self.arguments = arguments
        self.time = 0.0

    def cancel(self) -> None:
        self.function = None
        self.arguments = ()

    def cancelled(self) -> bool:
        return self.function is None

    def when(self) -> float:
        return self.process.local(self.time)


class Clock:
    """One machine's clocks: a monotonic clock that may run fast or slow, and a wall clock."""

    def __init__(self, rate: float = 1.0, offset_ms: int = 0) -> None:
        self.rate = rate
        self.offset_ms = offset_ms
        self.suspended = 0.0  # time spent asleep, which the monotonic clock does not count

    def monotonic(self, now: float) -> float:
        return START_SECONDS + (now - self.suspended) * self.rate

    def boottime(self, now: float) -> float:
        """Like `monotonic`, but including sleep."""
        return START_SECONDS + now * self.rate

    def world_time(self, monotonic: float) -> float:
        """Convert a reading of the monotonic clock to world time."""
        return (monotonic - START_SECONDS) / self.rate + self.suspended

    def wall_ns(self, now: float) -> int:
        return (EPOCH_MS + self.offset_ms) * 1_000_000 + int(now * self.rate * 1e9)


class Process:
    """One operating system process: its loop, its clock, and whether it runs."""

    def __init__(self, world: World, name: str, clock: Clock) -> None:
        self.world = world
        self.name = name
        self.clock = clock
        self.rate = clock.rate
        self.machine: Any = None
        self.is_dead = False
        self.is_stopped = False  # by SIGSTOP
        self.is_hung = False  # stopped for good
        self.busy_until = 0.0  # when the current slow callback ends
        self.deferred: list[Handle] = []
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.pools: dict[int, float] = {}  # executor -> when its last job ends
        self.number = world.next_number()
        self.loop = ProcessLoop(self)
        self.on_error: Callable[[BaseException], None] = world.broken
        self.check: Callable[[], None] | None = None  # an invariant for the end of each callback

    def now(self) -> float:
        """World time as this process sees it: a busy callback is ahead of the others."""
        now, busy = self.world.now, self.busy_until
        return now if busy <= now else busy

    def local(self, time: float) -> float:
        """Convert world time to this process's monotonic time."""
        return self.clock.monotonic(time)

    def monotonic(self) -> float:
        return self.clock.monotonic(self.now())

    def at(self, time: float, function: Callable[..., Any], *arguments: Any) -> Handle:
        """Run at a world time."""
        handle = Handle(self, function, arguments)
        handle.time = time
        world = self.world
        world.count += 1
        heapq.heappush(world.heap, (time, world.count, handle))
        return handle

    def after(self, seconds: float, function: Callable[..., Any], *arguments: Any) -> Handle:
        """Run after `seconds` of world time."""
        return self.at(self.world.now + seconds, function, *arguments)

    def soon(self, function: Callable[..., Any], *arguments: Any) -> Handle:
        """Run after the callbacks that are already due."""
        handle = Handle(self, function, arguments)
        handle.time = self.world.now
        self.world.ready.append(handle)
        return handle

    def stop(self) -> None:
        """SIGSTOP."""
        self.is_stopped = True

    def go_on(self) -> None:
        """SIGCONT. Everything that came due in the meantime runs at once."""
        self.is_stopped = self.is_hung
        self.release()

    def take_time(self, seconds: float) -> None:
        """Make the current callback take `seconds`, during which this process runs nothing else."""
        self.busy_until = self.now() + seconds
        self.world.harness.at(self.busy_until, self.release)

    def release(self) -> None:
        if not self.is_stopped and self.busy_until <= self.world.now:
            deferred, self.deferred = self.deferred, []
            self.world.ready.extend(deferred)

    def die(self) -> None:
        """SIGKILL. Nothing of this process runs again."""
        if self.is_dead:
            return
        self.is_dead = True
        self.deferred.clear()
        tasks, self.tasks = self.tasks, {}
        for task in tasks:
            if not task.done():
                task._log_destroy_pending = False  # type: ignore[attr-defined]
                coroutine = task.get_coro()
                if coroutine is not None and not getattr(coroutine, "cr_running", False):
                    try:
                        _close(coroutine)
                    except BaseException:  # ignore whatever a killed task raises
                        continue


def _close(coroutine: Any) -> None:
    """Close a coroutine. If it has not begun, close those that it was to await, or they warn."""
    if inspect.iscoroutine(coroutine) and inspect.getcoroutinestate(coroutine) == "CORO_CREATED":
        for inner in filter(inspect.iscoroutine, inspect.getcoroutinelocals(coroutine).values()):
            inner.close()
    coroutine.close()


def running_process() -> Any:
    """The process whose callback is running. A machine's command sees no event loop."""
    return World.running


class World:
    """The clock and the scheduled events."""

    running: Process | None = None

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(seed)
        self.seeds = Random(f"seeds {seed}")  # the operating system's random bytes
        self.now = 0.0
        self.heap: list[tuple[float, int, Handle]] = []
        self.ready: deque[Handle] = deque()
        self.count = 0
        self.steps = 0
        self.hash = seed
        self.error: BaseException | None = None
        self.processes = 0
        self.harness = Process(self, "harness", Clock())
        self.current = self.harness

    def postpone(self, processes: list[Process], seconds: float) -> None:
        """Delay the events of these processes, which sleep with their clocks stopped."""
        self.heap = [
            (time + seconds if handle.process in processes else time, count, handle)
            for time, count, handle in self.heap
        ]
        for time, _, handle in self.heap:
            handle.time = time
        heapq.heapify(self.heap)

    def next_number(self) -> int:
        """A number for a new process."""
        self.processes += 1
        return self.processes

    def broken(self, error: BaseException) -> None:
        """End the run with an error that no process of the product would survive or hide."""
        if self.error is None:
            self.error = error

    def aloud(self, callback: Callable[[Any], Any]) -> Callable[[Any], None]:
        """Wrap a future's callback so that an exception ends the run instead of being logged."""

        def called(done: Any) -> None:
            try:
                callback(done)
            except Exception as error:
                self.broken(error)

        return called

    def _poll(self, until: float) -> None:
        """Wake up periodically, so that `run` notices when its condition holds."""
        if self.now < until:
            self.harness.after(POLL_SECONDS, self._poll, until)

    def run(self, until: float, done: Callable[[], bool] | None = None) -> bool:
        """Run events up to time `until`, or until `done()`. Raises the error that broke the run."""
        ready = self.ready
        running: Process | None = None
        if done is not None:
            self._poll(until)
        try:
            while True:
                if ready:
                    handle = ready.popleft()
                elif self.heap:
                    time, count, handle = heapq.heappop(self.heap)
                    if time > until:
                        heapq.heappush(self.heap, (time, count, handle))
                        self.now = until
                        return False
                    if handle.function is None:
                        continue
                    if time > self.now:
                        self.now = time
                else:
                    self.now = until
                    return False
                function = handle.function
                process = handle.process
                if function is None or process.is_dead:
                    continue
                if process.is_stopped or process.busy_until > self.now:
                    process.deferred.append(handle)
                    continue
                if process is not running:
                    running = self.current = World.running = process
                    _set_running_loop(process.loop)
                self.steps += 1
                self.hash = (self.hash * 1000003 ^ hash(self.now) ^ process.number) & HASH_MASK
                try:
                    function(*handle.arguments)
                    if process.check is not None:
                        process.check()
                except PowerLoss:
                    pass
                except BaseException as error:
                    with contextlib.suppress(PowerLoss):
                        process.on_error(error)
                if self.error is not None:
                    raise self.error
                if done is not None and process is self.harness and done():
                    return True
        finally:
            _set_running_loop(None)
            World.running = None
            self.current = self.harness


class ProcessLoop(asyncio.AbstractEventLoop):
    """The asyncio loop that the product's code sees."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.readers: dict[int, Callable[[], None]] = {}
        self.network: Any = None
        self.host = ""
        self.handler: Callable[[Any, dict[str, Any]], None] | None = None

    def time(self) -> float:
        return self.process.monotonic()

    def call_soon(self, callback: Callable[..., Any], *args: Any, context: Any = None) -> Handle:
        process = self.process
        handle = Handle(process, callback, args)
        process.world.ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(
        self, delay: float, callback: Callable[..., Any], *args: Any, context: Any = None
    ) -> Handle:
        process = self.process
        return process.at(process.now() + max(delay, 0.0) / process.rate, callback, *args)

    def call_at(
        self, when: float, callback: Callable[..., Any], *args: Any, context: Any = None
    ) -> Handle:
        process = self.process
        time = max(process.clock.world_time(when), process.now())
        return process.at(time, callback, *args)

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(
        self, coro: Coroutine[Any, Any, Any], *, name: str | None = None, context: Any = None
    ) -> asyncio.Task[Any]:
        task = asyncio.Task(coro, loop=self)
        tasks = self.process.tasks
        tasks[task] = None
        task.add_done_callback(lambda done: tasks.pop(done, None))
        return task

    def run_in_executor(
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        """Run a thread's job atomically after a short delay, in order for each executor."""
        process = self.process
        future = self.create_future()
        key = 0 if executor is None else id(executor)
        delay = process.world.random.random() * 0.004
        time = max(process.pools.get(key, 0.0), process.now()) + delay
        process.pools[key] = time

        def job() -> None:
            try:
                result = func(*args)
            except PowerLoss:
                raise
            except Exception as error:
                if not future.done():
                    future.set_exception(error)
            else:
                if not future.done():
                    future.set_result(result)

        process.at(time, job)
        return future

    def add_reader(self, fd: int, callback: Callable[..., Any], *args: Any) -> None:
        self.readers[fd] = partial(callback, *args)

    def remove_reader(self, fd: int) -> bool:
        return self.readers.pop(fd, None) is not None

    def add_writer(self, fd: int, callback: Callable[..., Any], *args: Any) -> None:
        raise AssertionError("virtual pipes take everything")

    def remove_writer(self, fd: int) -> bool:
        return False

    async def getaddrinfo(self, host: Any, port: Any, **_: Any) -> list[Any]:
        return [(0, 0, 0, "", (host, port))]

    async def create_server(self, factory: Any, *, sock: Any, **_: Any) -> Any:
        return self.network.listen(self.process, factory, sock)

    async def create_connection(
        self, factory: Any, host: Any = None, port: Any = None, *, sock: Any = None
    ) -> Any:
        if sock is not None:
            return sock.connect(factory)
        return await self.network.dial(self.process, factory, host, port)

    def set_exception_handler(self, handler: Any) -> None:
        self.handler = handler

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.process.is_dead:
            return
        if self.handler is not None:
            self.handler(self, context)
            return
        error = context.get("exception")
        self.process.world.broken(error or RuntimeError(str(context.get("message"))))

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        """Log nothing."""

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False


class HandLoop(ProcessLoop):
    """The loop of a process that is alone in its world. It runs only when the test says so.

    Its descriptors are real, and an exception in a callback reaches the test.
    """

    def __init__(self) -> None:
        self._world = World(0)
        self._world.now = START_SECONDS
        super().__init__(self._world.harness)
        self.ready = self._world.ready
        self.writers: dict[int, Callable[[], None]] = {}
        self._transports: dict[int, Any] = {}

    @property
    def now(self) -> float:
        """The clock. Setting it runs nothing."""
        return self._world.now

    @now.setter
    def now(self, seconds: float) -> None:
        self._world.now = seconds

    def time(self) -> float:
        return self._world.now

    def call_at(
        self, when: float, callback: Callable[..., Any], *args: Any, context: Any = None
    ) -> Handle:
        return self.process.at(when, callback, *args)

    def create_task(self, coro: Any, **_: Any) -> Any:
        """Run a coroutine that never suspends."""
        with contextlib.suppress(StopIteration):
            coro.send(None)

    def run_in_executor(
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        future = self.create_future()
        self.call_later(JOB_SECONDS, lambda: future.set_result(func(*args)))
        return future

    def add_writer(self, fd: int, callback: Callable[..., Any], *args: Any) -> None:
        self.writers[fd] = partial(callback, *args)

    def remove_writer(self, fd: int) -> bool:
        return self.writers.pop(fd, None) is not None

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        raise context.get("exception") or AssertionError(context["message"])

    # Connections get asyncio's own transport, which calls these private names.

    def _add_reader(self, fd: int, callback: Callable[..., Any], context: Any = None) -> None:
        self.add_reader(fd, callback)

    def _add_writer(self, fd: int, callback: Callable[..., Any], context: Any = None) -> None:
        self.add_writer(fd, callback)

    _remove_reader, _remove_writer = ProcessLoop.remove_reader, remove_writer

    async def connect_accepted_socket(self, factory: Any, sock: Any, **_: Any) -> Any:
        sock.setblocking(False)
        protocol = factory()
        return _SelectorSocketTransport(self, sock, protocol), protocol

    # Running as asyncio does

    def timers(self) -> list[Handle]:
        """The timers that are still to fire, the earliest first."""
        return [handle for _, _, handle in sorted(self._world.heap) if not handle.cancelled()]

    def turn(self) -> bool:
        """Run I/O callbacks, then the callbacks and timers due by then. False if there are none."""
        found = False
        for callbacks in (self.readers, self.writers):
            for fd in self._ready_fds(callbacks):
                found = True
                if fd in callbacks:
                    callbacks[fd]()
        heap = self._world.heap
        while heap and heap[0][0] <= self.now:
            self.ready.append(heapq.heappop(heap)[2])
        count = len(self.ready)
        for _ in range(count):
            self.step()
        return found or count > 0

    def pass_time(self, seconds: float) -> None:
        """Advance the clock, with a turn for each due timer and at least every TURN_SECONDS."""
        until, heap = self.now + seconds, self._world.heap
        while self.now < until:
            due = heap[0][0] if heap else until
            self.now = max(self.now, min(due, until, self.now + TURN_SECONDS))
            self.turn()

    # Running one callback, in an order that the test chooses. Each returns False if there is none.

    def step(self) -> bool:
        """Run the oldest callback that is ready."""
        if not self.ready:
            return False
        handle = self.ready.popleft()
        if handle.function is not None:
            handle.function(*handle.arguments)
        return True

    def fire(self, rng: Random) -> bool:
        """Run any timer, whenever it is due. The clock stands still."""
        timers = self.timers()
        if not timers:
            return False
        handle = rng.choice(timers)
        function, arguments = handle.function, handle.arguments
        handle.cancel()
        self._world.heap = sorted(item for item in self._world.heap if not item[2].cancelled())
        function(*arguments)
        return True

    def poll(self, rng: Random) -> bool:
        """Serve any descriptor that is ready."""
        tables = (self.readers, self.writers)
        calls = [callbacks[fd] for callbacks in tables for fd in self._ready_fds(callbacks)]
        if calls:
            rng.choice(calls)()
        return bool(calls)

    def _ready_fds(self, callbacks: dict[int, Any]) -> list[int]:
        poll = select.poll()
        for fd in callbacks:
            poll.register(fd, select.POLLIN if callbacks is self.readers else select.POLLOUT)
        events = poll.poll(0)
        assert not any(event & select.POLLNVAL for _, event in events), "a closed fd is watched"
        return [fd for fd, _ in events]
