"""A small program and the files that it leaves, for tests of `pyraft-fast replay`."""

import os
import subprocess
import sys
from pathlib import Path

from tests.e2e.cluster import ROOT

PROGRAM = """
import argparse
import random
import time

from pyraft_fast import raft

RATE = 100


def price(node, words):
    node.data[words[1]] = str(int(words[2]) * RATE // 100)
    return node.data[words[1]]


def stamp(node, words):
    node.data[words[1]] = [node.now(), node.random.random()]
    node.set_ttl(words[1], node.now() + float(words[2]))
    return node.random.randint(1, 1000)


def ship(node, words):
    orders = node.data.setdefault("orders", {})
    orders[words[1]] = {"by": "post", "seen": node.request("get", words[2])}
    return len(orders)


parser = argparse.ArgumentParser()
parser.add_argument("--every", type=float, required=True)
node = raft.make_default_node(parser)
for name, function, count in (("price", price, 2), ("stamp", stamp, 2), ("ship", ship, 2)):
    node.worker.handler[name] = [function, "we", count, count]
raise SystemExit(node.run())
"""
FLAGS = " --every 5"


class Shop:
    """The files of a node that was killed, and programs to run them through."""

    def __init__(self, folder: Path, port: int) -> None:
        self.folder = folder
        self.port = port
        self.count = 0

    def program(self, old: str = "", new: str = "") -> str:
        """Write the program with `old` replaced by `new`, and return its command line."""
        assert PROGRAM.count(old) == 1 or not old
        self.count += 1
        path = self.folder.parent / f"program{self.count}.py"
        path.write_text(PROGRAM.replace(old, new) if old else PROGRAM)
        return str(path) + FLAGS

    def replay(self, *words: str) -> subprocess.CompletedProcess[str]:
        return replay(str(self.folder), *words)


def replay(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pyraft_fast", "replay", *words],
        env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True, timeout=60,
    )  # fmt: skip
