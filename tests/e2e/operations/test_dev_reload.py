"""Editing and debugging a program under `pyraft-fast dev`."""

import contextlib
import os
import re
import shutil
import signal
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyraft_fast.client import Client
from pyraft_fast.errors import CommandError
from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, eventually, free_port
from tests.e2e.command_line import Dev, command

PROGRAM = """
import time
from pyraft_fast import Machine, raft, read, write

class Orders(Machine):
    orders: dict[int, str]

    @write
    def add(self, item: str) -> None:
        if item == "debug":
            breakpoint()
        self.orders[len(self.orders)] = item

    @read
    def all(self) -> str:
        return " ".join(self.orders.values())

@raft.write_handler
def visit(node, page: str) -> int:
    if page == "debug":
        breakpoint()
    if page == "hang":
        print("hanging")
        time.sleep(1000)
    return node.call("incrby", page, 1)

raise SystemExit(raft.make_default_node(machines=[Orders], handlers=[visit]).run())
"""
NO_EARLY_SNAPSHOTS = """
from pyraft_fast._server.snapshots import scheduler
scheduler.CHEAP_SHARE = -1
"""
SECOND_VERSION = """
from pyraft_fast import converts
First = Orders

class Orders(First, version=2, since=1, earlier=[First]):
    @converts("orders")
    @staticmethod
    def convert(old: str) -> str:
        breakpoint()
        return "lost"

@raft.write_handler"""
ACCEPT = "type a and Enter"
READY = "The cluster is ready."
WAITING = "Waiting for the next save."
BY_ONE = "page, 1)"
BY_THOUSAND = "page, 1000)"


class Session(Dev):
    """`dev` with the program above, an editor and a client."""

    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder, *words.split(), program=PROGRAM)
        self.program = folder / "orders.py"
        self._seen = 0

    def expect(self, text: str) -> None:
        """Wait for output behind that of the previous call."""
        eventually(lambda: text in self.text()[self._seen :], what=self.text)
        self._seen = self.text().index(text, self._seen) + len(text)

    def edit(self, old: str, new: str) -> None:
        """Save as vim does, which renames the old file first."""
        text = self.program.read_text()
        assert old in text
        self.program.rename(self.program.with_suffix(".py~"))
        self.program.write_text(text.replace(old, new))

    def call(self, *words: Any, node: int = 1, timeout: float = WAIT_SECONDS) -> Any:
        with redis.Redis(
            port=self.ports[node - 1],
            host=LOOPBACK,
            decode_responses=True,
            socket_timeout=timeout,
            retry=Retry(NoBackoff(), 0),
        ) as client:
            return client.execute_command(*words)


@pytest.mark.parametrize("nodes", [pytest.param(1, marks=pytest.mark.smoke), 3])
def test_edits_keep_the_data_across_a_syntax_error(tmp_path: Path, nodes: int) -> None:
    with Session(tmp_path, f"--nodes {nodes} orders.py") as dev:
        dev.expect(READY)
        dev.call("orders.add", "pen")
        assert dev.call("visit", "home") == 1
        dev.edit(BY_ONE, "page, 1000")
        dev.expect(WAITING)
        assert dev.text().count("SyntaxError") == 1
        dev.edit("page, 1000", BY_THOUSAND)
        dev.edit("= item", "= item.upper()")
        dev.expect(READY)
        assert dev.call("visit", "home", node=nodes) == 1001
        dev.call("orders.add", "ink")
        assert dev.call("orders.all") == "pen INK"
        assert not re.search("ACCEPT|new version", dev.text())


@pytest.mark.parametrize("change", ["orders: dict[int, int]", "renamed: dict[int, str]"])
def test_a_refused_change_waits_for_the_next_save(tmp_path: Path, change: str) -> None:
    with Session(tmp_path, "orders.py") as dev:
        dev.expect(READY)
        dev.call("orders.add", "pen")
        dev.edit("orders: dict[int, str]", change)
        dev.expect("does not fit the data: ")
        dev.expect(WAITING)
        assert dev.text().count(READY) == 1
        dev.edit(change, "orders: dict[int, str]")
        dev.expect(READY)
        assert dev.call("orders.all") == "pen"


def test_a_program_without_machines_is_ready_when_its_handlers_are(tmp_path: Path) -> None:
    with Session(tmp_path, "orders.py") as dev:
        dev.expect(READY)
        dev.edit("machines=[Orders], ", "")
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect(READY)
        assert [dev.call("visit", "home", node=node) for node in (1, 2, 3)] == [1000, 2000, 3000]


