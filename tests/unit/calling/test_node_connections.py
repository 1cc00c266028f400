"""A worker's call is answered whatever becomes of the loop or thread that made it."""

import asyncio
import gc
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._base.limits import MIB
from pyraft_fast._calling import node_connections
from pyraft_fast._server.process import node_status
from tests.e2e.cluster import WAIT_SECONDS
from tests.unit.client.ways import second_worker
from tests.unit.server.fake import eventually


class Counter(Machine):
    count: int = 0

    @write
    def up(self) -> int:
        self.count += 1
        return self.count

    @read
    def echo(self, data: bytes) -> bytes:
        return data


@pytest.fixture(scope="module")
def owner(tmp_path_factory):
    node = Node("1", "127.0.0.1:0", folder=tmp_path_factory.mktemp("lines"), machines=[Counter])
    node.is_shared = True
    with node:
        yield node


@pytest.fixture(scope="module")
def worker(owner):
    with second_worker(owner) as node:
        node.sync[Counter].up()
        yield node


def connections(owner):
    return len(owner.engine.thread.service.front.processes)


def test_the_callers_own_thread_reads_the_answer(worker, monkeypatch):
    readers, receive = set(), node_connections.NodeConnection.receive

    def noting(line):
        readers.add(threading.get_ident())
        receive(line)

    async def call():
        return await worker[Counter].echo(b"a")

    monkeypatch.setattr(node_connections.NodeConnection, "receive", noting)
    assert asyncio.run(call()) == worker.sync[Counter].echo(b"a") == b"a"
    assert threading.get_ident() in readers


def test_the_calls_of_one_turn_leave_in_groups(worker, monkeypatch):
    sizes, frame_of = [], node_connections.frame_of

    def noting(messages):
        sizes.append(len(messages))
        return frame_of(messages)

    async def call():
        await asyncio.gather(*[worker[Counter].echo(b"a") for _ in range(40)])

    monkeypatch.setattr(node_connections, "frame_of", noting)
    asyncio.run(call())
    assert sum(sizes) == 40 and max(sizes) == node_connections.GATHERED_MAX


def test_a_coroutine_may_block_on_its_own_call(worker):
    async def block():
        first, second = worker[Counter].up(), worker[Counter].up()
        return second.get() - first.get()

    assert asyncio.run(block()) == 1


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_loop_that_is_never_closed_is_freed(worker):
    async def call():
        return await worker[Counter].up()

    def is_freed():
        gc.collect()
        return reference() is None

    loop = asyncio.new_event_loop()
    with ThreadPoolExecutor(1) as pool:  # a thread remembers its last loop
        pool.submit(loop.run_until_complete, call()).result()
    reference = weakref.ref(loop)
    del loop
    eventually(is_freed)


def test_only_the_serving_thread_walks_its_data_for_a_status(owner, worker, monkeypatch):
    in_loop, statistics = set(), node_status._statistics

    def noting(service):
        in_loop.add(owner.engine.thread.in_loop())
        return statistics(service)

    monkeypatch.setattr(node_status, "_statistics", noting)
    monkeypatch.setattr("pyraft_fast._server.process.engine_status.INFO_SECONDS_MAX", WAIT_SECONDS)
    worker.sync[Counter].up()
    assert not owner.peers
    index = owner.engine.status.fetch_info()["index"]
    eventually(lambda: worker.index >= index)
    assert in_loop == {True}


def test_reports_to_workers_go_on_after_an_exception(owner, worker, monkeypatch):
    has_failed = threading.Event()

    def fail_once():
        monkeypatch.undo()
        has_failed.set()
        raise RuntimeError

    monkeypatch.setattr(owner.engine.status, "cluster_info", fail_once)
    assert has_failed.wait(WAIT_SECONDS)
    index = owner.index
    worker.sync[Counter].up()
    eventually(lambda: worker.index > index)


def test_calls_outlive_their_loop_and_its_connection_is_closed(owner, worker):
    async def forget():
        return [worker[Counter].up() for _ in range(3)]

    eventually(lambda: len(worker.engine.calls.elsewhere().connections._by_loop) <= 1)
    before = connections(owner)
    answers = asyncio.run(forget())
    eventually(lambda: all(answer.done() for answer in answers))
    assert len({answer.get() for answer in answers}) == 3
    eventually(lambda: connections(owner) <= before)


def test_large_calls_cross_a_full_socket(worker):
    data = bytes(range(256)) * (MIB // 64)

    async def gather():
        return await asyncio.gather(*(worker[Counter].echo(data) for _ in range(3)))

    assert asyncio.run(gather()) == [data] * 3
    assert worker.sync[Counter].echo(data) == worker[Counter].echo(data).get() == data


def test_threads_beyond_the_pool_share_a_line(owner, worker, monkeypatch):
    monkeypatch.setattr(node_connections, "POOLED_MAX", 0)
    before = connections(owner)
    with ThreadPoolExecutor(16) as pool:
        counts = list(pool.map(lambda _: worker.sync[Counter].up(), range(200)))
    assert sorted(counts) == list(range(min(counts), min(counts) + 200))
    assert connections(owner) <= before + 1


def test_a_write_is_sent_again_if_its_line_breaks_and_happens_once(worker, monkeypatch):
    read_line = node_connections.NodeConnection._read

    def losing(line):
        if not read_line(line):
            return []
        monkeypatch.undo()
        return None

    before = worker.sync[Counter].up()
    monkeypatch.setattr(node_connections.NodeConnection, "_read", losing)
    assert worker[Counter].up().get(WAIT_SECONDS) == before + 1
    assert node_connections.NodeConnection._read is read_line
    assert worker.sync[Counter].up() == before + 2
