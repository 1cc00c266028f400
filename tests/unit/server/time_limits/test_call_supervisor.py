"""Bad writes with real threads, children and files. The scenarios cover whole clusters."""

import contextlib
import ctypes
import faulthandler
import linecache
import os
import random
import re
import resource
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyraft_fast import Machine, Table, read, write
from pyraft_fast._ipc.call_mark import RunningCall, map_mark, read_mark
from pyraft_fast._native._system import CallMark
from pyraft_fast._server.time_limits import suspects, trials, watchdog, watches
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast.machines._machines import Machines
from tests.unit.server.fake import FakeNode, eventually, service

ANSWER = threading.Event()
DICE = random.Random()
ENGINES = []
POOL = ThreadPoolExecutor(1)


class Photos(Machine):
    sizes: Table[str, list[int]]

    @write
    def add(self, name: str, how: str = "") -> int:
        self.sizes.setdefault(name, []).append(1)
        if how == "loop":
            while True:
                with contextlib.suppress(Exception):
                    self.sizes.get(name)
        elif how == "swallow":
            with contextlib.suppress(BaseException):
                while True:
                    self.sizes.get(name)
        elif how == "block":
            ANSWER.wait()
        elif how == "regex":
            re.match(r"(a+)+$", "a" * 60 + "b")
        elif how == "crash":
            faulthandler.disable()
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            ctypes.string_at(0)
        elif how == "gated":
            eventually(lambda: os.path.exists(name))
        elif how == "shutdown":
            ENGINES[-1].shutdown_asked()
        elif how == "pool":
            POOL.submit(int).result()
        elif how == "draw":
            return DICE.getrandbits(60)
        elif how == "raise":
            raise KeyError(name)
        elif how == "expire":
            self.sizes.expire(name, 100)
        return os.getpid()

    @write
    def delete(self, name: str) -> None:
        del self.sizes[name]

    @read
    def show(self) -> list[tuple[str, int, bool]]:
        left = self.sizes.seconds_left
        return [(name, len(one), left(name) is not None) for name, one in self.sizes.items()]


def limit_time() -> None:
    signal.alarm(1000)


class Valves(Machine):
    opened: dict[str, int]

    @write
    def open(self, name: str) -> None:
        limit_time()

    @write
    def close(self, name: str) -> None:
        limit_time()
        del self.opened[name]

    @write
    def close_later(self, name: str) -> None:
        ENGINES[0].thread._bare_loop.call_soon(self.opened.pop, name, None)

    @write(waits=True)
    def take(self, name: str) -> int | None:
        limit_time()
        self.wait(0)


@pytest.fixture
def node(tmp_path, monkeypatch, request):
    monkeypatch.setattr(watches, "BUSY_SECONDS", 0.02)
    monkeypatch.setattr(watchdog, "TICK_SECONDS", 0.02)
    monkeypatch.setattr(watchdog, "SLOW_SECONDS", 0.1)
    monkeypatch.setattr(watchdog, "GRACE_SECONDS", 0.1)
    monkeypatch.setattr(suspects, "QUICK_LIMIT_SECONDS", 0.2)
    monkeypatch.setattr(trials, "HOLD_SECONDS", 30)  # a fork can be slow on a busy host
    made = FakeNode(tmp_path, write_seconds_max=1)
    made.machines = Machines(made)
    made.machines.add(getattr(request, "param", Photos))
    made.engine.start()
    ENGINES[:] = [made.engine]
    eventually(lambda: made.store.level >= LEVEL_MIN)
    yield made
    ANSWER.set()
    made.engine.stop()
    ANSWER.clear()


def suspect(node, ran_ms=0):
    call = RunningCall("photos.add", 0, ran_ms, 1000, has_crashed=True)
    node.in_loop(lambda: node.consensus().events.note("2", call.encode()))


def test_python_code_is_interrupted_at_the_limit_and_undone(node):
    with node.client() as client:
        first, error, last = client.ask("photos.add a", "photos.add b loop", "photos.add c")
        named = re.match(rf"-ERR photos.add was interrupted after 1 s, at {__file__}:(\d+)", error)
        assert re.search(r"while|suppress|sizes\.get", linecache.getline(__file__, int(named[1])))
        assert first == last == os.getpid()
        assert client.ask("photos.show") == [["a", 1, 0], ["c", 1, 0]]
    assert any(re.match(rf"photos.add has run for 0 s, at {__file__}", one) for one in node.lines)


def test_a_write_that_swallows_its_interruption_is_undone_too(node):
    with node.client() as client:
        _, error, _ = client.ask("photos.add a", "photos.add a swallow", "photos.add a")
        assert "was interrupted after 1 s" in error
        assert client.ask("photos.show") == [["a", 2, 0]]


@pytest.fixture
def alarm():
    before = signal.setitimer(signal.ITIMER_REAL, 1000)
    yield lambda: signal.getitimer(signal.ITIMER_REAL)[0]
    signal.setitimer(signal.ITIMER_REAL, *before)


