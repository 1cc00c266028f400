"""Locks have one holder at a time, are granted in order of arrival, and are never held forever."""

import asyncio
import threading
import time
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import RaftNode
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import ClusterDown, ConfigError, RaftException
from pyraft_fast.ready import Lock, LockLost, Locks, NotFree
from pyraft_fast.testing import Cluster
from tests.unit.machines.staged import Staged
from tests.unit.ready.started import started
from tests.unit.server.fake import eventually, service


@pytest.fixture
def run() -> Staged:
    return Staged(Locks)


async def until_parked(node: RaftNode, count: int) -> None:
    """Wait until `count` callers are blocked. Only the serving loop may go through their list."""
    waits = service(node).waits

    async def look() -> None:
        while waits.count_parked() != count:
            await asyncio.sleep(0.001)

    await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(look(), waits.loop))


def test_a_lock_has_one_owner_and_a_higher_token_each_time(run: Staged) -> None:
    assert run("locks.take", "a", "ann") == 1
    assert run("locks.take", "a", "ann") == 1, "the same command once more"
    assert run("locks.take", "a", "bob") is None
    assert run("locks.take", "b", "bob") == 2
    assert run("locks.holder", "a") == {"owner": "ann", "token": 1}
    assert run("locks.release", "a", "bob") == 0
    assert run("locks.release", "a", "ann") == 1
    assert run("locks.renew", "a", "ann") == 0
    assert run("locks.take", "a", "bob") == 3


def test_a_lease_ends_unless_it_is_renewed(run: Staged) -> None:
    run("locks.take", "a", "ann", "5")
    run.cluster.pass_time(4)
    assert run("locks.renew", "a", "ann", "5") == 1
    run.cluster.pass_time(4)
    assert run("locks.take", "a", "bob") is None
    run.cluster.pass_time(1)
    assert run("locks.take", "a", "bob") == 2
    assert run("locks.renew", "a", "ann", "5") == 0


def test_an_election_awaits_the_next_leader(run: Staged) -> None:
    run("locks.take", "leader", "ann")
    election = run.cluster.later[Locks].holder("leader", 1, 60)
    assert not election.done()
    run("locks.release", "leader", "ann")
    assert not election.done()
    run("locks.take", "leader", "bob")
    assert vars(election.get()) == {"owner": "bob", "token": 2}


