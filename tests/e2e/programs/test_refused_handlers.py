"""A program with a usual mistake does not start. Each remedy works, and its data stay in reach."""

import secrets
from pathlib import Path

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import WAIT_SECONDS, Node, eventually
from tests.e2e.command_line import command

MISTAKEN = """
import functools, random, secrets, time, uuid
from datetime import UTC, datetime
from pyraft_fast import raft

last = 0

@raft.write_handler
def number(node, key: raft.Key):
    global last
    last += 1
    node.data[key] = len(node.data) + 1
    return node.data[key]

@raft.write_handler
def order(node, key: raft.Key):
    node.data[key] = [time.time(), datetime.now(), random.choice("ab"), uuid.uuid4()]
    node.data[key].append(secrets.token_hex())
"""
# It follows the advice of the refusal, and keeps `number` for the entries that need it.
REMEDIES = """
number_1, order_1 = number, order

@raft.version(2, earlier={1: number_1})
@raft.write_handler
def number(node, key: raft.Key):
    node.data[key] = node.data["last"] = node.data.get("last", 100) + 1
    return node.data[key]

@functools.cache
def letters():
    return "ab"

@raft.version(2, earlier={1: order_1})
@raft.write_handler
def order(node, key: raft.Key, secret: str):
    id = uuid.UUID(int=node.random.getrandbits(128), version=4)
    made = datetime.fromtimestamp(node.now(), UTC)
    node.data[key] = [node.now(), made, node.random.choice(letters()), id, secret]
"""
START = "raise SystemExit(raft.make_default_node(handlers=[number, order]).run())\n"
# Runs the mistaken program as a release did that refused nothing.
UNCHECKED = """
import runpy
from pyraft_fast._commands.sources import determinism

determinism.mistakes_in = lambda handler: ()
runpy.run_path("mistaken.py", run_name="__main__")
"""


@pytest.fixture
def nodes(tmp_path):
    """A function that starts node 1 in a folder, with a program or without one."""
    started = []
    programs = {
        "mistaken.py": MISTAKEN + START,
        "corrected.py": MISTAKEN + REMEDIES + START,
        "unchecked.py": UNCHECKED,
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(text)

    def start(folder, program="", is_refused=False):
        words = [str(tmp_path / program)] if program else ["-m", "pyraft_fast"]
        started.append(node := Node("1", tmp_path / folder, program=words).start())
        if not is_refused:
            eventually(node.is_ready, what=node.text)
        return node

    yield start
    for node in started:
        node.cleanup()


def test_a_refused_programs_data_stay_in_reach(nodes, tmp_path: Path):
    old = nodes("n1", "unchecked.py")
    with Client(old.addr) as client:
        assert [client.command("number", key) for key in "ab"] == [1, 2]
    assert command("backup", old.addr, tmp_path / "old.backup")[0] == 0
    with Client(old.addr) as client:
        assert client.command("number", "c") == 3
    status, said = command("versions", old.addr, "--program", tmp_path / "mistaken.py")
    assert status == 1
    assert "REFUSED: write handler 'order' reads the clock" in said
    assert command("versions", old.addr, "--program", tmp_path / "corrected.py")[0] == 0
    old.kill()

    refused = nodes("n1", "mistaken.py", is_refused=True)
    assert refused.process.wait(WAIT_SECONDS) == 1
    mistaken, said = tmp_path / "mistaken.py", refused.text()
    assert f"'number' changes a variable that a restart resets in {mistaken}, line 11" in said
    assert f"'order' makes a secret in {mistaken}, line 18: secrets.token_hex(). Let the" in said
    for advice in ("node.now()", "node.random.choice", "uuid.UUID(int=", "earlier={1: "):
        assert advice in said
    assert "Traceback" not in said

    status, said = command("replay", old.folder, "--program", mistaken)
    assert (status, said[:15]) == (0, "Nothing differs"), said
    for folder, flags, values in (
        ("rewound", [old.folder, "--program", mistaken], ["1", "2", "3"]),
        ("restored", [tmp_path / "old.backup"], ["1", "2", None]),
    ):
        status, said = command("restore", *flags, "-i", 1, "--dir", tmp_path / folder)
        assert status == 0, said
        with nodes(folder).client() as client:
            assert client.mget("a", "b", "c") == values

    corrected, secret = nodes("n1", "corrected.py"), secrets.token_hex()
    with Client(corrected.addr) as client:
        assert client.command("mget", "a", "b", "c") == ["1", "2", "3"]
        assert client.command("number", "d") == 101
        client.command("order", "order", secret)
        order = client.command("lrange", "order", 0, -1)
    corrected.kill()
    with Client(nodes("n1", "corrected.py").addr) as client:
        assert client.command("lrange", "order", 0, -1) == order
        assert order[-1] == secret
        assert client.command("number", "e") == 102
