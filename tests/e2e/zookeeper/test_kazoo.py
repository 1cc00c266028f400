"""kazoo and its recipes against three real nodes, with and without failures."""

import contextlib
import json
import queue
import signal
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, RolledBackError

from tests.e2e.cluster import WAIT_SECONDS, eventually, free_port
from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import Ensemble, ensemble, kazoo

pytestmark = pytest.mark.process


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Ensemble]:
    with ensemble(tmp_path, 3) as made:
        yield made


@pytest.fixture
def clients(three: Ensemble) -> Iterator[list[KazooClient]]:
    """One client on each node."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(kazoo(three.hosts(node))) for node in three.nodes]


def test_kazoo_shares_znodes_watches_and_locks_across_nodes(clients: list[KazooClient]) -> None:
    ann, bob, eve = clients
    assert ann.server_version() == (3, 8, 0)
    assert ann.create("/jobs/job-", b"1", sequence=True, makepath=True) == "/jobs/job-0000000000"
    assert "Mode: " in ann.command(b"srvr")
    assert "zk_znode_count\t6\n" in ann.command(b"mntr")
    events: queue.Queue[tuple[str, str]] = queue.Queue()
    bob.sync("/")
    names = bob.get_children("/jobs", lambda event: events.put((event.type, event.path)))
    assert names == ["job-0000000000"]
    eve.create("/jobs/mine", ephemeral=True)
    assert events.get(timeout=WAIT_SECONDS) == ("CHILD", "/jobs")
    assert bob.exists("/jobs/mine").ephemeralOwner == eve.client_id[0]

    transaction = ann.transaction()
    transaction.set_data("/jobs", b"lost")
    transaction.check("/jobs", 0)
    assert [type(one) for one in transaction.commit()] == [RolledBackError, BadVersionError]
    assert ann.get("/jobs")[0] == b""

    assert eve.Lock("/lock").acquire()
    assert not bob.Lock("/lock").acquire(blocking=False)
    eve.stop()
    assert bob.Lock("/lock").acquire(timeout=WAIT_SECONDS)
    assert bob.exists("/jobs/mine") is None


@pytest.mark.long
def test_the_recipes_work_across_nodes(clients: list[KazooClient]) -> None:
    ann, bob, _ = clients
    values: list[bytes | None] = []
    members: list[list[str]] = []
    leaders: list[int] = []
    ann.ensure_path("/party")
    ann.DataWatch("/config", lambda data, stat: values.append(data))
    ann.ChildrenWatch("/party", lambda names: members.append(names))
    bob.create("/config", b"new")
    jobs = [b"%d" % number for number in range(30)]
    ann.LockingQueue("/jobs").put_all(jobs)

    def work(client: KazooClient) -> list[bytes]:
        barrier = client.DoubleBarrier("/barrier", 3)
        client.ShallowParty("/party", str(client.client_id[0])).join()
        barrier.enter()
        assert barrier.participating
        counter, waiting, taken = client.Counter("/count"), client.LockingQueue("/jobs"), []
        for _ in range(10):
            counter += 1
            taken.append(waiting.get(WAIT_SECONDS))
            assert waiting.consume()
        client.Election("/election").run(leaders.append, client.client_id[0])
        barrier.leave()
        return taken

    with ThreadPoolExecutor(3) as pool:
        taken = [job for own in pool.map(work, clients) for job in own]
    assert sorted(taken) == sorted(jobs)
    assert len(set(leaders)) == 3
    ann.sync("/")
    assert ann.Counter("/count").value == 30
    eventually(lambda: values == [None, b"new"] and len(members[-1]) == 3)


@pytest.mark.long
def test_lockers_never_overlap_and_keep_their_sessions_while_leaders_die(three: Ensemble) -> None:
    inside, done, turns = threading.Lock(), threading.Event(), [0, 0, 0, 0]
    tokens: list[int] = []

    def contend(number: int) -> None:
        with kazoo(three.hosts(), timeout=10) as client:
            session, lock = client.client_id, client.Lock("/lock")
            while not done.is_set():
                with lock:
                    assert inside.acquire(blocking=False), "two clients hold the lock"
                    tokens.append(client.retry(client.set, "/lock", b"").mzxid)
                    turns[number] += 1
                    inside.release()
            assert client.retry(client.sync, "/") and client.client_id == session

    with ThreadPoolExecutor(4) as pool:
        running = [pool.submit(contend, number) for number in range(4)]

        def progress() -> None:
            least = max(turns) + 5
            eventually(lambda: min(turns) > least or any(one.done() for one in running))

        try:
            for _ in range(4):
                progress()
                leader = three.leader()
                leader.kill()
                progress()
                three.launch(leader)
        finally:
            done.set()
        for one in running:
            one.result()
    assert tokens == sorted(set(tokens))


@pytest.mark.long
def test_a_pipeline_takes_effect_without_gaps_across_a_failover(three: Ensemble) -> None:
    leader = three.leader()
    with zk.Client(three.ports[three.follower()]) as client:
        client.call(zk.create("/n"))
        client.send(*(zk.put("/n", b"%d" % version, version) for version in range(5000)))
        replies = [client.receive()]
        leader.kill()
        with contextlib.suppress(EOFError, ConnectionError):  # it may be dropped in the election
            while len(replies) < 5000:
                replies.append(client.receive())
    assert [(one.xid, one.error) for one in replies] == [(n + 1, 0) for n in range(len(replies))]
    with kazoo(three.hosts(*three.running())) as reader:
        data, stat = reader.get("/n")
    assert int(data) + 1 == stat.version >= len(replies)


@pytest.mark.long
def test_a_session_outlives_an_outage_and_a_silent_one_expires(three: Ensemble) -> None:
    with kazoo(three.hosts(), timeout=4) as client, zk.Client(three.ports[three.nodes[0]]) as mute:
        session = client.client_id
        client.create("/alive", ephemeral=True)
        mute.call(zk.create("/mute", flags=zk.EPHEMERAL))
        three.nodes[0].client().execute_command("CHECKPOINT")
        for node in three.nodes:
            node.kill()
        threading.Event().wait(6)  # the outage, which is longer than the sessions' timeout
        three.launch()
        assert client.retry(client.exists, "/mute")
        eventually(lambda: not client.retry(client.exists, "/mute"), poll_seconds=2)
        assert client.client_id == session
        assert client.exists("/alive")
        with zk.Client(three.ports[three.nodes[1]], mute.session, mute.password) as late:
            assert late.timeout_ms == 0


@pytest.mark.long
def test_a_session_that_moves_closes_its_old_connection(three: Ensemble) -> None:
    first, second, _ = three.ports.values()
    with zk.Client(first) as old:
        old.call(zk.create("/mine", flags=zk.EPHEMERAL))
        with zk.Client(second, old.session, bytes(16)) as impostor:
            assert impostor.timeout_ms == 0
        with zk.Client(second, old.session, old.password) as new:
            assert (new.session, new.call(zk.exists("/mine")).error) == (old.session, 0)
            assert old.is_closed()


@pytest.mark.long
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_node_without_a_majority_drops_its_clients(three: Ensemble, role: str) -> None:
    alone = getattr(three, role)()
    with zk.Client(three.ports[alone]) as client:
        for node in three.nodes:
            if node is not alone:
                node.send(signal.SIGSTOP)
                node.kill()
        assert client.is_closed()
    assert "not currently serving" in zk.word(three.ports[alone], "srvr")
    with pytest.raises((EOFError, ConnectionError)):
        zk.Client(three.ports[alone])


@pytest.mark.long
def test_a_restore_keeps_znodes_ends_sessions_and_repeats_no_number(tmp_path: Path) -> None:
    backup, http = str(tmp_path / "backup"), free_port()
    with ensemble(tmp_path / "old", 1) as old, zk.Client(old.ports[old.nodes[0]]) as client:
        client.call(zk.create("/kept", b"early"))
        command = [sys.executable, "-m", "pyraft_fast", "backup", old.nodes[0].addr, backup]
        subprocess.run(command, check=True, capture_output=True)
        with kazoo(old.hosts()) as late:
            zxid, session = late.set("/kept", b"late").mzxid, late.client_id[0]
    flags = "-l", backup, "--http", f":{http}"
    with ensemble(tmp_path / "new", 1, *flags) as new, kazoo(new.hosts()) as restored:
        assert restored.get("/kept")[0] == b"early"
        assert restored.set("/kept", b"").mzxid > zxid
        assert restored.client_id[0] > session
        with zk.Client(new.ports[new.nodes[0]], client.session, client.password) as stale:
            assert stale.timeout_ms == 0
        with urllib.request.urlopen(f"http://127.0.0.1:{http}/metrics") as page:
            assert 'pyraft_service{name="znodes",service="zookeeper"} 5' in page.read().decode()
        with urllib.request.urlopen(f"http://127.0.0.1:{http}/status.json") as page:
            assert json.load(page)["services"]["zookeeper"]["znodes"] == 5


@pytest.mark.long
def test_the_flag_can_be_added_to_a_running_cluster(tmp_path: Path) -> None:
    made = Ensemble(tmp_path, 3)
    try:
        for node in made.nodes:
            node.flags, later = node.flags[:2], node.flags
            node.start().flags = later
        made.wait_ready()
        for node in made.nodes:
            assert node.stop() == 0
            node.start()
            made.wait_ready()
        with kazoo(made.hosts()) as client:
            assert client.retry(client.create, "/a") == "/a"
    finally:
        made.cleanup()