def test_threads_hold_a_lock_one_after_the_other(tmp_path: Path) -> None:
    inside: list[int] = []

    def work(node: RaftNode) -> None:
        for _ in range(20):
            with Lock(node, "a") as lock:
                inside.append(lock.token)
                node.request("PING")  # let other threads run
                assert inside[-1] == lock.token

    with started(tmp_path, Locks) as node:
        threads = [threading.Thread(target=work, args=[node]) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(60)
    assert inside == sorted(set(inside))
    assert len(inside) == 80


def test_coroutines_get_a_lock_in_the_order_of_their_arrival(tmp_path: Path) -> None:
    order = []

    async def work(node: RaftNode, number: int) -> None:
        async with Lock(node, "a"):
            order.append(number)

    async def main(node: RaftNode) -> None:
        async with Lock(node, "a"):
            tasks = []
            for number in range(20):
                tasks.append(asyncio.create_task(work(node, number)))
                await until_parked(node, number + 1)
            before = node.index
        await asyncio.gather(*tasks)
        assert node.index - before <= 2 * 20 + 1, "who finds nothing writes nothing"

    with started(tmp_path, Locks) as node:
        asyncio.run(main(node))
    assert order == sorted(order)


def test_a_block_that_takes_longer_than_a_lease_goes_on_alone(tmp_path: Path) -> None:
    # The lease is renewed every 0.9 s, so it survives a stall of 1.8 s.
    with started(tmp_path, Locks) as node, Lock(node, "a", lease=2.7) as lock:
        began = time.monotonic()
        with pytest.raises(NotFree, match="not free within 3 s"), Lock(node, "a", 1, 3):
            pass
        assert time.monotonic() - began >= 2.998  # the loop's timers count whole milliseconds
        assert lock.is_held


@pytest.mark.parametrize("is_async", [False, True])
def test_a_refused_renewal_ends_the_hold_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    # The holder's clock stands still, so its own count of the lease never runs out.
    monkeypatch.setattr("pyraft_fast.ready.lock.steady_seconds", lambda: 1.0)

    def take_away(lock: Lock) -> None:
        node.sync[Locks].release("a", lock._owner)
        eventually(lambda: not lock.is_held)

    async def hold() -> None:
        async with Lock(node, "a", lease=0.3) as lock:
            await asyncio.to_thread(take_away, lock)

    with started(tmp_path, Locks) as node, pytest.raises(LockLost):
        if is_async:
            asyncio.run(hold())
        else:
            with Lock(node, "a", lease=0.3) as lock:
                take_away(lock)


def test_a_lock_that_was_lost_says_so_at_the_end(tmp_path: Path) -> None:
    with started(tmp_path, Locks) as node:
        with pytest.raises(LockLost), Lock(node, "a", lease=0.3) as lock:
            node.request("LOCKS.RELEASE", "a", node.sync[Locks].holder("a").owner)
            while lock.is_held:
                time.sleep(0.01)
        with pytest.raises(KeyError), Lock(node, "a", lease=0.3) as lock:
            node.request("LOCKS.RELEASE", "a", node.sync[Locks].holder("a").owner)
            while lock.is_held:
                time.sleep(0.01)
            raise KeyError("what went wrong in the block counts more")


def test_a_cancelled_waiter_does_not_get_the_lock(tmp_path: Path) -> None:
    async def main(node: RaftNode) -> None:
        async def hope() -> None:
            async with Lock(node, "a"):
                raise AssertionError("nobody waits for it any more")

        async with Lock(node, "a"):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(hope(), 0.1)
        assert await node[Locks].holder("a") is None

    with started(tmp_path, Locks) as node:
        asyncio.run(main(node))


def test_one_lock_object_is_for_one_block_at_a_time(tmp_path: Path) -> None:
    with started(tmp_path, Locks) as node:
        lock = Lock(node, "a")
        with lock, pytest.raises(RuntimeError, match="make a Lock for each block"), lock:
            pass
        with lock:
            assert lock.token == 2


class Leaderless:
    """A fake cluster that refuses calls until it has a leader."""

    def __init__(self, node: RaftNode, refusals: int) -> None:
        self.locks = node.sync[Locks]
        self.refusals = refusals
        self.sync = self

    def __getitem__(self, kind: type[Locks]) -> Any:
        return self

    def __getattr__(self, name: str) -> Any:
        if self.refusals:
            self.refusals -= 1
            raise ClusterDown("nobody leads")
        return getattr(self.locks, name)


def test_waiting_for_a_lock_outlasts_an_election(tmp_path: Path) -> None:
    with started(tmp_path, Locks) as node:
        with Lock(Leaderless(node, 2), "a", wait=60) as lock:
            assert lock.is_held
        with pytest.raises(ClusterDown), Lock(Leaderless(node, 1000), "a", wait=0.3):
            pass


def test_clients_take_turns_with_the_program(tmp_path: Path) -> None:
    order = []

    def hold(cluster: Any, name: str) -> None:
        with Lock(cluster, "a"):
            order.append(name)

    async def main(node: RaftNode, address: str) -> None:
        async with AsyncClient(address) as client:
            hoping = asyncio.create_task(Lock(client, "a").__aenter__())
            await until_parked(node, 1)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(hoping, 0.01)
            await until_parked(node, 0)
            with Client(address) as other:
                thread = threading.Thread(target=hold, args=[other, "thread"])
                thread.start()
                await until_parked(node, 1)
                order.append("program")
                await node[Locks].release("a", "program")
                await asyncio.to_thread(thread.join)
            async with Lock(client, "a") as lock:
                order.append("coroutine")
                assert lock.token == 3, "the one who gave up has never had it"

    with started(tmp_path, Locks) as node:
        node.sync[Locks].take("a", "program", 60)
        asyncio.run(main(node, f"127.0.0.1:{node.engine.port}"))
    assert order == ["program", "thread", "coroutine"]


def test_a_lock_outlives_an_outage_of_a_test_cluster() -> None:
    with Cluster(Locks) as cluster:
        locks = cluster[Locks]
        assert locks.take("backup", "ann", 3) == 1
        with cluster.cut(2, 3):
            cluster.pass_time(60)
        cluster.pass_time(2)
        assert locks.take("backup", "bob", 3) is None
        cluster.pass_time(2)
        assert locks.take("backup", "bob", 3) == 2


def test_a_lock_refuses_what_could_never_hold() -> None:
    with pytest.raises(ConfigError, match="longer than 0 seconds"):
        Lock(None, "a", lease=0)
    with pytest.raises(TypeError, match="async with"):
        Lock(AsyncClient("127.0.0.1:1"), "a").__enter__()


def test_a_write_cannot_send_another_by_retrying(tmp_path: Path) -> None:
    def handler(node: RaftNode, words: list[str]) -> None:
        node.retrying(5).sync[Locks].take("a", "ann")

    with started(tmp_path, Locks) as node:
        node.worker.handler["plain"] = [handler, "we", 0, 0]
        with pytest.raises(RaftException) as refusal:
            node.request("plain", strict=True)
        assert "must not wait" not in str(refusal.value), "then it has been sent"
        assert node.sync[Locks].take("a", "bob") == 1


def test_a_take_that_arrives_after_its_withdrawal_gets_nothing(run: Staged) -> None:
    run("locks.withdraw", "a", "ann")
    assert run("locks.take", "a", "ann") is None
    assert run("locks.take", "a", "bob") == 1
    run("locks.withdraw", "a", "ann")
    assert run("locks.holder", "a")["owner"] == "bob"


@pytest.mark.parametrize("has_client", [True, False])
def test_a_block_that_is_cancelled_at_any_step_frees_its_lock(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, has_client: bool
) -> None:
    async def request(lock: Lock) -> None:
        async with lock:
            await asyncio.sleep(0)

    async def main(node: RaftNode) -> None:
        async with AsyncClient(f"127.0.0.1:{node.engine.port}") as client:
            lock = Lock(client if has_client else node, "a", lease=300, wait=10)
            for steps in range(40):
                task = asyncio.create_task(request(lock))
                for _ in range(steps):
                    await asyncio.sleep(0)
                    node.request("dbsize")  # lets the node answer what it has received
                while task.cancel():  # again and again, as anyio does
                    await asyncio.sleep(0)
                await request(lock)

    with started(tmp_path, Locks) as node:
        asyncio.run(main(node))
    assert not [record for record in caplog.records if record.name == "asyncio"]