def test_only_imported_modules_are_watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    module = tmp_path / "steps.py"

    def save(step: int) -> None:
        module.write_text(f"STEP = {step}")
        os.utime(module, (1e9, 1e9))  # as if all saves fell into one second

    with Session(tmp_path, "--nodes 1 orders.py") as dev:
        dev.expect(READY)
        dev.edit("import time", "import time, steps")
        dev.edit(BY_ONE, "page, steps.STEP)")
        dev.expect(WAITING)
        save(2)
        dev.expect(READY)
        assert dev.call("visit", "home") == 2
        (tmp_path / "client.py").write_text("")
        save(3)
        dev.expect("steps.py changed")
        dev.expect(READY)
        assert dev.call("visit", "home") == 5
        assert "client.py" not in dev.text()


def test_reloads_under_load_keep_every_answer(tmp_path: Path) -> None:
    answers: dict[str, int] = {}
    done = threading.Event()

    def visit(node: int) -> None:
        while not done.wait(0.002):
            page = uuid.uuid4().hex
            with contextlib.suppress(redis.RedisError):
                answers[page] = dev.call("visit", page, node=node)

    with Session(tmp_path, "orders.py") as dev, ThreadPoolExecutor() as pool:
        dev.expect(READY)
        pool.map(visit, (1, 2, 3))
        try:
            for step in (1, 2, 3):
                if step == 2:  # it misses commands whose code is gone when it returns
                    dev.type("k")
                    dev.expect("Killed")
                wanted = len(answers) + 30
                eventually(lambda wanted=wanted: len(answers) > wanted, what=dev.text)
                dev.edit(f"page, {step})", f"page, {step + 1})")
                dev.expect(READY)
        finally:
            done.set()
        pool.shutdown()
        assert {1, 2, 3} <= {*answers.values()}
        for node in (1, 2, 3):
            assert dev.call("mget", *answers, node=node) == [*map(str, answers.values())]


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_call_that_hung_runs_with_the_mended_handler(tmp_path: Path, nodes: int) -> None:
    with Session(tmp_path, f"--nodes {nodes} --dir data orders.py") as dev:
        dev.expect(READY)
        dev.call("visit", "home")
        eventually(lambda: len([*tmp_path.glob("data/*/*.dat")]) >= nodes)
        with pytest.raises(redis.TimeoutError):
            dev.call("visit", "hang", timeout=0.1)
        dev.expect("hanging")
        dev.edit("time.sleep(1000)", "pass")
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect("Reloading")
        dev.expect("hanging")
        dev.expect(READY)
        assert dev.call("mget", "home", "hang") == ["1", "1000"]


@pytest.mark.parametrize("nodes", [1, 3])
def test_an_answered_call_keeps_its_result_under_edited_code(tmp_path: Path, nodes: int) -> None:
    with Session(tmp_path, f"--nodes {nodes} orders.py") as dev:
        dev.expect(READY)
        dev.edit("import time", f"import time\n{NO_EARLY_SNAPSHOTS}")
        dev.expect(READY)
        if nodes == 3:  # this one has never run the call, and must not decide alone
            dev.type("3")
            dev.expect("Killed")
        eventually(lambda: dev.call("set", "leader", "elected"))
        dev.call("visit", "home")
        dev.type("2 1" if nodes == 3 else "1")
        dev.expect("Killed node 1")
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect(ACCEPT)
        dev.edit(BY_THOUSAND, BY_ONE)
        dev.expect(READY)
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect(READY)
        assert dev.call("visit", "home", node=nodes) == 1001


def hang_after_answered_calls(dev: Session) -> None:
    """Leave two answered calls and a hanging one in the log, behind the newest snapshot."""
    dev.expect(READY)
    dev.call("visit", "saved")
    dev.edit("import time", f"import time\n{NO_EARLY_SNAPSHOTS}")
    dev.expect(READY)
    assert [dev.call("visit", "home") for _ in range(2)] == [1, 2]
    with pytest.raises(redis.TimeoutError):
        dev.call("visit", "hang", timeout=0.1)
    dev.expect("hanging")


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_fix_that_changes_no_answered_call_needs_no_consent(tmp_path: Path, nodes: int) -> None:
    with Session(tmp_path, f"--nodes {nodes} orders.py") as dev:
        hang_after_answered_calls(dev)
        dev.edit("time.sleep(1000)", "pass")
        dev.expect(READY)
        for node in range(1, nodes + 1):
            assert dev.call("mget", "home", "hang", node=node) == ["2", "1"]
        assert ACCEPT not in dev.text()


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_key_accepts_a_fix_that_changes_answered_calls(tmp_path: Path, nodes: int) -> None:
    with Session(tmp_path, f"--nodes {nodes} orders.py") as dev:
        hang_after_answered_calls(dev)
        dev.edit("time.sleep(1000)", "pass")
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect(ACCEPT)
        dev.type("a")
        dev.expect(READY)
        for node in range(1, nodes + 1):
            assert dev.call("mget", "saved", "home", "hang", node=node) == ["1", "2000", "1000"]


