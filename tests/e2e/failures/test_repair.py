"""Real nodes repair a difference, and the advice that they give works when it is followed."""

import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import PATIENT, Cluster, Node, end_of, eventually
from tests.e2e.commands import ask, refusal

PROGRAM = """
import os
from pyraft_fast import raft

class Settings:
    fee = 1

def pay(node, words):
    node.data[words[1]] = str(100 - Settings.fee)
    return True

def stamp(node, words):
    node.data[words[1]] = str(os.getpid())
    return True

Settings.fee = int(os.environ.get("FEE", 1))
node = raft.make_default_node()
node.worker.handler.update(pay=[pay, "we", 1, 1], stamp=[stamp, "we", 1, 1])
raise SystemExit(node.run())
"""

pytestmark = pytest.mark.timeout(120)
needs_cli = pytest.mark.skipif(not shutil.which("redis-cli"), reason="redis-cli is not installed")


@pytest.fixture
def made(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "bank.py").write_text(PROGRAM)
    cluster = Cluster(tmp_path, 3, [str(tmp_path / "bank.py")])
    try:
        yield cluster
    finally:
        cluster.cleanup()


def send_once(node: Node, *words: str) -> None:
    """Send a write whose connection may be closed."""
    eventually(lambda: node.is_ready() and ask(node, "PAY", "warm"))
    subprocess.run(["redis-cli", "-p", str(node.port), *words], capture_output=True, check=False)


def value_of(cluster: Cluster, key: str) -> str:
    """Wait until all running nodes serve one value."""

    def same() -> str | None:
        values = {ask(node, "GET", key) for node in cluster.running()}
        return values.pop() if len(values) == 1 else None

    return eventually(same, what=cluster.tails)


def follow_advice(cluster: Cluster) -> None:
    """Run the one command that every running node names last."""

    def advised() -> str | None:
        found = {(re.findall(r"`(.+)`", node.text()) or [""])[-1] for node in cluster.running()}
        return found.pop() if len(found) == 1 else None

    command = eventually(advised, what=cluster.tails)
    assert subprocess.check_output(shlex.split(command), text=True) == "OK\n"


