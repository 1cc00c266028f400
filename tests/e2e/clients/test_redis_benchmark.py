"""redis-benchmark completes without an error, against the leader and a follower."""

import subprocess

import pytest

from tests.e2e.cluster import Cluster
from tests.support.peers import require_program
from tests.support.samples import IS_LONG, sample

RUNS = {
    "default": ["-n", "2000" if IS_LONG else "500"],
    "pipeline": ["-n", "4000", "-P", "16"],
    "clients": ["-n", "2000", "-c", "200"],
    "random keys": ["-n", "2000", "-r", "100000"],
    "RESP3": ["-n", "2000", "-3"],
}


def benchmark(port: int, flags: list[str]) -> str:
    """Run redis-benchmark to completion. Fails on an error reply, which aborts the run."""
    program = require_program("redis-benchmark")
    result = subprocess.run(
        [program, "-h", "127.0.0.1", "-p", str(port), "-q", *flags],
        capture_output=True,
        text=True,
        timeout=280,
    )
    output = result.stdout + result.stderr
    assert result.returncode == 0, output
    assert "Error" not in output, output
    assert "WARNING" not in output, output
    return output


@pytest.mark.parametrize("name", sample(1, RUNS))
def test_the_whole_benchmark_runs_against_leader_and_follower(three: Cluster, name: str) -> None:
    for node in (three.leader(), three.follower()):
        output = benchmark(node.port, RUNS[name])
        for test in ("PING_INLINE", "SET", "LRANGE_600", "MSET (10 keys)"):
            assert f"{test}" in output, output
