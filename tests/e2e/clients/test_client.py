"""Each client write takes effect once, while three nodes die, stall and restart."""

import asyncio
import contextlib
import random
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest
import redis

from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import RaftException, Uncertain
from tests.e2e.cluster import Cluster, Node, eventually, moment
from tests.e2e.faults import stopped
from tests.support.samples import THINK_SECONDS, sample
from tests.unit.client.ways import WAYS
from tests.unit.machines.orders import Orders, SoldOut, Stock

PATIENCE: dict[str, Any] = {"timeout": 120, "silence": 3}  # the machine may be busy


def killed(node: Node) -> None:
    node.kill()
    node.start()


def paused(node: Node) -> None:
    """Pause a node for long enough that clients retry their pending commands elsewhere."""
    with standing_still(node):
        until = time.monotonic() + 4
        eventually(lambda: time.monotonic() > until)


def standing_still(node: Node) -> contextlib.AbstractContextManager[None]:
    return stopped(node.pid, node.consensus_pid())


def restarted(node: Node) -> None:
    assert node.stop() == 0
    node.start()


class Counting:
    """Threads and coroutines that each increment their own keys and one shared key."""

    def __init__(self, members: str) -> None:
        self.members = members
        self.over = threading.Event()
        self.counts: dict[str, int] = {}
        self.errors: list[BaseException] = []
        work: list[Callable[[], None]] = [self._coroutines, *[self._threads] * 4]
        self._client = Client(members, **PATIENCE)
        self._all = [threading.Thread(target=self._run, args=(each,)) for each in work]
        for thread in self._all:
            thread.start()

    def _run(self, work: Callable[[], None]) -> None:
        try:
            work()
        except BaseException as error:
            self.errors.append(error)

    def _threads(self) -> None:
        name = f"t{threading.get_ident()}"
        self.counts[name] = 0
        while not self.over.is_set():
            before = self.counts[name]
            assert self._client.command("INCR", name) == before + 1
            self.counts[name] += 1
            self._client.command("INCR", "all")
            assert self._client[Stock].put(name, 1) == before + 1
            assert int(self._client.command("GET", name)) == before + 1
            self.over.wait(THINK_SECONDS)

    def _coroutines(self) -> None:
        async def count(client: AsyncClient, name: str) -> None:
            self.counts[name] = 0
            while not self.over.is_set():
                before = self.counts[name]
                assert await client.command("INCR", name) == before + 1
                self.counts[name] += 1
                await client.command("INCR", "all")
                assert await client[Stock].put(name, 1) == before + 1
                await asyncio.sleep(5 * THINK_SECONDS)  # there are 20 coroutines

        async def count_all() -> None:
            async with AsyncClient(self.members, **PATIENCE) as client:
                await asyncio.gather(*(count(client, f"c{at}") for at in range(20)))

        asyncio.run(count_all())

    def end(self) -> int:
        """Stop, check that each increment counted once, and return the total."""
        self.over.set()
        for thread in self._all:
            thread.join()
        assert not self.errors, self.errors
        with self._client as client:
            for name, count in self.counts.items():
                assert int(client.command("GET", name)) == count
            total = sum(self.counts.values())
            assert int(client.command("GET", "all")) == total
        return total


@pytest.mark.parametrize("fault", sample(2, [killed, paused, restarted]))
def test_each_write_counts_once(shop: Cluster, fault: Callable[[Node], None]) -> None:
    """The fault hits the leader, and then each node in turn, as in a rolling restart."""
    counting = Counting(shop.nodes[0].addr)
    rng = random.Random(7)
    try:
        for node in [shop.leader(), *shop.nodes]:
            eventually(lambda: len(counting.counts) == 24 and min(counting.counts.values()) > 0)
            moment(rng)
            before = sum(counting.counts.values())
            fault(node)
            shop.wait_ready()
            eventually(
                lambda before=before: (
                    sum(counting.counts.values()) > before + 125 or counting.errors
                )
            )
    finally:
        total = counting.end()
    assert total > 500