@pytest.mark.parametrize("node", [Valves], indirect=True)
def test_a_write_leaves_no_fatal_alarm_behind(node, alarm, monkeypatch):
    monkeypatch.setattr(signal, "getsignal", lambda number: signal.SIG_DFL)
    with node.client() as client:
        for command in ("open", "close", "take"):
            client.ask(f"valves.{command} a")
            assert not node.in_loop(alarm), command


@pytest.mark.parametrize("node", [Valves], indirect=True)
def test_a_method_of_ours_that_a_write_has_scheduled_does_not_stop_the_node(node, caplog):
    with node.client() as client:
        client.ask("valves.close_later a")
        eventually(lambda: "can be used by the commands of its machine alone" in caplog.text)
        assert "'a'" in client.ask("valves.close a")


@pytest.mark.parametrize("node", [Valves], indirect=True)
def test_an_alarm_with_a_handler_is_left_to_the_program(node, alarm, monkeypatch):
    monkeypatch.setattr(signal, "getsignal", lambda number: print)
    with node.client() as client:
        client.ask("valves.close a")
        assert node.in_loop(alarm)


def test_writes_that_set_no_alarm_leave_that_of_the_program_alone(node, alarm):
    with node.client() as client:
        client.ask("photos.add a", "photos.delete missing")
        assert node.in_loop(alarm)


def test_a_node_that_cannot_interrupt_a_write_says_that_it_hangs(node):
    with node.client() as client:
        client.send("photos.add a block")
        eventually(lambda: node.engine.status.hung)
        assert re.match(
            rf"photos.add .* interrupted, at {__file__}:\d+; restart", node.engine.status.hung
        )
        assert read_mark(CallMark(map_mark(f"{node.settings.folder}/raft_1.call", False)))[
            1
        ].command
        ANSWER.set()
        assert "was interrupted" in client.reply() and not node.engine.status.hung
        assert client.ask("photos.show") == []


def test_calls_in_a_child_build_on_each_other_and_survive_one_that_crashes(node):
    node.settings.write_seconds_max = 30  # this is not about limits, and a fork can be slow
    suspect(node, ran_ms=900)  # a quick suspect may be let back into this process
    with node.client() as client:
        words = "a", "a expire", "b raise", "c crash", "a"
        one, two, raised, crashed, last = client.ask(*(f"photos.add {one}" for one in words))
        assert one == two == last == os.getpid()
        assert "KeyError: 'b'" in raised
        assert crashed == "-ERR photos.add crashed its process (signal SIGSEGV); nothing changed"
        assert client.ask("photos.show") == [["a", 3, 1]]


def test_a_suspect_command_draws_a_new_id_for_each_call(node):
    node.settings.write_seconds_max = 30
    suspect(node, ran_ms=900)
    with node.client() as client:
        assert len({client.ask("photos.add a draw") for _ in range(3)}) == 3


def test_a_slow_suspect_makes_way_and_its_next_attempt_runs_once(node, tmp_path, monkeypatch):
    monkeypatch.setattr(trials, "HOLD_SECONDS", 0.1)
    node.settings.write_seconds_max = 30
    gate, tests = tmp_path / "gate", service(node).replica.machines.supervisor.trials
    with node.client() as caller, node.client() as other:
        other.ask("photos.add a")
        suspect(node, ran_ms=900)
        caller.send(f"photos.add {gate} gated")
        eventually(lambda: tests.pending)
        assert other.ask("photos.show") == [["a", 1, 0]]
        assert other.ask("photos.delete a") is None
        assert caller.reply().startswith("-TRYAGAIN photos.add was not executed")
        gate.touch()
        assert caller.ask(f"photos.add {gate} gated") == os.getpid()
        assert other.ask("photos.show") == [[str(gate), 1, 0]]
        assert not tests.pending


def test_a_child_that_would_stop_its_node_ends_instead(node):
    suspect(node, ran_ms=900)
    with node.client() as client:
        assert "crashed its process" in client.ask("photos.add a shutdown")
        assert client.ask("photos.show") == []


def test_a_child_that_keeps_the_gil_is_ended_at_the_limit(node):
    suspect(node, ran_ms=900)
    with node.client() as client:
        assert "did not finish within 1 s" in client.ask("photos.add a regex")
        assert client.ask("photos.show") == []


def test_a_quick_suspect_that_needs_its_threads_runs_in_the_node_after_all(node):
    with node.client() as client:
        assert client.ask("photos.add a pool") == os.getpid()
        suspect(node)
        assert client.ask("photos.add a pool") == os.getpid()
        assert client.ask("photos.show") == [["a", 2, 0]]


def test_a_fatal_signal_is_marked_before_it_ends_the_process(tmp_path):
    program = """if True:
        import ctypes, resource, sys
        from pyraft_fast._ipc.call_mark import map_mark
        from pyraft_fast._native._system import report_crashes
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        report_crashes(mark := map_mark(sys.argv[1], True))
        ctypes.string_at(0)
    """
    done = subprocess.run([sys.executable, "-c", program, tmp_path / "mark"], check=False)
    assert done.returncode == -signal.SIGSEGV
    assert read_mark(CallMark(map_mark(str(tmp_path / "mark"), False)))[1].has_crashed
