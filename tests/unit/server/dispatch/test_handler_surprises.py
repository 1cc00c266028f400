"""A handler that falls into a common trap is told so, and the advice that it gets works."""

import re
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import RaftException, RaftNode, raft
from pyraft_fast._server.time_limits import watchdog
from pyraft_fast._store.agreement import LEVEL
from tests import ROOT
from tests.support.manual import blocks
from tests.unit.ready.started import started
from tests.unit.server.fake import eventually


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    with started(tmp_path, rises=True) as node:
        eventually(lambda: node.store.level == LEVEL)
        yield node


def run(node: RaftNode, handler: Callable[[], Any], name: str = "try", flags: str = "we") -> Any:
    node.worker.handler[name] = [raft.version(1)(lambda node, words: handler()), flags, 0, 0]
    return node.request(name)


def warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if "handler" in record.getMessage()]


@pytest.mark.parametrize("value", [2, "zwölf", [1], {"a": 1}])
@pytest.mark.parametrize("keeps", [True, False])
def test_set_keeps_or_removes_the_deadline(node: Any, caplog: Any, value: Any, keeps: bool) -> None:
    node.request("set", "k", "1", "ex", 100)
    run(node, lambda: node.data.set("k", value, keep_expiry=keeps))
    assert (node.data["k"], "k" in node.ttl, warnings(caplog)) == (value, keeps, [])


def test_set_is_checked_like_an_assignment(node: RaftNode) -> None:
    node.request("set", "k", "1", "ex", 100)
    assert "cannot be stored" in str(run(node, lambda: node.data.set("k", {1}, keep_expiry=False)))
    refusal = run(node, lambda: node.data.set("k", 2, keep_expiry=True), "look", "r")
    assert "only a handler that writes" in str(refusal)
    assert node.data["k"] == "1" and "k" in node.ttl


def test_a_handler_that_settles_the_deadline_is_not_refused(node: RaftNode, caplog: Any) -> None:
    for settle in (node.clear_ttl, node.data.pop, lambda key: node.set_ttl(key, node.now() + 9)):
        node.request("set", "k", "1", "ex", 100)
        run(node, lambda settle=settle: node.data.update(k=2) or settle("k"))
    for line in ("set k 2", "set k 2 xx", "getset k 2", "mset k 2", "incr k", "setex k 5 2"):
        node.request("set", "k", "1", "ex", 100)
        words = line.split()
        assert run(node, partial(node.get_handler_func(words[0]), node, words))
    assert warnings(caplog) == []


def test_an_error_of_the_author_keeps_its_text(node: RaftNode, caplog: Any) -> None:
    def count_and_refuse() -> RaftException:
        node.data["failures"] = 1
        return RaftException("wrong password")

    def count_and_raise() -> None:
        raise count_and_refuse()

    assert run(node, count_and_raise).wire() == "ERR wrong password"
    assert "failures" not in node.data
    assert (run(node, count_and_refuse).wire(), warnings(caplog)) == ("ERR wrong password", [])
    assert "failures" in node.data


@pytest.mark.parametrize("flags", ["we", "r"])
def test_a_refused_inner_write_raises(node: RaftNode, flags: str) -> None:
    for send in (node.request, node.request_async):
        error = run(node, lambda send=send: bool(send("rpush", "jobs", "a")), "order", flags)
        assert isinstance(error, RaftException) and "node.call('rpush', ...)" in str(error)
    assert run(node, lambda: node.call("rpush", "jobs", "a")) == 1


@pytest.mark.parametrize("order", [iter, reversed])
@pytest.mark.parametrize("view", ["", "keys", "values", "items"])
def test_a_walk_in_another_thread_survives_writes(node: RaftNode, view: str, order: Any) -> None:
    node.request("mset", *"aabbcc")
    walk = order(getattr(node.data, view)() if view else node.data)
    first = next(walk)
    node.request("mset", *"ddee")
    node.request("del", "b")
    assert [item[0] for item in (first, *walk)] == list(order("ac"))


@pytest.mark.parametrize("flags", ["we", "r", "a"])
def test_a_hanging_handler_is_logged(tmp_path: Path, monkeypatch: Any, flags: str) -> None:
    monkeypatch.setattr(watchdog, "TICK_SECONDS", 0.01)
    monkeypatch.setattr(watchdog, "SLOW_SECONDS", 0.01)
    is_logged = threading.Event()

    def hang() -> bool:
        return is_logged.wait(5)

    def log_warn(line: str) -> None:
        if "handler 'try'" in line and f"{__file__}:{hang.__code__.co_firstlineno + 1}," in line:
            is_logged.set()

    with started(tmp_path) as node:
        node.log_warn = log_warn
        assert run(node, hang, flags=flags) is True


@pytest.mark.process
@pytest.mark.parametrize("ending", ["", "1 / 0", "node.start()"])
def test_a_program_that_forgets_to_start_its_node_is_reminded(tmp_path: Path, ending: str) -> None:
    program = (
        "from pyraft_fast import raft\nnode = raft.make_default_node()\n"
        f"node.engine.start = lambda: None\n{ending}"
    )
    command = [sys.executable, "-c", program, "-a", "127.0.0.1:5010", "--dir", tmp_path]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stderr
    assert ("raise SystemExit(node.run())" in output) == (not ending)


def test_the_handlers_of_the_manual_work_without_warnings(node: RaftNode, caplog: Any) -> None:
    page, program = (ROOT / "docs/handlers.md").read_text(), {"raft": raft}
    for block in re.findall(r"(?s)```python\n(@raft.*?)```", page):
        exec(block, program)
    for name in ("transfer", "attempt", "order"):
        node.worker.handler[name] = program[name]
    node.request("mset", "ann", "50", "bob", "0")
    assert [bool(node.request("transfer", "ann", to, "30")) for to in ("bbo", "bob")] == [0, 1]
    assert (node.data["ann"], node.data["bob"]) == (20, 30)
    caplog.clear()  # of the KeyError
    assert [node.request("attempt", "cem") for _ in range(2)] == [1, 2] and "cem" in node.ttl
    assert node.call("order", "cart", "pen", 3) == 1 and node.call("zscore", "cart", "pen") == 3
    assert warnings(caplog) == []


def test_the_waiting_handler_of_the_manual_answers_when_its_job_is_done(node: RaftNode) -> None:
    program: dict[str, Any] = {"raft": raft}
    (block,) = [block for block in blocks("handlers.md", "python") if "def wait_for" in block]
    exec(block, program)
    node.worker.handler["wait_for"] = program["wait_for"]
    waiting = node.request_async("wait_for", "7")
    node.call("sadd", "done", "7")
    assert waiting.get(10) == "done"


def test_a_handler_in_its_callers_database_sees_a_counter_as_text(
    node: RaftNode, caplog: Any
) -> None:
    @raft.callers_database
    @raft.write_handler
    def cas(node: RaftNode, key: raft.Key, expected: str, value: str) -> Any:
        if node.data.get(key) == expected:
            node.data.set(key, value, keep_expiry=True)
        return node.data.get(key)

    node.worker.handler["cas"] = cas
    assert [node.request("incr", "n") for _ in range(2)] == [1, 2]
    assert node.request("cas", "n", "2", "many") == "many"
    assert warnings(caplog) == []