@pytest.mark.parametrize("way", sample(1, WAYS))
def test_a_write_that_a_node_holds_back_does_not_happen_later(shop: Cluster, way: str) -> None:
    """The node is paused with the write in its socket until the client has given up."""
    node = shop.follower()
    other = next(one for one in shop.nodes if one is not node)
    with WAYS[way](node.addr, timeout=3, silence=3) as client, other.client() as plain:
        assert client.command("INCR", "n") == 1
        with standing_still(node):
            with pytest.raises(
                Uncertain, match="it may have happened, but it will not happen later"
            ):
                client.command("INCR", "n")
            assert plain.get("n") == "1"
        with node.client() as late:
            eventually(lambda: late.set("behind", 1))
        assert plain.get("n") == "1"
        assert client.command("INCR", "n", timeout=60) == 2


@pytest.mark.parametrize("way", sample(1, reversed(WAYS)))
def test_a_session_survives_a_restart_of_all_nodes_from_snapshots(shop: Cluster, way: str) -> None:
    with WAYS[way](shop.nodes[0].addr, **PATIENCE) as client:
        assert client.command("INCR", "n") == 1
        with shop.nodes[1].client(protocol=3) as plain:
            words = ("RAFT.ONCE", "own", 5, plain.execute_command("RAFT.CLOCK") + 600_000)
            assert plain.execute_command(*words, "INCR", "n") == 2
        for node in shop.nodes:
            with node.client() as plain:
                plain.execute_command("CHECKPOINT")
        for node in shop.nodes:
            node.kill()
        for node in shop.nodes:
            node.start()
        shop.wait_ready()
        for node in shop.nodes:
            with node.client(protocol=3) as plain:
                assert plain.execute_command(*words, "INCR", "n") == 2
        assert client.command("INCR", "n") == 3


@pytest.mark.parametrize("way", sample(1, WAYS))
def test_machines_are_called_as_on_a_node(shop: Cluster, way: str) -> None:
    with WAYS[way](shop.nodes[0].addr, errors=[SoldOut], **PATIENCE) as client:
        assert client.call(Stock, "put", "pen", 5) == 5
        assert client.call(Orders, "add", "a", "pen", 3, "red") is True
        assert client.call(Orders, "add", "a", "pen", amount=3) is False
        order = client.call(Orders, "ship", id="a")
        assert (order.item, order.amount, order.tags) == ("pen", 3, {"red"})
        assert client.call(Orders, "get", "none") is None
        assert client.call(Orders, "all") == {"a": order}
        client.call(Orders, "put", "b", order)
        assert client.call(Orders, "get", "b") == order
        assert client.call(Orders, "count") == (2, 1, ["a"])
        with pytest.raises(SoldOut, match=r"^no 3 of pen$"):
            client.call(Stock, "take", "pen", 3)
        with pytest.raises(RaftException, match="'none'"):
            client.call(Orders, "ship", "none")
        with pytest.raises(TypeError, match="amount"):
            client.call(Orders, "add", "a", "pen")


@pytest.mark.parametrize("way", sample(1, reversed(WAYS)))
def test_a_blocked_call_continues_at_another_node(shop: Cluster, way: str) -> None:
    """Each element reaches one caller, even though the node on which they wait dies."""
    node = shop.follower()
    found: list[Any] = []
    with WAYS[way](node.addr, **PATIENCE) as client:

        def wait() -> None:
            found.append(client.call(Stock, "take_one", 60))

        waiters = [threading.Thread(target=wait) for _ in range(5)]
        for waiter in waiters:
            waiter.start()
        eventually(lambda: node.info("clients")["blocked_clients"] == "5")
        node.kill()
        others = shop.running()
        eventually(lambda: sum(int(n.info("clients")["blocked_clients"]) for n in others) == 5)
        with WAYS[way](others[0].addr) as other:
            other.call(Stock, "put", "pen", 5)
            for waiter in waiters:
                waiter.join()
            assert found == ["pen"] * 5
            assert other.call(Stock, "put", "pen", 0) == 0


def test_the_deadline_of_a_write_follows_the_cluster_clock(shop: Cluster) -> None:
    with Client(shop.nodes[0].addr, **PATIENCE) as client:
        clock = client.command("RAFT.CLOCK")
        late = pytest.raises(redis.ResponseError, match=r"^TOOLATE .* it did not happen")
        with shop.nodes[1].client(protocol=3) as plain, late:
            plain.execute_command("RAFT.ONCE", "own", 1, clock - 1, "INCR", "n")
        assert client.command("GET", "n") is None
