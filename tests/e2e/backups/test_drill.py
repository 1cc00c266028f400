"""With `--drill`, a program runs on production's data and does none of production's work."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import WAIT_SECONDS, Node, eventually, free_port
from tests.e2e.command_line import Dev, command

PROGRAM = """
from pyraft_fast import Machine, Timers, raft, read, write
from pyraft_fast.ready import Queue, Schedule

class Shop(Machine):
    invoice: int = 5000
    timers: Timers

    @write
    def plan(self, seconds: float) -> None:
        self.timers.after(seconds).bill()

    @write
    def bill(self) -> None:
        self.invoice += 1

    @write
    def skip_to(self, invoice: int) -> None:
        self.invoice = invoice

    @read
    def last(self) -> int:
        return self.invoice

def mail(node, token, ending):
    node.call("set", "mailed by", node.nid)

node = raft.make_default_node(machines=[Shop, Queue, Schedule], leader_tasks=[mail])
raise SystemExit(node.run())
"""


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A backup with a timer, a job and a run that are all due. The program is next to it."""
    folder = tmp_path_factory.mktemp("drill")
    (folder / "shop.py").write_text(PROGRAM)
    node = Node("old", folder / "old", program=[str(folder / "shop.py")]).start()
    try:
        eventually(lambda: node.client().get("mailed by"), what=node.text)
        with Client(node.addr) as client:
            client.command("queue.put", "parcel")
            client.command("schedule.at", "report", "2020-01-01T00:00:00Z")
            client.command("shop.plan", 1.5)
            due_at = time.monotonic() + 1.5
        assert command("backup", node.addr, folder / "backup")[0] == 0
    finally:
        node.cleanup()
    eventually(lambda: time.monotonic() > due_at)
    return folder / "backup"


def test_a_drill_does_no_work_until_it_restarts_as_a_real_node(
    nodes: Callable[..., Node], backup: Path
) -> None:
    program = [str(backup.with_name("shop.py"))]
    production, drill, other = nodes("1").start(), nodes("2", program=program), nodes("3")
    assert command("restore", backup, "-i", "2", "--dir", drill.folder)[0] == 0
    eventually(production.is_ready)
    drill.start("--drill", "-e", production.addr, "--groups", "2", "--observer")
    eventually(drill.is_ready, what=drill.text)

    with Client(drill.addr) as client:
        # These waits also give the timer and the task their chance.
        assert client.command("queue.take", 60, 0.3) is None
        assert client.command("schedule.claim", 60, 0.3) is None
        assert other.start("-e", drill.addr).process.wait(WAIT_SECONDS) == 1
        assert "because it has --drill" in other.text()
        assert (client.command("shop.last"), client.command("GET", "mailed by")) == (5000, "old")
        client.command("shop.skip_to", 10_000)
    assert production.info()["raft_voters"] == "1"
    assert "has --drill" in command("status", drill.addr)[1]

    drill.stop()
    other.program, drill.flags = program, []
    drill.start()
    eventually(other.start().is_ready, what=other.text)
    with Client(other.addr) as client:
        eventually(lambda: client.command("shop.last") == 10_001)
        eventually(lambda: client.command("GET", "mailed by") == "2")
        assert client.command("queue.take") and client.command("schedule.claim")


@pytest.mark.long
def test_a_drill_refuses_an_empty_folder_and_that_of_a_member(nodes: Callable[..., Node]) -> None:
    first, second, drill = nodes("1").start(), nodes("2"), nodes("2")
    assert drill.start("--drill").process.wait(WAIT_SECONDS) == 1
    assert "needs restored data" in drill.text()

    eventually(second.start("-e", first.addr).is_ready, what=second.text)
    second.client().set("order", "paid")
    second.stop()
    second.port = free_port()
    assert second.start("--drill").process.wait(WAIT_SECONDS) == 1
    assert "a drill must not contact" in second.text()

    assert command("restore", second.folder, "--dir", drill.folder)[0] == 0
    drill.start()
    eventually(lambda: drill.client().get("order") == "paid", what=drill.text)


@pytest.mark.parametrize("flag", [pytest.param("--backup", marks=pytest.mark.long), "--dir"])
def test_dev_runs_a_drill_on_a_copy(tmp_path: Path, backup: Path, flag: str) -> None:
    source = backup
    if flag == "--dir":
        source = tmp_path / "data"
        assert command("restore", backup, "-i", "any", "--dir", source)[0] == 0
    with Dev(tmp_path, flag, str(source), "orders.py", program=PROGRAM) as dev:
        assert len(dev.pages()) == 1
        with Client(f":{dev.ports[0]}") as client:
            assert client.command("queue.take") is None
            assert client.command("shop.last") == 5000
            client.command("shop.skip_to", 1)
        dev.type("e")
        eventually(lambda: "5000" in command("state", "shop", "-a", dev.ports[0])[1], what=dev.text)


@pytest.mark.long
def test_dev_runs_a_real_cluster_on_a_backup_as_it_advises(tmp_path: Path, backup: Path) -> None:
    status, text = command("dev", "--backup", backup, "--nodes", 2)
    assert status == 2 and "restore FILE -i 1 --dir NEW/n1" in text
    assert command("restore", backup, "-i", 1, "--dir", tmp_path / "NEW/n1")[0] == 0
    with Dev(tmp_path, "--nodes", "2", "--dir", "NEW", "orders.py", program=PROGRAM) as dev:
        assert len(dev.pages()) == 2
        with Client(f":{dev.ports[1]}") as client:
            eventually(lambda: client.command("shop.last") == 5001)
