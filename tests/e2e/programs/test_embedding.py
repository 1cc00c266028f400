"""A node inside a program: `with` and `async with` always start and stop it cleanly."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from functools import wraps
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Node
from pyraft_fast.errors import StartError
from pyraft_fast.node import RaftNode
from tests.e2e.cluster import ROOT, WAIT_SECONDS, eventually, free_port

PROGRAM = """
import asyncio, signal, sys, time
from pyraft_fast import Node

how, addr, folder = sys.argv[1:]
node = Node("1", addr, folder=folder)

def say(*words):
    print(*words, flush=True)

def plain():
    with node:
        say("ready")
        for _ in range(600):  # a signal that arrives just before a sleep does not end it
            time.sleep(0.1)

async def sleeping():
    async with node:
        say("ready")
        await asyncio.sleep(60)

async def serving():
    async with node:
        asyncio.get_running_loop().call_later(0.1, say, "ready")
        say("status", await node.wait_stopped())
    say("went on")

async def its_own():
    told, loop = asyncio.Event(), asyncio.get_running_loop()
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        loop.add_signal_handler(number, told.set)
    async with node:
        say("ready")
        await told.wait()
        assert await node.request_async("set", "key", "value")
    say("went on")

def in_uvloop():
    import uvloop
    uvloop.run(sleeping())

try:
    {"plain": plain, "uvloop": in_uvloop}.get(how, lambda: asyncio.run(globals()[how]()))()
finally:
    say("runs", node.engine.thread.running)
"""
ENDED = ["runs False"]
INTERRUPTED = -signal.SIGINT  # as for any Python program that Ctrl-C ends


@pytest.mark.parametrize(
    ("how", "number", "said", "status"),
    [
        ("plain", signal.SIGINT, ENDED, INTERRUPTED),
        ("plain", signal.SIGTERM, ENDED, 0),
        ("sleeping", signal.SIGINT, ENDED, INTERRUPTED),
        ("sleeping", signal.SIGTERM, ENDED, 0),
        ("sleeping", signal.SIGHUP, ENDED, 0),
        ("uvloop", signal.SIGINT, ENDED, INTERRUPTED),
        ("uvloop", signal.SIGTERM, ENDED, 0),
        ("serving", signal.SIGINT, ["status 0", "went on", *ENDED], 0),
        ("serving", signal.SIGTERM, ["status 0", "went on", *ENDED], 0),
        ("its_own", signal.SIGINT, ["went on", *ENDED], 0),
        ("its_own", signal.SIGTERM, ["went on", *ENDED], 0),
    ],
)
def test_a_signal_ends_the_node_before_the_program(
    tmp_path: Path, how: str, number: signal.Signals, said: list[str], status: int
) -> None:
    command = [sys.executable, "-c", PROGRAM, how, f"127.0.0.1:{free_port()}", str(tmp_path)]
    with subprocess.Popen(
        command,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # nohup ignores SIGHUP
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "ready\n"
            process.send_signal(number)
            out, err = process.communicate(timeout=30)
        finally:
            process.kill()
    assert out.splitlines() == said, err
    assert process.returncode == status, err
    assert ("Traceback" in err) == (status == INTERRUPTED), err


ENDS = """
import sys, threading
from pyraft_fast import raft

node = raft.make_default_node(variable="NODE")
node.start()

def work():
    threading.main_thread().join()
    print(node.request("incr", "n", strict=True), flush=True)

threading.Thread(target=work).start()
sys.exit(3)
"""


def test_a_node_ends_with_its_program(tmp_path: Path) -> None:
    """It stops cleanly, and only after the last thread that the program waits for."""
    flags = f"-i 1 -a 127.0.0.1:{free_port()} --dir '{tmp_path}/my data'"
    done = subprocess.run(
        [sys.executable, "-c", ENDS],
        env={**os.environ, "PYTHONPATH": str(ROOT), "NODE": flags},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (done.returncode, done.stdout) == (3, "1\n"), done.stderr
    assert done.stderr.endswith("] stopped\n")


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Callable[..., RaftNode]]:
    made: list[RaftNode] = []

    def new(**more: object) -> RaftNode:
        addr = f"127.0.0.1:{free_port()}"
        made.append(Node("1", addr, folder=str(tmp_path), **more))  # type: ignore[arg-type]
        return made[-1]

    yield new
    for node in made:
        assert not node.engine.thread.running
    eventually(lambda: not [t for t in threading.enumerate() if t.name.startswith("pyraft")])


class Broken(Exception):
    pass


def in_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run a coroutine test in its own event loop."""

    @wraps(test)
    def run(**given: Any) -> None:
        asyncio.run(test(**given))

    return run


@pytest.mark.smoke
def test_with_starts_a_node_that_answers_and_ends_it(make: Callable[..., RaftNode]) -> None:
    node = make()
    for _ in range(2):
        with node as same:
            assert same is node
            assert node.request("incr", "n", strict=True)
        assert not node.engine.thread.running
    with pytest.raises(Broken), node:
        assert node.request("get", "n") == "2"
        raise Broken
    with pytest.raises(StartError, match="127"), socket.socket() as other:
        other.bind(("127.0.0.1", node.port))
        with node:
            pytest.fail("the port is taken")


