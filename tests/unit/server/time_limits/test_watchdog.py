"""The watchdog's thread, and slow reads. Slow writes are in `test_call_supervisor`."""

import contextlib
import re
import subprocess
import sys
import threading

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._server.time_limits import watchdog
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast.machines._machines import Machines
from tests.unit.server.fake import FakeNode, eventually

ENOUGH = threading.Event()


class Photos(Machine):
    sizes: dict[str, list[int]]

    @write
    def add(self, name: str) -> None:
        self.sizes[name] = [1]

    @read
    def count(self) -> int:
        return len(self.sizes)

    @read
    def search(self) -> int:
        while not ENOUGH.is_set():
            self.sizes.get("a")
        return 7

    @read
    def search_quietly(self) -> int:
        with contextlib.suppress(BaseException):
            self.search()
        return 0


def search_everywhere(node, words):
    return node.worker.table.resolve("photos.search").function(node, ["photos.search"])


@pytest.fixture
def node(tmp_path, monkeypatch):
    for name in ("TICK_SECONDS", "SLOW_SECONDS", "WARN_SECONDS"):
        monkeypatch.setattr(watchdog, name, 0.02)
    made = FakeNode(tmp_path)
    made.worker.handler["search_everywhere"] = [search_everywhere, "we", 0, 0]
    made.machines = Machines(made)
    made.machines.add(Photos)
    made.engine.start()
    eventually(lambda: made.store.level >= LEVEL_MIN)
    yield made
    ENOUGH.set()
    made.engine.stop()
    ENOUGH.clear()


def is_logged(node, seconds):
    pattern = rf"photos.search has run for {seconds} s, at {__file__}:\d+; all clients"
    return any(re.match(pattern, line) for line in node.lines)


def test_a_slow_read_is_logged_with_its_line_and_has_no_limit_by_default(node):
    with node.client() as client:
        client.send("photos.search")
        eventually(lambda: is_logged(node, 1))
        ENOUGH.set()
        assert client.reply() == 7
    assert node.settings.read_seconds_max == 0


def test_a_read_is_interrupted_at_the_limit_and_the_node_goes_on(node):
    with node.client() as client:
        client.ask("config set raft-read-timeout 1")
        _, error, count = client.ask("photos.add a", "photos.search", "photos.count")
        assert re.match(rf"-ERR photos.search was interrupted after 1 s, at {__file__}:", error)
        assert count == 1
        assert client.ask("photos.add b", "photos.count")[1] == 2


def test_a_read_that_swallows_its_interruption_fails_too(node):
    node.settings.read_seconds_max = 1
    with node.client() as client:
        assert "was interrupted after 1 s" in client.ask("photos.search_quietly")


def test_a_read_that_every_node_runs_is_not_interrupted(node):
    node.settings.read_seconds_max = 1
    with node.client() as client:
        client.send("search_everywhere")
        eventually(lambda: is_logged(node, 2))
        ENOUGH.set()
        assert client.reply() == 7


def test_one_thread_watches_all_commands_and_ends_with_its_node(node):
    threads = set(threading.enumerate())
    ENOUGH.set()
    with node.client() as client:
        assert client.ask("photos.add a", "photos.count", "search_everywhere")[1:] == [1, 7]
    assert set(threading.enumerate()) <= threads
    node.engine.stop()
    ended = [thread.name for thread in threads if not thread.is_alive()]
    assert ended.count("pyraft-watchdog-1") == 1


def test_limits_still_hold_after_a_warning_has_failed(node, monkeypatch, caplog):
    def log_warn(line):
        raise OSError("the log is full")

    monkeypatch.setattr(watchdog, "WARN_SECONDS", 60)
    node.settings.read_seconds_max = 1
    with node.client() as client, monkeypatch.context() as patch:
        patch.setattr(node, "log_warn", log_warn)
        assert "was interrupted after 1 s" in client.ask("photos.search")
    assert "the log is full" in caplog.text


def test_a_late_interruption_hits_no_other_code_and_profilers_still_work():
    program = """if True:
        import operator, sys, unittest.mock
        from pyraft_fast._server.time_limits.watches import HandlerWatch
        watch = HandlerWatch(unittest.mock.Mock())
        watch.command = "photos.count"
        # No Python code runs between these two calls.
        _, was_sent = map(operator.methodcaller("__call__"), [watch.interrupt, watch.disarm])
        sys.setprofile(lambda *event: None)
        assert (lambda: was_sent)()
    """
    subprocess.run([sys.executable, "-c", program], check=True, timeout=30)
