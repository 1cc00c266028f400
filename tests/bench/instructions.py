"""Instructions per command in the serving process of one node, counted by callgrind.

    python -m tests.bench.instructions [DIR [FLAG ...]]

DIR holds another build of the package to measure instead. Fifty clients send in lockstep while the
node is suspended, so batches have the same size in every run, however busy the machine is.
The flags go to the node: `. --group 0` includes the slot checks of a cluster with several groups.
"""

import hashlib
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from pyraft_fast._native._resp import encode_command
from tests.e2e.cluster import ROOT, Node, eventually

CLIENTS, VALUE = 50, "x" * 64
OK = b"+OK\r\n"
SCRIPT = "return redis.call('set', KEYS[1], ARGV[1])"
SHA = hashlib.sha1(SCRIPT.encode()).hexdigest()
NUMBERS, UNTIL_MS = count(1), int(time.time() + 3000) * 1000
PROGRAM = """
from pyraft_fast import Machine, raft, read, write

class Notes(Machine):
    notes: dict[str, str]

    @write
    def put(self, key: str, value: str, number: int) -> None:
        self.notes[key] = f"{value}{number}"

    @read
    def has(self, key: str) -> bool:
        return key in self.notes

def put(node, words):
    "PUT key value: stores a value."
    node.data[words[1]] = words[2]
    return len(words[2])

node = raft.make_default_node(machines=[Notes])
node.worker.handler["put"] = [put, "we", 2, 2]
raise SystemExit(node.run())
"""
# For each workload: the commands for one key, and their replies.
WORKLOADS = {
    "SET": (lambda key: [["SET", key, VALUE]], OK),
    "GET": (lambda key: [["GET", key]], f"${len(VALUE)}\r\n{VALUE}\r\n".encode()),
    "EVALSHA": (lambda key: [["EVALSHA", SHA, 1, key, VALUE]], OK),
    "handler": (lambda key: [["PUT", key, VALUE]], b":%d\r\n" % len(VALUE)),
    "machine": (lambda key: [["NOTES.PUT", key, VALUE, next(NUMBERS)]], b"$-1\r\n"),
    "machine's read": (lambda key: [["NOTES.HAS", key]], b":1\r\n"),
    "MULTI": (
        lambda key: [["MULTI"], ["SET", key, VALUE], ["EXEC"]],
        OK + b"+QUEUED\r\n*1\r\n" + OK,
    ),
    "RAFT.ONCE": (lambda key: [["RAFT.ONCE", key, next(NUMBERS), UNTIL_MS, "SET", key, VALUE]], OK),
}
CALLGRIND = "valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=out"


def load(process, clients, name, depth, rounds):
    commands_for, reply = WORKLOADS[name]
    expected = reply * depth
    for _ in range(rounds):
        process.send_signal(signal.SIGSTOP)
        for number, client in enumerate(clients):
            commands = (one for at in range(depth) for one in commands_for(f"key:{number}:{at}"))
            client.sendall(b"".join(map(encode_command, commands)))
        process.send_signal(signal.SIGCONT)
        for client in clients:
            assert client.recv(len(expected), socket.MSG_WAITALL) == expected


def control(process, *words):
    subprocess.run(["callgrind_control", *words, str(process.pid)], check=True, capture_output=True)


def measure(process, folder, clients, name, depth):
    rounds = 320 if depth == 1 else 64
    load(process, clients, name, depth, 16)
    control(process, "--zero")
    load(process, clients, name, depth, rounds)
    control(process, "--dump")
    dump = max(folder.glob("out.*"), key=lambda path: int(path.suffix[1:]))
    total = int(re.search(r"(?m)^(?:summary|totals): (\d+)", dump.read_text())[1])
    return f"{name} C={len(clients)} P={depth}: {total // (rounds * len(clients) * depth):,}"


def main():
    package = Path(sys.argv[1]).resolve() if sys.argv[1:] else ROOT
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = Node("1", folder)
        (folder / "notes.py").write_text(PROGRAM)
        command = [*CALLGRIND, sys.executable, "notes.py", "-i", "1", "-a", node.addr]
        command += sys.argv[2:]
        env = {**os.environ, "PYTHONPATH": str(package), "PYTHONHASHSEED": "1"}
        process = stack.enter_context(subprocess.Popen(command, cwd=folder, env=env))
        stack.callback(process.kill)
        admin = stack.enter_context(node.client())
        eventually(lambda: admin.set("ready", 1), 120)
        admin.script_load(SCRIPT)
        address = "127.0.0.1", node.port
        clients = [stack.enter_context(socket.create_connection(address)) for _ in range(CLIENTS)]
        control(process, "--instr=on")
        for name in WORKLOADS:
            for depth in (1, 16):
                print(measure(process, folder, clients, name, depth), flush=True)
        for name in ("SET", "EVALSHA", "handler", "machine"):
            print(measure(process, folder, clients[:1], name, 1), flush=True)
        listener = stack.enter_context(socket.create_connection(address))
        listener.sendall(b"HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n")
        print(measure(process, folder, clients, "SET", 16), "with broadcast tracking")


if __name__ == "__main__":
    main()
