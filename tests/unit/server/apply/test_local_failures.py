"""A write that the system fails on one node is never taken for the write's result."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.lua.engine import LuaEngine
from tests.e2e.cluster import ROOT, free_port
from tests.unit.server.fake import eventually, running

SCRIPT = "EVAL \"return redis.call('set', 'order', 'paid')\" 0"
EVERY_WRITE = """
import sys
from tests.unit.commands.random_commands import FAMILIES, Dealer
from tests.unit.commands.random_data_commands import FAMILIES as MORE
from tests.unit.commands.fake_node import FakeNode

node, dealer, used = FakeNode(), Dealer(1), []
node.store.level = 5
families = [*FAMILIES, *MORE]
commands = [[*map(str, family(dealer))] for family in families for _ in range(300)]
def note_use(event, given):
    if event in ("open", "import"):
        used.append(given[0])
sys.addaudithook(note_use)
for words in commands:
    node.ask(*words)
node.run("eval", "return cjson.encode(cmsgpack.unpack(cmsgpack.pack({bit.bor(1, 2)})))", "0")
node.run("function", "load", "#!lua name=a\\nredis.register_function('f', function() end)")
node.run("fcall", "f", "0")
assert not used, used
"""


def test_built_in_commands_open_no_file_and_import_nothing() -> None:
    done = subprocess.run([sys.executable, "-c", EVERY_WRITE], cwd=ROOT, capture_output=True)
    assert done.returncode == 0, done.stderr.decode()


def test_a_node_imports_nothing_in_an_entry_or_a_forked_child(tmp_path: Path) -> None:
    """An import may fail on one node only, and a child may inherit a module's lock."""
    program = Path(__file__).with_name("importing_node.py")
    words = [sys.executable, program, f"127.0.0.1:{free_port()}", tmp_path]
    imported = subprocess.check_output(words, text=True, timeout=120).split()
    assert set(imported) == {"colorsys", "__hello__"}  # those of the program itself


@pytest.mark.from_source
@pytest.mark.parametrize("prefix", ["", "RAFT.ONCE session 1 2000000 "])
@pytest.mark.parametrize("error", [OSError(24, "Too many open files"), ImportError("lua")])
def test_a_node_stops_when_the_system_fails_a_built_in_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception, prefix: str
) -> None:
    def fail(*_: Any) -> None:
        raise error

    monkeypatch.setattr(LuaEngine, "run", fail)
    with running(tmp_path) as node, node.client() as client:
        client.send(prefix + SCRIPT)
        eventually(lambda: node.failures)
        assert repr(error) in node.failures[0][0]


@pytest.mark.parametrize("prefix", ["", "RAFT.ONCE session 1 2000000 "])
def test_a_program_may_raise_an_os_error_on_purpose(tmp_path: Path, prefix: str) -> None:
    def do_find(node: Any, words: Any) -> None:
        raise FileNotFoundError(words[1])

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["find"] = [do_find, "we", 1, 1]
        assert client.ask(SCRIPT) == "OK"
        assert "FileNotFoundError: pen" in client.ask(prefix + "find pen")
        assert client.ask("GET order") == "paid" and not node.failures
