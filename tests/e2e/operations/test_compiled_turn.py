"""A turn of the serving process for a lone SET or GET runs no interpreted code."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import free_port

COMMANDS = 400
# Prints, for each node and command, how often compiled code called each interpreted function.
PROGRAM = """
import collections, json, sys, threading, redis
from pyraft_fast import RaftNode

folder, count, *ports = sys.argv[1:]
addresses = {port: f"127.0.0.1:{port}" for port in ports}
nodes = [
    RaftNode(nid, own, {one: at for one, at in addresses.items() if one != nid}, folder=folder)
    for nid, own in addresses.items()
]

def profile(node, function):
    is_done = threading.Event()
    node.engine.calls.soon(lambda: (sys.setprofile(function), is_done.set()))
    assert is_done.wait(60)

def note(frame, event, _):
    if event == "call" and frame.f_back.f_code is type(node.engine.thread)._run.__code__:
        calls[f"{frame.f_code.co_filename}:{frame.f_code.co_name}"] += 1

for node in nodes:
    node.start()
for node in nodes:
    node.wait_ready(60)
    client = redis.Redis(port=node.engine.port, protocol=2)
    for words in (["SET", "key", "value"], ["GET", "key"]):
        calls = collections.Counter()
        profile(node, note)
        for _ in range(int(count)):
            client.execute_command(*words)
        profile(node, None)
        print(json.dumps([node.engine.status.role, words[0], calls]))
for node in nodes:
    node.shutdown()
"""


@pytest.mark.parametrize("size", [1, 3])
def test_no_interpreted_function_runs_for_every_command(tmp_path: Path, size: int) -> None:
    ports = [str(free_port()) for _ in range(size)]
    command = [sys.executable, "-c", PROGRAM, str(tmp_path), str(COMMANDS), *ports]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr[-3000:]
    results = [json.loads(line) for line in done.stdout.splitlines() if line.startswith('["')]
    assert len(results) == 2 * size
    assert any(calls for _, _, calls in results), "digests are interpreted, and must show"
    for role, name, calls in results:
        frequent = [one for one, count in calls.items() if count >= COMMANDS]
        assert not frequent, f"{name} at a {role}"
