"""If its node has to stop, a program exits with a status and a reason, however it was started."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import free_port

PROGRAM = """
import logging, sys, threading, time
from pyraft_fast import RaftNode

def boom(node, words):
    raise MemoryError  # without digests, nobody would notice if other nodes had the memory

node = RaftNode("1", "127.0.0.1:{port}", folder="data", digests="off")
node.worker.handler["boom"] = [boom, "we", 0, 0]
node.worker.handler["on_ready"] = lambda node: node.request_async("boom")
"""
WAYS = {
    "join": "node.start(); node.join()",
    "run": "node.run()",
    "status": "sys.exit(node.run())",
    "thread": "threading.Thread(target=node.run).start()",
    "late": "threading.Thread(target=lambda: (threading.main_thread().join(), node.run())).start()",
    "loop": "node.start()\nwhile not node.shutdown_flag: time.sleep(0.01)",
    "busy": "node.start(); node.join(); print('goes on')",
    "null": "logging.getLogger('pyraft_fast').addHandler(logging.NullHandler()); node.run()",
    "disabled": "logging.getLogger('pyraft_fast').disabled = True; node.run()",
}
REASON = "out of memory in handler 'boom'"


def end_of(folder: Path, way: str, port: int = 0) -> tuple[int, str, str]:
    """Run the program with the ending `way`. Returns its exit status, stdout and stderr."""
    (folder / "program.py").write_text(PROGRAM.replace("{port}", str(port or free_port())) + way)
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=folder, capture_output=True, text=True, timeout=60
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize("way", WAYS)
def test_a_program_without_logging_ends_with_a_status_and_the_reason(
    tmp_path: Path, way: str
) -> None:
    status, out, said = end_of(tmp_path, WAYS[way])
    assert status == 1
    assert said == f"pyraft-fast: node 1 stops: {REASON}\n"
    assert out == ("goes on\n" if way == "busy" else "")


def test_a_program_that_reads_the_exit_status_chooses_its_own(tmp_path: Path) -> None:
    way = "node.start(); node.join(); print(node.exit_status, node.exit_reason)"
    status, out, said = end_of(tmp_path, way)
    assert (status, out) == (0, f"1 {REASON}\n")
    assert REASON in said


def test_a_program_with_a_log_has_the_reason_there(tmp_path: Path) -> None:
    status, _, said = end_of(tmp_path, "logging.basicConfig(filename='log'); node.run()")
    assert (status, said) == (1, "")
    assert f"this node stops: {REASON}" in (tmp_path / "log").read_text()


def test_a_node_that_starts_again_has_not_failed(tmp_path: Path) -> None:
    way = (
        "node.start(); node.join(); node.worker.handler['boom'] = [lambda n, w: 1, 'we', 0, 0]\n"
        "node.start(); print(repr(node.exit_reason)); node.shutdown(); node.join()"
    )
    assert end_of(tmp_path, way)[:2] == (0, "''\n")


def test_a_node_that_cannot_start_in_a_thread(tmp_path: Path) -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        holder.listen()
        port = holder.getsockname()[1]
        status, _, said = end_of(tmp_path, WAYS["thread"], port)
    assert status == 1
    assert f"port {port}" in said.splitlines()[-1]


def test_a_refused_start_prints_its_message_alone(tmp_path: Path) -> None:
    way = (
        "node.start(); node.shutdown(); node.join()\n"
        "RaftNode('2', '127.0.0.1:0', {'1': node.addr}, folder='data').run()"
    )
    status, _, said = end_of(tmp_path, f"del node.worker.handler['on_ready']; {way}")
    (line,) = said.splitlines()
    assert status == 1 and line.startswith("pyraft-fast: ") and "swapped" in line


def test_exceptions_of_callbacks_are_shown_without_logging(tmp_path: Path) -> None:
    way = (
        "node.worker.handler['on_ready'] = lambda node: node.nonsense\n"
        "node.worker.handler['on_leader'] = lambda node: node.shutdown()\nnode.run()"
    )
    status, _, said = end_of(tmp_path, way)
    assert status == 0
    assert "callback on_ready failed" in said and "no attribute 'nonsense'" in said
