"""Leader tasks run on one node at a time, whatever happens to nodes and to leadership.

All nodes record when their tasks run in one shared file, using this machine's clock.
"""

import os
import random
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.e2e.cluster import PATIENT, Cluster, Node, eventually

PROGRAM = """
import asyncio, os, time
from pyraft_fast import Machine, RaftException, raft, write

DIARY = os.open(os.environ["DIARY"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)

class Ledger(Machine):
    newest: int = 0

    @write
    def enter(self, token: int) -> None:
        if token < self.newest:
            raise RaftException("there is a newer token")
        self.newest = token

def note(node, kind, token, what):
    os.write(DIARY, f"{time.monotonic()} {node.nid} {kind} {token} {what}\\n".encode())

async def coroutine(node, token):
    note(node, "coroutine", token, "begins")
    try:
        while True:
            note(node, "coroutine", token, "runs")
            try:
                await node[Ledger].enter(token)
            except RaftException as error:
                note(node, "coroutine", token, "refused" if "newer" in str(error) else "failed")
            await asyncio.sleep(0.01)
    finally:
        try:
            await asyncio.sleep(0.1)  # what it has to put in order
        finally:  # once the lock has expired, that is cancelled too
            note(node, "coroutine", token, "ends")

def thread(node, token, ending):
    note(node, "thread", token, "begins")
    while not ending.wait(0.01):
        note(node, "thread", token, "runs")
    note(node, "thread", token, "ends")

node = raft.make_default_node(machines=[Ledger], leader_tasks=[coroutine, thread])
raise SystemExit(node.run())
"""


class Line(NamedTuple):
    at: float
    nid: str
    kind: str
    token: int
    what: str


class Diary:
    """The records that the tasks wrote."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def lines(self) -> list[Line]:
        *whole, _ = self.path.read_text().split("\n")  # the last line may be half written
        words = (line.split() for line in whole)
        return [
            Line(float(at), nid, kind, int(token), what) for at, nid, kind, token, what in words
        ]

    def token(self) -> int:
        """The token of the newest task."""
        return max((line.token for line in self.lines()), default=0)

    def await_newer(self, token: int) -> int:
        """Wait until both tasks run with a newer token, and return it."""

        def kinds() -> set[str]:
            return {line.kind for line in self.lines() if line.token > token}

        eventually(lambda: kinds() == {"coroutine", "thread"}, what=f"tasks behind token {token}")
        return self.token()

    def check(self) -> None:
        """Assert that no two nodes ran the tasks at once, and that no two shared a token."""
        intervals: dict[int, tuple[float, float]] = {}
        nodes: dict[int, set[str]] = {}
        for line in self.lines():
            begin, end = intervals.get(line.token, (line.at, line.at))
            intervals[line.token] = min(begin, line.at), max(end, line.at)
            nodes.setdefault(line.token, set()).add(line.nid)
        order = sorted(intervals)
        assert all(len(nids) == 1 for nids in nodes.values())
        for one, other in pairwise(order):
            assert intervals[one][1] < intervals[other][0], (one, other, intervals)


@contextmanager
def three_with_tasks(folder: Path, *flags: str) -> Iterator[tuple[Cluster, Diary]]:
    (folder / "program.py").write_text(PROGRAM)
    diary = Diary(folder / "diary")
    diary.path.touch()
    made = Cluster(folder, 3, [str(folder / "program.py")])
    for node in made.nodes:
        node.env["DIARY"] = str(diary.path)
    try:
        yield made.start(*flags), diary
    finally:
        made.cleanup()


def killed(leader: Node, others_begin: Callable[[], object]) -> None:
    """The leader dies without releasing its lease."""
    leader.kill()


def stopped(leader: Node, others_begin: Callable[[], object]) -> None:
    """The leader stops cleanly, which takes no longer than its tasks need."""
    assert leader.stop() == 0


def deposed(leader: Node, others_begin: Callable[[], object]) -> None:
    """The leader hands over and keeps running as a follower."""
    with leader.client() as client:
        client.execute_command("RAFT", "TRANSFER")


def cut_off(leader: Node, others_begin: Callable[[], object]) -> None:
    """The leader's program keeps running, but hears nothing until the tasks start elsewhere."""
    child = leader.consensus_pid()
    os.kill(child, signal.SIGSTOP)
    try:
        others_begin()
    finally:
        os.kill(child, signal.SIGCONT)


FAULTS = [killed, stopped, deposed, cut_off]


def rounds(folder: Path, count: int, seed: int) -> None:
    """About half of the rounds wait six seconds for a lease to end."""
    rng = random.Random(seed)
    faults = [rng.choice(FAULTS) for _ in range(count - len(FAULTS))] + FAULTS
    rng.shuffle(faults)
    with three_with_tasks(folder) as (three, diary):
        token = diary.await_newer(0)
        for fault in faults:
            leader = three.leader()
            fault(leader, partial(diary.await_newer, token))
            token = diary.await_newer(token)
            if leader not in three.running():
                leader.start()
            three.wait_ready()
            diary.check()
        assert not any(line.what == "refused" for line in diary.lines())


def test_the_tasks_of_two_nodes_never_run_at_once(tmp_path: Path) -> None:
    rounds(tmp_path, 5, seed=5)


def test_a_leader_that_stood_still_ends_its_tasks_and_its_token_is_refused(tmp_path: Path) -> None:
    """A paused process cannot end its tasks, so another node starts them in the meantime."""
    with three_with_tasks(tmp_path, *PATIENT) as (three, diary):
        token = diary.await_newer(0)
        leader = three.leader()
        pids = leader.pid, leader.consensus_pid()
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        diary.await_newer(token)
        begun = min(line.at for line in diary.lines() if line.token > token)
        resumed = time.monotonic()
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
        old = eventually(lambda: ended(diary, token), what=three.tails)
        assert not [line for line in old if begun < line.at < resumed]
        late = [line for line in old if line.at > resumed]
        three.wait_ready()
        newest = diary.token()
        assert {line.token for line in diary.lines() if line.at > late[-1].at} <= {newest}


def ended(diary: Diary, token: int) -> list[Line]:
    """What the tasks with that token wrote, once both have ended."""
    lines = [line for line in diary.lines() if line.token == token]
    return lines if [line.what for line in lines].count("ends") == 2 else []


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_the_tasks_of_two_nodes_never_run_at_once_for_long(tmp_path: Path, seed: int) -> None:
    """The oracle is the shared file in which the tasks record when they run. After each fault, a
    task must start with a newer token."""
    rounds(tmp_path, 20, seed)
