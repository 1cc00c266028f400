"""The scripted simulator's own promises. The tests that use it are in tests/sim/scenarios/."""

import pytest

from pyraft_fast import Machine, read, write
from tests.sim.cluster import Cluster

pytestmark = pytest.mark.from_source


class Counter(Machine):
    count: int = 0

    @write
    def add(self) -> int:
        self.count += 1
        return self.count

    @read
    def get(self) -> int:
        return self.count


def test_a_program_calls_its_machine_and_coroutines_run_beside_the_test() -> None:
    with Cluster(machines=[Counter]) as cluster:
        one, other, _ = cluster.nodes

        async def add_twice() -> list[int]:
            return [await one.host[Counter].add(), await client.send("counter.add")]

        client = cluster.client(other)
        assert cluster.wait(cluster.spawn(add_twice())) == [1, 2]
        assert cluster.wait(other.host[Counter].get()) == 2


def test_a_seed_decides_the_run() -> None:
    def run(seed: int) -> tuple[int, float]:
        with Cluster(seed=seed) as cluster:
            cluster.kill(cluster.leader())
            cluster.client().call("set", "key", "value")
            return cluster.world.hash, cluster.now

    assert run(1) == run(1) != run(2)


def test_a_wait_that_never_ends_fails_at_its_limit() -> None:
    with Cluster() as cluster:
        cluster.kill(*cluster.followers())
        began = cluster.now
        with pytest.raises(AssertionError, match="not within 3 s: the impossible"):
            cluster.run_until(lambda: False, 3, "the impossible")
        assert cluster.now == began + 3


def test_the_invariants_are_checked() -> None:
    with Cluster() as cluster:
        client = cluster.client()
        client.call("set", "key", "a")
        cluster.run(0.1)
        cluster.follower().host.data["key"] = "b"
        with pytest.raises(AssertionError, match="the same state on every node"):
            client.call("append", "key", "c")
            cluster.run(0.1)
