"""What RAFT.ONCE costs: a node's CPU time per write, with and without it.

    python -m tests.bench.once [--nodes 3] [--rounds 10]

Both variants take turns on the same nodes, so other load on the machine affects them equally. In
each turn, every connection sends several writes at once and waits for the replies.
"""

from __future__ import annotations

import argparse
import os
import socket
import statistics
import tempfile
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

from pyraft_fast._resp import ReplyParser, encode_command
from pyraft_fast.errors import ReplyError
from tests.process.cluster import LOOPBACK, Cluster, cluster

CONNECTIONS = 50
TURNS = 200
TICKS = os.sysconf("SC_CLK_TCK")
VALUE = "x" * 64

Frame = Callable[[int, int], bytes]  # takes a connection and a position in its pipeline


def cpu_seconds(made: Cluster) -> float:
    """Return the CPU time of all processes of all nodes since they started."""
    total = 0
    for node in made.nodes:
        for pid in (node.pid, node.consensus_pid()):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            total += int(fields[11]) + int(fields[12])
    return total / TICKS


def ways(clock_ms: int) -> Iterator[tuple[str, Frame]]:
    """Yield a plain write, and the same write wrapped as a client would send it."""
    numbers, until_ms = count(1), clock_ms + 3_600_000

    def plain(at: int, place: int) -> bytes:
        return encode_command(["SET", f"key:{at}:{place}", VALUE])

    def carried(at: int, place: int) -> bytes:
        once = ["RAFT.ONCE", f"pZ3cXq8LmN0aB7dE.{at * 100 + place}", next(numbers), until_ms]
        return encode_command([*once, "SET", f"key:{at}:{place}", VALUE])

    yield "plain", plain
    yield "once", carried


def turn(lines: list[socket.socket], frame: Frame, depth: int) -> None:
    """Each connection writes `depth` times and gets its answers."""
    for at, line in enumerate(lines):
        line.sendall(b"".join(frame(at, place) for place in range(depth)))
    for line in lines:
        parser, left = ReplyParser(), depth
        while left:
            parser.feed(line.recv(65536))
            replies = parser.take()
            assert not any(isinstance(reply, ReplyError) for reply in replies), replies
            left -= len(replies)


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare plain and carried writes.")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=10)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, cluster(Path(folder), args.nodes) as made:
        port = made.leader().port
        with made.leader().client() as client:
            known = list(ways(client.execute_command("RAFT.CLOCK")))
        lines = [socket.create_connection((LOOPBACK, port)) for _ in range(CONNECTIONS)]
        for depth in (1, 16):
            costs: dict[str, list[float]] = {name: [] for name, _ in known}
            for _ in range(args.rounds):
                for name, frame in known:
                    before = cpu_seconds(made)
                    for _ in range(TURNS):
                        turn(lines, frame, depth)
                    spent = cpu_seconds(made) - before
                    costs[name].append(spent * 1e6 / (TURNS * CONNECTIONS * depth))
            plain, once = (statistics.median(each) for each in costs.values())
            print(
                f"{depth:2} at once: {plain:.1f} us plain, {once:.1f} us carried "
                f"({once / plain:.2f} times)"
            )
        for line in lines:
            line.close()


if __name__ == "__main__":
    main()