def test_an_edit_that_changes_a_large_list_needs_consent(tmp_path: Path) -> None:
    in_place = "node.data.setdefault(page, [0] * 1000)[501] += 1"
    with Session(tmp_path, "--nodes 1 orders.py") as dev:
        dev.expect(READY)
        dev.edit('return node.call("incrby", page, 1)', f"{in_place}; return node.data[page][501]")
        dev.expect(READY)
        dev.call("visit", "home")
        dev.edit("import time", f"import time\n{NO_EARLY_SNAPSHOTS}")
        dev.expect(READY)
        dev.call("visit", "home")
        dev.type("k")
        dev.expect("Killed")
        dev.edit("+= 1", "+= 10")
        dev.expect("has another outcome")
        dev.type("a")
        dev.expect(READY)
        assert dev.call("visit", "home") == 21


def test_a_handler_that_the_log_needs_is_put_back(tmp_path: Path) -> None:
    with Session(tmp_path, "--nodes 1 orders.py") as dev:
        hang_after_answered_calls(dev)
        dev.type("1")
        dev.expect("Killed")
        dev.edit("time.sleep(1000)", "pass")
        dev.edit("handlers=[visit]", "handlers=[]")
        dev.expect("Put it back and save")
        dev.edit("handlers=[]", "handlers=[visit]")
        dev.expect(READY)
        dev.edit("handlers=[visit]", "handlers=[]")
        dev.expect(READY)
        assert dev.call("get", "home") == "2"


@pytest.mark.parametrize("pause", ["rehearsal", "switch"])
def test_a_converter_that_was_saved_since_does_not_commit(tmp_path: Path, pause: str) -> None:
    with Session(tmp_path, "--nodes 1 orders.py") as dev:
        dev.expect(READY)
        dev.call("orders.add", "pen")
        dev.edit("@raft.write_handler", SECOND_VERSION)
        dev.expect("(Pdb) ")
        if pause == "switch":
            dev.type("c")
            dev.expect("(Pdb) ")
        dev.edit('breakpoint()\n        return "lost"', "return old.upper()")
        dev.type("c")
        dev.expect("Reloading")
        dev.expect(READY)
        assert dev.call("orders.all") == "PEN"
        assert "would never run" not in dev.text()
        dev.edit("old.upper()", "old.title()")
        dev.expect("the edit of its converter")


def test_an_edit_outside_a_handler_does_not_change_its_results(tmp_path: Path) -> None:
    with Session(tmp_path, "--nodes 1 orders.py") as dev:
        dev.expect(READY)
        step = tmp_path / "step"
        step.write_text("1")
        dev.edit("import time", f"import time\n{NO_EARLY_SNAPSHOTS}")
        dev.edit(BY_ONE, "page, open('step').read())")
        dev.expect(READY)
        dev.call("visit", "home")
        dev.type("k")
        dev.expect("Killed")
        step.write_text("5")
        dev.program.touch()
        dev.expect("another outcome")
        dev.expect(WAITING)
        step.write_text("1")
        dev.program.touch()
        dev.expect(READY)
        assert dev.call("get", "home") == "1"


def test_ctrl_c_during_a_reload_keeps_the_data(tmp_path: Path) -> None:
    with Session(tmp_path, "--dir data orders.py") as dev:
        dev.expect(READY)
        dev.call("visit", "home")
        dev.edit(BY_ONE, BY_THOUSAND)
        dev.expect("Reloading")
        dev.process.send_signal(signal.SIGINT)
        assert dev.process.wait(WAIT_SECONDS) == 0
    ports = dev.ports
    shutil.copy(dev.program, tmp_path / "edited.py")
    with Session(tmp_path, f"--dir data --port {ports[0]} edited.py") as dev:
        dev.ports = ports
        dev.expect(READY)
        assert dev.call("visit", "home") == 1001


