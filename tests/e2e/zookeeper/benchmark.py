"""Three nodes beside three ZooKeeper servers, in alternating rounds.

    python -m tests.e2e.zookeeper.benchmark [--rounds 5] [--seconds 1]

One client talks to a follower. Both sides sync their logs. The CPU time is that of all servers.
"""

import argparse
import tempfile
import time
from pathlib import Path
from statistics import median

from pyraft_fast._server.process.usage import usage_of
from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import ensemble, real_zookeeper

GET, SET = zk.get("/bench"), zk.put("/bench", bytes(100))
WORKS = {
    "get, one at a time": [GET],
    "set, one at a time": [SET],
    "get, 100 in a pipeline": [GET] * 100,
    "set, 100 in a pipeline": [SET] * 100,
}


def measure(
    port: int, pids: list[int], requests: list[zk.Request], seconds: float
) -> tuple[float, float]:
    """Return the operations per second, and the microseconds of CPU for each."""
    with zk.Client(port) as client:
        client.call(zk.create("/bench", bytes(100)))
        cpu_seconds = -sum(usage_of(pid).cpu_seconds for pid in pids)
        count, began = 0, time.monotonic()
        while (took := time.monotonic() - began) < seconds:
            assert not any(reply.error for reply in client.exchange(*requests))
            count += len(requests)
        cpu_seconds += sum(usage_of(pid).cpu_seconds for pid in pids)
        client.call(zk.CLOSE)
    return count / took, cpu_seconds / count * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.0, help="of each round")
    parser.add_argument("--warm-up", type=float, default=5.0, help="seconds, for Java's compiler")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        real_zookeeper(Path(folder), 3) as real,
        ensemble(Path(folder), 3) as ours,
    ):
        follower = next(port for port in real if "Mode: follower" in zk.word(port, "srvr"))
        pids = [pid for node in ours.nodes for pid in (node.pid, node.consensus_pid())]
        sides = (ours.ports[ours.follower()], pids), (follower, [*real.values()])
        print(
            f"{'':24}{'ours/s':>9}{'theirs/s':>10}{'ratio (range)':>21}{'CPU us: ours':>14} theirs"
        )
        for name, requests in WORKS.items():
            measure(*sides[1], requests, options.warm_up)
            rounds = [
                [one for side in sides for one in measure(*side, requests, options.seconds)]
                for _ in range(options.rounds)
            ]
            rate, cpu, real_rate, real_cpu = map(median, zip(*rounds, strict=True))
            ratios = [one[0] / one[2] for one in rounds]
            ratio = f"{median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"
            print(f"{name:24}{rate:9,.0f}{real_rate:10,.0f}{ratio:>21}{cpu:14.0f}{real_cpu:7.0f}")


if __name__ == "__main__":
    main()