@in_loop
@pytest.mark.smoke
async def test_nothing_blocks_the_loop(
    make: Callable[..., RaftNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: list[str] = []
    loop = asyncio.get_running_loop()

    def needing_the_loop(step: Callable[[], object]) -> Callable[[], object]:
        def run() -> object:
            turned = threading.Event()
            loop.call_soon_threadsafe(turned.set)
            assert turned.wait(WAIT_SECONDS), f"the loop is blocked during {step.__name__}"
            steps.append(step.__name__)
            return step()

        return run

    node, slow_steps = make(), ["start", "wait_ready", "join"]
    for name in slow_steps:
        monkeypatch.setattr(node, name, needing_the_loop(getattr(node, name)))
    async with node:
        await node.request_async("set", "key", "value")
    assert steps == slow_steps  # the loop ran while the node started and stopped


@in_loop
@pytest.mark.smoke
async def test_a_lifespan_starts_and_stops_the_node(make: Callable[..., RaftNode]) -> None:
    node = make()
    with pytest.raises(Broken):
        async with node.lifespan(object()) as state:
            assert state is None  # a mapping would become the application's state
            assert await node.request_async("incr", "n") == 1
            raise Broken
    assert not node.engine.thread.running


@in_loop
@pytest.mark.smoke
async def test_the_end_comes_also_when_the_body_raises_or_is_cancelled(
    make: Callable[..., RaftNode],
) -> None:
    node = make()
    with pytest.raises(Broken):
        async with node:
            raise Broken
    assert not node.engine.thread.running

    entered = asyncio.Event()

    async def body() -> None:
        async with node:
            entered.set()
            await asyncio.Event().wait()

    running = asyncio.create_task(body())
    await entered.wait()
    running.cancel()
    await asyncio.sleep(0)
    running.cancel()  # an impatient caller cancels twice
    with pytest.raises(asyncio.CancelledError):
        await running
    assert not node.engine.thread.running


@pytest.mark.parametrize("turns", [0, 1, 3, 10, 100, 300])
@in_loop
@pytest.mark.smoke
async def test_a_start_may_be_cancelled(make: Callable[..., RaftNode], turns: int) -> None:
    node = make()

    async def body() -> None:
        async with node:
            pytest.fail("there is no second node")

    node.settings.ensemble = {"2": f"127.0.0.1:{free_port()}"}  # which never starts
    running = asyncio.create_task(body())
    for _ in range(turns):
        await asyncio.sleep(0.001)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


@in_loop
@pytest.mark.smoke
async def test_a_failed_start_raises_the_reason(make: Callable[..., RaftNode]) -> None:
    node = make()
    with socket.socket() as other:
        other.bind(("127.0.0.1", node.port))
        with pytest.raises(StartError, match=str(node.port)):
            async with node:
                pytest.fail("the port is taken")


@pytest.mark.smoke
def test_a_node_without_the_others_is_not_ready(make: Callable[..., RaftNode]) -> None:
    node = make(ensemble={"2": f"127.0.0.1:{free_port()}"})
    node.start()
    with pytest.raises(TimeoutError, match="not ready"):
        node.wait_ready(0.1)
    stopping = threading.Timer(0.2, node.shutdown)
    stopping.start()
    with pytest.raises(StartError, match="told to stop"):
        node.wait_ready()
    stopping.join()
    with contextlib.suppress(TimeoutError):
        assert node.join(30)


FIRST = """
import sys
from pyraft_fast import Machine, Node, write

class Counter(Machine):
    count: int = 0

    @write
    def add(self) -> int:
        self.count += 1
        return self.count

me, *addrs, folder = sys.argv[1:]
nodes = dict(zip("123", addrs))
with Node(me, nodes[me], nodes, folder=folder, machines=[Counter]) as node:
    print(node.sync[Counter].add(), flush=True)
    node.until(Counter, lambda counter: counter.count == 3).get()
    print("has all", flush=True)
    input()
"""


def test_a_node_that_is_ready_takes_commands_of_the_program(tmp_path: Path) -> None:
    """This holds right after a cluster's first start too, when its nodes come up one by one."""
    addrs = [f"127.0.0.1:{free_port()}" for _ in "123"]
    running = [
        subprocess.Popen(
            [sys.executable, "-c", FIRST, me, *addrs, str(tmp_path / me)],
            text=True,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        for me in "123"
    ]
    try:
        said = [process.stdout.readline() for process in running if process.stdout is not None]
        counts = ["1\n", "2\n", "3\n"]
        if sorted(said) == counts:  # no node may leave while another still needs a majority
            for process in running:
                assert process.stdout is not None and process.stdout.readline() == "has all\n"
        ends = [process.communicate("\n", timeout=60) for process in running]
        assert sorted(said) == counts, ends
        assert [process.returncode for process in running] == [0, 0, 0], ends
    finally:
        for process in running:
            process.kill()
