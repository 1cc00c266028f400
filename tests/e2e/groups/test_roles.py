"""A node's role is that of the group whose log it holds, whatever its flags leave out."""

import socket
import sys

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import LOOPBACK, Node, eventually, free_port
from tests.e2e.groups.nodes import ask, groups, tool
from tests.e2e.released import released

pytestmark = [pytest.mark.process, pytest.mark.long]

# From its first moment, the program tries each way to use the machine, and prints what works.
PROGRAM = """
import threading, time
from pyraft_fast import Machine, raft, read, write
from pyraft_fast.errors import ConfigError, RaftException

class Tally(Machine):
    total: int = 0

    @write
    def add(self) -> int:
        self.total += 1
        return self.total

    @write(waits=True)
    def add_or_wait(self) -> int:
        return self.add()

    @read
    def get(self) -> int:
        return self.total

def bill(node, token, ending):
    print("the leader task runs")
    ending.wait()

def use(way):
    while True:
        try:
            return print(f"the machine answers {way()}")
        except ConfigError as error:
            return print("refused:", error)
        except RaftException:
            time.sleep(0.01)

node = raft.make_default_node(machines=[Tally], leader_tasks=[bill])
WAYS = [
    lambda: node.sync[Tally].add(),
    lambda: node.sync[Tally].add_or_wait(),
    lambda: node.retrying().sync[Tally].add(),
    lambda: node.sync[Tally].get(),
    lambda: node.until(Tally, lambda tally: True).get(),
    lambda: next(iter(node.changes(Tally))),
]
node.start()
for way in WAYS:
    threading.Thread(target=use, args=[way], daemon=True).start()
node.join()
"""
WAY_COUNT = 6


@pytest.fixture
def made(tmp_path):
    with groups(tmp_path, 0) as made:
        yield made


def found(made, env=None):
    """Start two groups of one node each, which have their flags."""
    (program := made.folder / "program.py").write_text(PROGRAM)
    for _ in range(2):
        made.add("--groups", "2", program=[str(program)], env=env)
    made.wait_for_map(2)


def replace(made, *flags, env=None):
    """Replace the node of group 1 with one that has only `-e` and these flags."""
    old = made[1]
    new = Node("new", old.folder.with_name("new"), program=old.program)
    made.groups[1].nodes.append(new.start("-e", old.addr, *flags, env=env))
    eventually(lambda: new.is_ready() and "new" in old.info()["raft_voters"], what=new.text)
    eventually(lambda: ask(old, "DEL_NODE", old.nid))
    eventually(lambda: new.role() == "leader")
    old.stop()
    return new


def test_a_member_without_its_flag_runs_no_machines_and_no_leader_tasks(made):
    found(made)
    new = replace(made, "--proto-max-bulk-len", "1mb")
    for starts in (1, 2):  # it learns its group from another node, and then from its own files
        eventually(lambda n=starts: new.text().count("refused:") == n * WAY_COUNT, what=new.text)
        eventually(new.is_ready)
        made.wait_for_map(2)
        with pytest.raises(redis.exceptions.AskError, match=made[0].addr):
            ask(new, "TALLY.ADD")
        assert ask(new, "CONFIG", "GET", "cluster-enabled") == {"cluster-enabled": "yes"}
        made.ask(made.owner("big"), "SET", "big", "x" * 2**21)
        made.move("big")
        eventually(lambda: tool("status", made[0].addr).stdout.startswith("healthy"))
        new.stop()
        new.start()
    assert "the leader task runs" in made[0].text()
    for unwanted in ("the leader task runs", "the machine answers", "leader tasks cannot"):
        assert unwanted not in new.text()


def test_a_member_of_group_1_closes_its_zookeeper_port_and_stays_up(made):
    for _ in range(2):
        made.add("--groups", "2")
    made.wait_for_map(2)
    port = free_port()
    new = replace(made, "--zookeeper-port", str(port))
    for starts in (1, 2):  # it learns its group from another node, and then from its own files
        eventually(lambda n=starts: new.text().count("port is closed") == n, what=new.text)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((LOOPBACK, port))
        assert eventually(lambda: ask(new, "SET", "a", "1")) == "OK"
        new.stop()
        new.start()


def test_status_names_a_group_that_has_not_joined(made):
    def said():
        return tool("status", made[0].addr).stdout

    made.add("--groups", "3")
    eventually(lambda: "group 1 is expected, but has not joined" in said(), what=said)
    assert said().startswith("healthy")  # or a rolling restart could not go on

    made.add("--groups", "3")
    made.wait_for_map(2)
    assert tool("rebalance", made[0].addr, "--remove", 1).returncode == 0
    made[1].stop()
    text = said()
    assert "group 1 is" not in text and "group 2 is expected" in text

    first = made[0]
    first.stop()
    first.start("--group", "0", "--groups", "2")  # the operator gives up on group 2
    eventually(lambda: said().startswith("healthy"), what=said)
    assert "expected" not in said()


def test_a_flag_that_contradicts_the_log_is_an_error(made):
    found(made)
    node = made[1]
    node.stop()
    node.start("--group", "0")
    eventually(lambda: "belongs to group 1; correct --group" in node.text(), what=node.text)
    assert "the machine answers" not in node.text()


def test_a_second_set_of_machines_keeps_its_data_and_is_reported(made):
    found(made, earlier := released(10, sys.executable).env)
    node = replace(made, env=earlier)
    eventually(lambda: ask(node, "TALLY.ADD"), ignoring=(redis.ResponseError,))
    eventually(lambda: node.text().count("the machine answers") == WAY_COUNT, what=node.text)
    total = ask(node, "TALLY.GET")
    node.kill()  # so that the new release has to replay those calls
    node.start()
    eventually(lambda: "own copy of these machines" in tool("status", made[0].addr).stdout)

    def is_redirected():
        """The command is unknown until the node has heard from group 0."""
        with pytest.raises(redis.ResponseError) as caught:
            ask(node, "TALLY.ADD")
        return isinstance(caught.value, redis.exceptions.AskError)

    eventually(is_redirected)
    assert f"total: int = {total}" in tool("state", "tally", "-a", node.addr).stdout


def test_a_client_that_has_met_only_group_1_goes_on_after_ungroup(tmp_path):
    with groups(tmp_path, 2) as made, Client(made[1].addr, timeout=20) as client:
        first = made[0]
        assert made.owner("a") == 1 and client.command("INCR", "a") == 1
        assert tool("rebalance", first.addr, "--remove", 1).returncode == 0
        made[1].stop()
        first.stop()
        first.start("--groups", "1")
        assert eventually(lambda: ask(first, "CLUSTER", "UNGROUP")) == "OK"
        assert client.command("INCR", "a") == 2
