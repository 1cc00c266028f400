"""Instructions per command in the serving process of one node, counted by callgrind.

    python -m tests.bench.instructions [--before COMMIT] [--only REGEX] [-- FLAG ...]

With `--before`, it also measures that release, and fails if a row has grown by over 3 %.
The flags go to the node: `-- --group 0` includes the slot checks of a cluster with several groups.

Three things make the counts repeat, however busy the host is:

- Clients send in lockstep while the node is suspended, so batches have the same size.
- The node's clock is stopped. Under callgrind a command takes so long that timers would be up to
  half of a lone client's figure.
- A row is the lower quartile of its samples, which leaves out rare work such as a snapshot.
"""

import argparse
import hashlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import NamedTuple

from pyraft_fast._native._resp import encode_command
from tests.e2e.cluster import ROOT, Node, eventually
from tests.e2e.released import optimized

CLIENTS, DEPTH, VALUE = 50, 16, "x" * 64
GROWTH_MAX = 1.03
OK = b"+OK\r\n"
SCRIPT = "return redis.call('set', KEYS[1], ARGV[1])"
SHA = hashlib.sha1(SCRIPT.encode()).hexdigest()
READ_SCRIPT = "return #redis.call('get', KEYS[1])"
READ_SHA = hashlib.sha1(READ_SCRIPT.encode()).hexdigest()
NUMBERS, UNTIL_MS = count(1), int(time.time() + 3000) * 1000
PROGRAM = """
import ctypes, os, threading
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

def dump_on_request():
    os.read(0, 1)
    ctypes.CDLL(None).stop_clock()
    while os.read(0, 1):
        os.getsid(0)  # callgrind writes its counts here, and starts again
        os.write(1, b".")

node = raft.make_default_node(machines=[Notes])
node.worker.handler["put"] = [put, "we", 2, 2]
threading.Thread(target=dump_on_request, daemon=True).start()
raise SystemExit(node.run())
"""
# For each workload: the commands for one key, and their replies.
WORKLOADS = {
    "SET": (lambda key: [["SET", key, VALUE]], OK),
    "GET": (lambda key: [["GET", key]], f"${len(VALUE)}\r\n{VALUE}\r\n".encode()),
    "EVALSHA": (lambda key: [["EVALSHA", SHA, 1, key, VALUE]], OK),
    "EVALSHA_RO": (lambda key: [["EVALSHA_RO", READ_SHA, 1, key]], b":%d\r\n" % len(VALUE)),
    "HGETALL": (lambda key: [["HGETALL", f"hash:{key}"]], encode_command(["field", VALUE])),
    "handler": (lambda key: [["PUT", key, VALUE]], b":%d\r\n" % len(VALUE)),
    "machine": (lambda key: [["NOTES.PUT", key, VALUE, next(NUMBERS)]], b"$-1\r\n"),
    "machine's read": (lambda key: [["NOTES.HAS", key]], b":1\r\n"),
    "MULTI": (
        lambda key: [["MULTI"], ["SET", key, VALUE], ["EXEC"]],
        OK + b"+QUEUED\r\n*1\r\n" + OK,
    ),
    "RAFT.ONCE": (lambda key: [["RAFT.ONCE", key, next(NUMBERS), UNTIL_MS, "SET", key, VALUE]], OK),
    "SET EX": (lambda key: [["SET", f"session:{key}", VALUE, "EX", 3000]], OK),
}
CALLGRIND = "valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=out"
STOPPED_CLOCK = Path(__file__).with_name("stopped_clock.c")
SAMPLES = 9  # or three times as many if each client sends one command, which varies more
LONE_ROUNDS = 16  # in each sample of a lone client, since one entry in 16 is digested


class Row(NamedTuple):
    workload: str
    clients: int
    depth: int
    is_tracked: bool = False

    def __str__(self):
        title = f"{self.workload} C={self.clients} P={self.depth}"
        return f"{title} with broadcast tracking" if self.is_tracked else title


ROWS = [
    *(Row(name, 1, 1) for name in ("SET", "EVALSHA", "handler", "machine")),
    *(Row(name, CLIENTS, depth) for name in WORKLOADS for depth in (1, DEPTH)),
    Row("machine", 1, 32),
    Row("SET", CLIENTS, DEPTH, is_tracked=True),
]