def test_a_flag_turns_reloading_off(tmp_path: Path) -> None:
    with Session(tmp_path, "--nodes 1 --no-reload orders.py") as dev:
        dev.expect(READY)
        dev.edit(BY_ONE, BY_THOUSAND)
        for _ in range(5):  # each takes a turn of the supervisor
            dev.type("r")
            dev.expect("All nodes are running")
        assert dev.call("visit", "home") == 1
        assert "Reloading" not in dev.text()


def test_a_single_node_gives_its_debugger_the_terminal_and_time(tmp_path: Path) -> None:
    words = "--nodes 1 orders.py --write-timeout 1"
    with ThreadPoolExecutor() as pool, Session(tmp_path, words) as dev:
        dev.expect(READY)
        dev.call("orders.add", "pen")
        adding = pool.submit(dev.call, "orders.add", "debug")
        dev.expect("(Pdb) ")
        dev.type("p time.sleep(4), self.orders")  # longer than all time limits
        dev.expect("{0: 'pen'}")
        dev.type("r\nc")  # `r` is a key of `dev` too
        adding.result()
        assert dev.call("orders.all") == "pen debug"

        visiting = pool.submit(dev.call, "visit", "debug")
        dev.expect("visit()")
        dev.expect("(Pdb) ")
        dev.edit(BY_ONE, BY_THOUSAND)
        time.sleep(4)
        assert not re.search("WARNING|ERROR|stuck|Reloading|All nodes", dev.text())
        dev.type("c")
        assert visiting.result() == 1
        dev.expect(READY)

        visiting = pool.submit(dev.call, "visit", "debug")
        dev.expect("(Pdb) ")
        dev.process.send_signal(signal.SIGINT)
        assert visiting.result() == 1001


def test_the_advice_for_a_skipped_breakpoint_works_on_kept_data(tmp_path: Path) -> None:
    def kept_files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in tmp_path.glob("data/*/*")}

    alone = ("dev", "--nodes", 1, "--port", free_port(), "--dir", tmp_path / "data")
    with Session(tmp_path, "--dir data orders.py") as dev:
        dev.expect(READY)
        assert dev.call("visit", "debug") == 1
        dev.expect("to debug, start with `pyraft-fast dev --nodes 1`")
        assert "stop them first" in command(*alone)[1]
        dev.type("1")  # so that its files lack the next write
        dev.expect("Killed")
        with Client(f":{dev.ports[1]}") as client:
            assert client.command("visit", "debug") == 2
    before = kept_files()
    with ThreadPoolExecutor() as pool, Session(tmp_path, "--nodes 1 --dir data orders.py") as dev:
        dev.expect("are a copy of those in data")
        visiting = pool.submit(dev.call, "visit", "debug")
        dev.expect("(Pdb) ")
        dev.type("c")
        assert visiting.result() == 3
    assert kept_files() == before
    (tmp_path / "data/n1/group-1").mkdir()
    assert "start with --nodes 3" in command(*alone)[1]


def test_each_mistake_is_reported_once(tmp_path: Path) -> None:
    clock = "page, time.clock_gettime_ns(time.CLOCK_MONOTONIC))"
    with Session(tmp_path, "--dir data orders.py") as dev:
        dev.expect(READY)
        dev.edit('print("hanging")', "pirnt()")
        dev.edit("breakpoint()\n    if", "return object()\n    if")
        dev.edit(BY_ONE, clock)
        dev.expect(READY)
        with Client(f":{dev.ports[0]}") as client:
            with pytest.raises(NameError):
                client.command("visit", "hang")
            with pytest.raises(CommandError, match="handler 'visit' returned"):
                client.command("visit", "debug")
            client.command("visit", "home")
        dev.expect("'visit' had a different result")
        for node in (1, 2, 3):
            eventually(partial(dev.call, "get", "home", node=node))
        dev.edit(clock, BY_ONE)
        dev.expect(READY)
        # A reminder would come with the same periodic check as this snapshot.
        snapshots = {*tmp_path.glob("data/n1/*.dat")}
        assert dev.call("visit", "other") == 1
        eventually(lambda: {*tmp_path.glob("data/n1/*.dat")} - snapshots)
    text = dev.text()
    assert re.findall(r'File "(.*)"', text) == [str(dev.program)]
    assert text.count("data were repaired") == 1
    assert not re.search("snapshot|has differed|replaces this|has confirmed|raft.once", text)
