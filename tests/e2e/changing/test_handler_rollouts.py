"""`versions --program` foresees what a rollout does to a handler, and its advice works."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from tests.e2e.cluster import PATIENT, Cluster, Node, eventually
from tests.e2e.command_line import command
from tests.e2e.released import CURRENT, released

pytestmark = pytest.mark.long

PROGRAM = """
from pyraft_fast import raft

class Trial:
    def fee(self): return 0
class Standard:
    def fee(self): return 50
class Student:
    def fee(self): return 0x32

# decorators
@raft.write_handler
def deposit(node, account: raft.Key, plan: int):
    return node.call("incrby", account, 100 - [Trial, Standard, Student][plan]().fee())

raise SystemExit(raft.make_default_node(handlers=[deposit]).run())
"""
FREE = PROGRAM.replace("0x32", "0")
SECOND_VERSION = """
@raft.write_handler
def deposit_1(node, account: raft.Key, plan: int):
    return node.call("incrby", account, 50 if plan else 100)

@raft.version(2, earlier={1: deposit_1})"""


class Bank(Cluster):
    def __init__(self, folder: Path) -> None:
        self.script = folder / "bank.py"
        self.script.write_text(PROGRAM)
        super().__init__(folder, 3, [str(self.script)])

    def check(self, program: str) -> tuple[int, str]:
        self.script.write_text(program)
        return command("versions", self.nodes[0].addr, "--program", self.script)

    def deposit(self, node: Node) -> None:
        with node.client() as client:
            client.execute_command("deposit", "ann", 2)

    def roll(self, *nodes: Node) -> None:
        for node in nodes or self.nodes:
            node.kill()  # Its next start replays the handler.
            node.start()
            self.wait_ready()
            for caller in self.nodes:
                self.deposit(caller)
        assert self.nodes[0].info()["raft_repairs_uncleared"] == "0"


@pytest.fixture
def bank(tmp_path: Path) -> Iterator[Bank]:
    made = Bank(tmp_path)
    yield made
    made.cleanup()


def test_both_kinds_of_advice_keep_a_handler_available(bank: Bank) -> None:
    bank.start(*PATIENT)
    eventually(lambda: bank.deposit(bank.leader()) is None)
    harmless = PROGRAM.replace("class Trial:", "class Trial:\n    days = 30")
    status, said = bank.check(harmless)
    assert status == 1 and "it differs in Trial)" in said

    stated = harmless.replace("# decorators", "@raft.version(1)")
    for program in (stated, FREE.replace("# decorators", SECOND_VERSION), PROGRAM):
        assert bank.check(program)[0] == 0
        bank.roll()


def test_an_unchanged_handler_runs_throughout_an_upgrade_from_the_last_release(bank: Bank) -> None:
    for node in bank.nodes:
        node.python, node.env = released(LEVEL_MIN)
    bank.start(*PATIENT)
    first = bank.nodes[0]
    eventually(lambda: bank.deposit(first) is None)
    assert bank.check(PROGRAM.replace("100", "200"))[0] == 1
    assert bank.check(PROGRAM)[0] == 0

    for node in bank.nodes:
        node.python, node.env = CURRENT
    bank.roll()
    for first.python, first.env in (released(LEVEL_MIN), CURRENT):
        bank.roll(first)
    with first.client() as client:
        eventually(lambda: client.execute_command("RAFT.UPGRADE") == LEVEL)
    bank.roll(first)
    assert not any("handler 'deposit'" in node.text() for node in bank.nodes)

    status, said = bank.check(FREE)
    assert status == 1 and "it differs in Student.fee)" in said
    with pytest.raises(redis.ResponseError, match="other code"):
        bank.roll(first)