class CountedNode:
    """A node under callgrind, and its clients. They last as long as `stack`."""

    def __init__(self, stack, package, flags):
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = Node("1", self.folder)
        (self.folder / "notes.py").write_text(PROGRAM)
        command = [
            *CALLGRIND,
            "--dump-before=getsid",
            sys.executable,
            "notes.py",
            "-i",
            "1",
            "-a",
            node.addr,
        ]
        env = {**os.environ, "PYTHONPATH": str(package), "PYTHONHASHSEED": "1"}
        env["LD_PRELOAD"] = str(self.folder / "stopped_clock.so")
        subprocess.run(
            ["cc", "-O2", "-shared", "-fPIC", "-o", env["LD_PRELOAD"], STOPPED_CLOCK], check=True
        )
        self.process = subprocess.Popen(
            [*command, *flags],
            cwd=self.folder,
            env=env,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        stack.enter_context(self.process)
        stack.callback(self.process.kill)
        self.admin = stack.enter_context(node.client())
        eventually(lambda: self.admin.set("ready", 1), 120)
        address = "127.0.0.1", node.port
        self.listener, *self.clients = (
            stack.enter_context(socket.create_connection(address)) for _ in range(1 + CLIENTS)
        )
        self.fill()
        control(self.process, "--instr=on")
        self.process.stdin.write(b".")  # stops the clock
        self.dumps = count(1)
        self.dump()

    def fill(self):
        """Store what the reads will find."""
        self.admin.script_load(SCRIPT)
        self.admin.script_load(READ_SCRIPT)
        pipeline = self.admin.pipeline(transaction=False)
        for number in range(CLIENTS):
            for key in keys_of(number, DEPTH):
                pipeline.set(key, VALUE).hset(f"hash:{key}", "field", VALUE)
                pipeline.execute_command("NOTES.PUT", key, VALUE, 0)
            pipeline.execute()

    def send_round(self, row):
        commands_for, reply = WORKLOADS[row.workload]
        clients = self.clients[: row.clients]
        expected = reply * row.depth
        requests = []
        for number in range(row.clients):
            commands = (one for key in keys_of(number, row.depth) for one in commands_for(key))
            requests.append(b"".join(map(encode_command, commands)))
        self.process.send_signal(signal.SIGSTOP)
        for client, request in zip(clients, requests, strict=True):
            client.sendall(request)
        self.process.send_signal(signal.SIGCONT)
        for client in clients:
            assert client.recv(len(expected), socket.MSG_WAITALL) == expected

    def dump(self):
        """Returns the instructions since the last dump, and their profile."""
        self.process.stdin.write(b".")
        assert self.process.stdout.read(1) == b"."
        profile = self.folder / f"out.{next(self.dumps)}"
        return int(re.search(r"(?m)^(?:summary|totals): (\d+)", profile.read_text())[1]), profile

    def measure(self, row):
        """Returns the instructions per command, and the profile of that sample."""
        if row.is_tracked:
            self.listener.sendall(b"HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n")
        rounds = LONE_ROUNDS if row.clients == 1 else 1
        samples = []
        for _ in range(SAMPLES if rounds * row.depth > 1 else 3 * SAMPLES):
            for _ in range(rounds):
                self.send_round(row)
            samples.append(self.dump())
        total, profile = lower_quartile(samples)
        overhead, _ = lower_quartile(self.dump() for _ in range(SAMPLES))
        return (total - overhead) // (rounds * row.clients * row.depth), profile


def lower_quartile(samples):
    ordered = sorted(samples)
    return ordered[len(ordered) // 4]


def keys_of(client, depth):
    return [f"key:{client}:{at}" for at in range(depth)]


def control(process, *words):
    subprocess.run(["callgrind_control", *words, str(process.pid)], check=True, capture_output=True)


def measure(package, rows, flags):
    """Count the rows on one build. Their profiles go to its folder build/profiles."""
    profiles = package / "build" / "profiles"
    profiles.mkdir(parents=True, exist_ok=True)
    counts = {}
    with ExitStack() as stack:
        node = CountedNode(stack, package, flags)
        for row in rows:
            counts[row], profile = node.measure(row)
            shutil.copy(profile, profiles / re.sub(r"\W+", "-", str(row)))
    return counts


def compare(counts, before):
    """Print both counts of each row, and exit with an error that names those that have grown."""
    grown = []
    for row, instructions in counts.items():
        ratio = instructions / before[row]
        print(f"{row!s:40}{instructions:9,}{before[row]:9,}{ratio:7.3f}")
        if ratio > GROWTH_MAX:
            grown.append(str(row))
    if grown:
        raise SystemExit(f"grown by over {GROWTH_MAX - 1:.0%}: {', '.join(grown)}")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--before", help="a commit or tag, which is built once")
    parser.add_argument("--only", default="", help="a regular expression for the rows' names")
    parser.add_argument("flags", nargs="*")
    args = parser.parse_args()
    rows = [row for row in ROWS if re.search(args.only, str(row))]
    if not rows:
        parser.error(f"no row matches; there are: {', '.join(map(str, ROWS))}")
    counts = measure(ROOT, rows, args.flags)
    if args.before:
        compare(counts, measure(optimized(args.before), rows, args.flags))
    else:
        for row, instructions in counts.items():
            print(f"{row!s:40}{instructions:9,}")


if __name__ == "__main__":
    main()