def tool(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pyraft_fast", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@needs_cli
def test_a_cluster_whose_nodes_all_differ_goes_on_and_says_so(
    made: Cluster, tmp_path: Path
) -> None:
    leader = made.start(*PATIENT).leader()
    follower = made.follower()
    send_once(follower, "STAMP", "key")
    assert value_of(made, "key") == str(leader.pid)
    assert "'stamp' is suspended" in eventually(lambda: refusal(follower, "STAMP", "key"))
    status = tool("status", follower.addr)
    assert status.returncode == 3 and "'stamp' had a different result" in status.stdout
    assert all("data were repaired" in node.text() for node in made.nodes)
    kept = follower.folder / f"raft_{follower.nid}.discarded.dat"
    inspector = Node("9", tmp_path / "inspector").start("-l", str(kept))
    try:
        assert eventually(lambda: ask(inspector, "GET", "key")) == str(follower.pid)
    finally:
        inspector.cleanup()
    for node in made.nodes:
        node.kill()
    made.start(*PATIENT)
    assert value_of(made, "key") != str(made.leader().pid), "the command did not run again"
    assert ask(leader, "RAFT.REPAIR", "CLEAR") == ask(leader, "RAFT.REPAIR", "RESUME") == "OK"
    eventually(lambda: tool("status", follower.addr).returncode == 0)


@needs_cli
def test_a_node_with_another_setting_is_repaired_until_the_handler_is_suspended(
    made: Cluster,
) -> None:
    leader = made.start(*PATIENT).leader()
    odd = made.follower()
    send_once(odd, "PAY", "a")
    odd.kill()
    odd.env = {"FEE": "20"}
    odd.start()
    assert value_of(made, "a") == "99"
    assert "'pay' has another outcome than when it first ran" in odd.text()
    ask(leader, "PAY", "b")
    assert value_of(made, "b") == "99"
    assert leader.info()["raft_commands_suspended"] == ""
    ask(leader, "PAY", "c")
    eventually(lambda: leader.info()["raft_commands_suspended"] == "pay")
    assert f"on node {odd.nid}" in leader.info("details")["raft_last_repair"]
    odd.stop()
    odd.env = {}
    odd.start()
    assert ask(leader, "RAFT.REPAIR", "RESUME") == "OK" and ask(leader, "PAY", "d")
    assert value_of(made, "c") == "99" and len(made.running()) == 3


@needs_cli
def test_the_advice_of_nodes_that_all_stop_keeps_the_data(made: Cluster) -> None:
    leader = made.start(*PATIENT, "--on-divergence", "stop").leader()
    send_once(leader, "STAMP", "key")
    for node in made.nodes:
        Path(re.findall(r"remove only (\S+)", end_of(node))[0]).unlink()
    for node in made.nodes:
        node.start(*node.flags[:-2])
    follow_advice(made)
    assert value_of(made, "key") and value_of(made, "warm") == "99"


def change_and_restart(cluster: Cluster, change: str, folder: Path) -> None:
    send_once(cluster.start(*PATIENT).leader(), "PAY", "a")
    assert value_of(cluster, "a") == "99"
    for node in cluster.nodes:
        node.kill()
        node.env = {"FEE": "20"} if change == "setting" else {}
    if change == "code":
        (folder / "bank.py").write_text(PROGRAM.replace("100 -", "81 -"))
    for node in cluster.nodes:
        node.start()


@needs_cli
@pytest.mark.parametrize("change", ["setting", "code"])
def test_one_command_accepts_a_replay_that_differs_everywhere(
    made: Cluster, change: str, tmp_path: Path
) -> None:
    change_and_restart(made, change, tmp_path)
    follow_advice(made)
    assert value_of(made, "a") == "80"
    for node in made.nodes:
        assert eventually(lambda node=node: ask(node, "PAY", "b"), what=made.tails)
    assert value_of(made, "b") == "80"

    for node in made.nodes:
        node.kill()
    for node in made.nodes:
        node.start()
    assert value_of(made, "a") == "80"


@needs_cli
@pytest.mark.parametrize("way", ["undo", "flag", "recover"])
def test_the_other_ways_out_of_such_a_replay_work(made: Cluster, way: str, tmp_path: Path) -> None:
    change_and_restart(made, "setting", tmp_path)
    first = made.nodes[0]
    eventually(lambda: "Undo that change" in first.text(), what=made.tails)
    first.kill()
    if way == "undo":
        first.env = {}
        first.start()
    elif way == "flag":
        first.start(*first.flags, "--accept-changes")
    else:
        for node in made.nodes[1:]:
            node.kill()
        assert tool("recover", "--dir", str(first.folder), "--yes").returncode == 0
        first.start("--accept-changes")
    assert value_of(made, "a") == ("99" if way == "undo" else "80")


@needs_cli
def test_only_an_administrator_can_accept_new_results(made: Cluster) -> None:
    def cli(*words: str) -> str:
        return subprocess.check_output(["redis-cli", "-p", str(node.port), *words], text=True)

    node = made.start(*PATIENT).leader()
    send_once(node, "PAY", "a")
    ask(node, "ACL", "SETUSER", "admin", "on", ">secret", "+@all", "~*")
    ask(node, "ACL", "SETUSER", "default", "-@admin")
    users = node.folder / f"raft_{node.nid}.users"
    eventually(lambda: b"-@admin" in users.read_bytes())
    for one in made.nodes:
        one.kill()
    for one in made.nodes:
        one.start(env={"FEE": "20"})
    eventually(lambda: "RAFT.ACCEPT" in node.text(), what=made.tails)
    assert cli("RAFT.ACCEPT").startswith("NOPERM")
    assert cli("--user", "admin", "--pass", "secret", "--no-auth-warning", "RAFT.ACCEPT") == "OK\n"
    assert value_of(made, "a") == "80"
