"""The rules of sessions, on virtual time: whole servers without sockets, on a test cluster."""

import asyncio
import functools
import io
import selectors
import struct
from collections.abc import Callable, Coroutine
from typing import Any
from unittest.mock import Mock

import pytest

from pyraft_fast._server.snapshots.remains import survey
from pyraft_fast._server.zookeeper import server as servers
from pyraft_fast._server.zookeeper.connection import ZkConnection
from pyraft_fast._server.zookeeper.editor import Editor
from pyraft_fast._server.zookeeper.tree import Session, Tree
from pyraft_fast.errors import TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines import _changes as followers
from pyraft_fast.machines._feed import feed
from pyraft_fast.testing import Cluster
from tests.e2e.zookeeper import protocol as zk
from tests.unit.tools.copies import repair

MOMENT = 0.01


class JumpingSelector(selectors.SelectSelector):
    """Advances a clock instead of waiting."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "the test would wait forever"
        self.now += timeout
        return []


class PortlessServer(servers.Server):
    def _listen(self, host: str, port: int) -> None:
        self._listener = io.BytesIO()  # something to close


class Client(asyncio.Transport):
    """Is the transport of its own connection."""

    def __init__(self, server: servers.Server) -> None:
        super().__init__({"peername": ("127.0.0.1", 1)})
        self.frames: list[bytes] = []
        self.is_closed = False
        self.connection = ZkConnection(server)
        self.connection.connection_made(self)

    def write(self, data: Any) -> None:
        while data:
            end = 4 + int.from_bytes(data[:4], "big")
            self.frames.append(bytes(data[4:end]))
            data = data[end:]

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.connection.connection_lost, None)

    abort = close

    def is_closing(self) -> bool:
        return self.is_closed

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...

    def send(self, *requests: zk.Request) -> None:
        self.connection.data_received(b"".join(zk.blob(zk.encode(one)) for one in requests))

    async def call(self, *requests: zk.Request) -> list[int]:
        """The error codes of the replies."""
        self.frames.clear()
        self.send(*requests)
        await asyncio.sleep(MOMENT)
        return [struct.unpack_from("!i", frame, 12)[0] for frame in self.frames]

    async def ping_for(self, seconds: int) -> None:
        for _ in range(seconds):
            if not self.is_closed:
                self.send(zk.PING)
            await asyncio.sleep(1)

    def events(self) -> list[tuple[int, str]]:
        notifications = (frame for frame in self.frames if frame.startswith(zk.number(-1)))
        return [(frame[19], frame[28:].decode()) for frame in notifications]


class SessionCluster:
    """Nodes 1 and 2 have a port, and node 3 has none. Node 1 leads."""

    def __init__(self, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cluster, self.patch = cluster, monkeypatch.setattr
        self.servers = {1: PortlessServer(0), 2: PortlessServer(0)}

    async def run(self, test: Callable[[SessionCluster], Coroutine[Any, Any, None]]) -> None:
        for number, server in self.servers.items():
            await server.start(self.cluster._replica(number).node)
        try:
            await test(self)
        finally:
            for server in self.servers.values():
                await server.stop()
        assert not any(server.node.exit_reason for server in self.servers.values())

    async def connect(
        self, node: int = 1, session: int = 0, password: bytes = bytes(16), timeout_ms: int = 4000
    ) -> Any:
        client: Any = Client(self.servers[node])
        hello = struct.pack("!iqiq", 0, 0, timeout_ms, session) + zk.blob(password)
        client.connection.data_received(zk.blob(hello))
        await asyncio.sleep(MOMENT)
        if client.frames:
            _, client.timeout_ms, client.session = struct.unpack_from("!iiq", client.frames[0])
            client.password = client.frames[0][20:]
        return client

    async def owner(self, node: int = 1, timeout_ms: int = 4000) -> Any:
        """A client with the ephemeral znode /mine."""
        client = await self.connect(node, timeout_ms=timeout_ms)
        assert await client.call(zk.create("/mine", flags=zk.EPHEMERAL)) == [0]
        return client

    async def locked_out_owner(self) -> Any:
        """An owner that has just been disconnected, because its password was removed."""
        client = await self.owner(2)
        self.cluster.node.propose(["acl", "setuser", "default", ">new"])
        await client.ping_for(1)
        assert client.is_closed
        return client

    def has(self, path: str = "/mine") -> bool:
        return path in self.servers[1].mirror.znodes

    def refuse(self, node: int, command: str) -> Callable[[], None]:
        """Refuse a node's calls of a command, until the returned function is called."""
        server = self.servers[node]
        tree = server.tree

        class Refusing:
            def __getattr__(self, name: str) -> Any:
                async def call(*arguments: Any) -> Any:
                    if name == command and server.tree is self:
                        raise TryAgain("not now")
                    return await getattr(tree, name)(*arguments)

                return call

        server.tree = Refusing()
        return lambda: setattr(server, "tree", tree)


def at_once(function: Callable[[], Any], name: str) -> Future:
    done = Future()
    done.set(function())
    return done


def virtual(test: Callable[[SessionCluster], Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @functools.wraps(test, updated=())
    def run(monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(followers, "in_thread", at_once)
        selector, cluster = JumpingSelector(), Cluster(Tree)
        loop = asyncio.SelectorEventLoop(selector)
        loop.time = lambda: selector.now
        try:
            loop.run_until_complete(SessionCluster(cluster, monkeypatch).run(test))
        finally:
            loop.close()
            cluster.close()

    del run.__wrapped__  # or pytest would look for a fixture `world`
    return run


@virtual
async def test_only_its_password_resumes_a_session(world: SessionCluster) -> None:
    first = await world.owner()
    for password in (bytes(16), b"", first.password[:-1]):
        impostor = await world.connect(2, first.session, password)
        assert (impostor.timeout_ms, impostor.is_closed, first.is_closed) == (0, True, False)
    second = await world.connect(2, first.session, first.password)
    assert (second.session, await second.call(zk.exists("/mine"))) == (first.session, [0])
    assert first.is_closed


@virtual
async def test_a_restored_cluster_resumes_no_session(world: SessionCluster) -> None:
    first = await world.owner()
    world.servers[2].mirror.cluster += 1
    assert (await world.connect(2, first.session, first.password)).timeout_ms == 0


@virtual
async def test_no_request_is_answered_before_a_returning_client_has_logged_in(
    world: SessionCluster,
) -> None:
    first = await world.locked_out_owner()
    for request in (zk.PING, zk.exists("/mine"), zk.create("/a")):
        stale = await world.connect(2, first.session, first.password)
        assert await stale.call(zk.auth("default:old")) == [0]  # a login may still follow
        assert (await stale.call(request), stale.is_closed) == ([], True)
    current = await world.connect(2, first.session, first.password)
    assert await current.call(zk.auth("ann:a"), zk.auth("default:new"), zk.PING) == [0, 0, 0]
    await current.ping_for(10)
    assert (world.has(), current.is_closed) == (True, False)


@pytest.mark.parametrize("node", [1, 2])
def test_a_client_without_a_login_is_disconnected_before_its_session_expires(
    node: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise it would still work under its lock when the next client gets that."""

    @virtual
    async def keep_reconnecting(world: SessionCluster) -> None:
        client = first = await world.locked_out_owner()
        clock, connected_at = asyncio.get_running_loop().time, 0.0
        while world.has():
            assert clock() < 7, "the session stays alive without a login"
            if client.is_closed:
                client = await world.connect(node, first.session, first.password)
            if client.frames and not client.is_closed:
                connected_at = clock()
            await asyncio.sleep(0.05)
        assert 3 < connected_at < clock() - 0.5
        assert (await world.connect(node, first.session, first.password)).timeout_ms == 0

    keep_reconnecting(monkeypatch)


@virtual
async def test_a_client_without_a_login_hears_at_once_that_its_session_has_ended(
    world: SessionCluster,
) -> None:
    first = await world.locked_out_owner()
    earlier, later = [await world.connect(2, first.session, first.password) for _ in range(2)]
    assert (earlier.is_closed, later.is_closed) == (True, False)
    world.cluster[Tree].close(first.session, 1)
    await asyncio.sleep(MOMENT)
    assert later.is_closed


@virtual
async def test_timeouts_are_kept_within_their_bounds(world: SessionCluster) -> None:
    given = [(await world.connect(timeout_ms=ms)).timeout_ms for ms in (-1, 5000, 10**9)]
    assert given == [4000, 5000, 600_000]


@virtual
async def test_a_session_lives_while_it_pings_and_expires_on_time(world: SessionCluster) -> None:
    client = await world.owner(2)
    await client.ping_for(20)
    await asyncio.sleep(3)  # its timeout has just passed
    assert (world.has(), client.is_closed) == (True, False)
    await asyncio.sleep(2.3)
    assert (world.has(), client.is_closed) == (False, True)
    assert (await world.connect(1, client.session, client.password)).timeout_ms == 0


@virtual
async def test_the_last_ping_of_a_lost_connection_counts(world: SessionCluster) -> None:
    client = await world.owner(2)
    await asyncio.sleep(3)
    client.send(zk.PING)
    client.close()
    await asyncio.sleep(4)
    assert world.has()


@virtual
async def test_a_resumed_session_gets_its_whole_timeout(world: SessionCluster) -> None:
    first = await world.owner()
    await asyncio.sleep(3.9)
    await world.connect(2, first.session, first.password)
    await asyncio.sleep(4)
    assert world.has()


@pytest.mark.long
@virtual
async def test_many_sessions_expire_together(world: SessionCluster) -> None:
    for id in range(1, 1201):
        world.cluster[Tree].open(id, Session(b"", 4000, 0))
    await asyncio.sleep(4)
    assert len(world.servers[1].mirror.sessions) == 1200
    await asyncio.sleep(2)
    assert not world.servers[1].mirror.sessions


@virtual
async def test_an_outage_drops_clients_and_does_not_count(world: SessionCluster) -> None:
    client = await world.owner()
    await asyncio.sleep(3)
    with world.cluster.cut(2, 3):
        await asyncio.sleep(1)
        assert client.is_closed
        await asyncio.sleep(60)
    await asyncio.sleep(4)
    assert world.has()
    await asyncio.sleep(3)
    assert not world.has()


@virtual
async def test_time_starts_over_with_a_leader_even_if_it_has_no_port(world: SessionCluster) -> None:
    await world.owner()
    await asyncio.sleep(3)
    world.cluster.node.request_transfer("3").get()
    await asyncio.sleep(6)
    assert world.has()
    await asyncio.sleep(2.3)
    assert not world.has()


@virtual
async def test_a_close_takes_effect_at_once_even_if_its_client_is_gone(
    world: SessionCluster,
) -> None:
    client = await world.owner(2)
    assert await client.call(zk.CLOSE) == [0]
    assert (world.has(), client.is_closed) == (False, True)
    for before in ([], [zk.put("/mine", b"")]):
        client = await world.owner(2)
        allow = world.refuse(2, "close")
        client.send(*before, zk.CLOSE)
        client.connection.connection_lost(None)
        await asyncio.sleep(0.2)
        allow()
        await asyncio.sleep(0.2)
        assert not world.has()


@virtual
async def test_a_client_is_sent_away_only_when_its_session_is_in_danger(
    world: SessionCluster,
) -> None:
    brief, patient = await world.owner(2), await world.connect(2, timeout_ms=30_000)
    allow = world.refuse(2, "touch")
    await asyncio.gather(brief.ping_for(1), patient.ping_for(1))
    assert not brief.is_closed
    await asyncio.sleep(2)
    assert (brief.is_closed, world.has()) == (True, True)
    await patient.ping_for(10)
    allow()
    await patient.ping_for(40)
    assert not patient.is_closed


@virtual
async def test_a_write_that_is_refused_for_a_moment_is_sent_again(world: SessionCluster) -> None:
    client = await world.connect(2)
    allow = world.refuse(2, "execute")
    assert await client.call(zk.create("/a")) == []
    allow()
    await asyncio.sleep(1)
    assert (world.has("/a"), len(client.frames), client.is_closed) == (True, 1, False)


@virtual
async def test_a_bulk_write_drops_nobody_and_hides_no_event(world: SessionCluster) -> None:
    world.patch(feed, "FEED_CHANGES_MAX", 10)
    writer, watcher = await world.connect(1), await world.connect(2)
    await watcher.call(zk.add_watch("/", True))
    paths = [f"/{number}" for number in range(50)]
    await writer.call(zk.multi(*map(zk.create, paths)), zk.multi(*map(zk.delete, paths)))
    assert watcher.events() == [(event, path) for event in (1, 2) for path in paths]
    assert not (writer.is_closed or watcher.is_closed)


@virtual
async def test_after_a_gap_watchers_hear_of_its_net_effect(world: SessionCluster) -> None:
    writer, watcher, moved = await world.connect(1), await world.connect(2), await world.connect(2)
    await writer.call(*map(zk.create, ["/again", "/changed", "/gone", "/same"]))
    await watcher.call(zk.add_watch("/", True), zk.children("/", True))
    node, tree = world.servers[2].node, world.cluster[Tree]
    writes = zk.delete("/again"), zk.create("/again"), zk.put("/changed", b"1"), zk.delete("/gone")
    tree.execute(writer.session, 1, [], *map(zk.encode, writes))
    tree.resume(moved.session, 1)
    node.machines.feed.replaced()
    await asyncio.sleep(MOMENT)
    assert watcher.events()[:3] == [(2, "/gone"), (2, "/again"), (1, "/again")]
    assert sorted(watcher.events()[3:]) == [(3, "/changed"), (4, "/")]
    assert (watcher.is_closed, moved.is_closed) == (False, True)


@virtual
async def test_ttl_nodes_and_containers_go_when_they_are_due(world: SessionCluster) -> None:
    client = await world.connect(timeout_ms=600_000)
    made = ["/due", "/parent", "/renewed", "/later"]
    creates = [zk.create_ttl(path, 99_000 if path == "/later" else 10_000) for path in made]
    containers = [zk.create(path, flags=zk.CONTAINER) for path in ("/used", "/unused")]
    children = zk.create("/parent/a"), zk.create("/used/a"), zk.delete("/used/a")
    assert set(await client.call(*creates, *containers, *children)) == {0}
    world.cluster.pass_time(9)
    await client.call(zk.put("/renewed", b""))
    world.cluster.pass_time(2)
    await asyncio.sleep(11)
    names = world.servers[1].mirror.children["/"]
    assert names == {"zookeeper", "parent", "renewed", "later", "unused"}


@virtual
async def test_a_failing_write_ends_no_node_and_spares_other_sessions(
    world: SessionCluster,
) -> None:
    remove, attempts = Editor.remove, []

    def fail_for_mine(editor: Editor, path: str) -> None:
        if path == "/mine":
            attempts.append(path)
            raise KeyError(path)
        remove(editor, path)

    world.patch(Editor, "remove", fail_for_mine)
    owner, other = await world.owner(), await world.connect()
    await other.call(zk.create("/other", flags=zk.EPHEMERAL))
    world.servers[1].end_session(owner.session, 1)
    await asyncio.sleep(12)
    assert world.has("/mine") and not world.has("/other")
    assert 2 <= len(attempts) <= 5
    world.patch(Editor, "remove", remove)
    await asyncio.sleep(6)
    assert not world.has("/mine")


@virtual
async def test_a_session_ends_although_a_repair_has_deleted_its_znodes(
    world: SessionCluster,
) -> None:
    client = await world.connect()
    await client.call(zk.create("/locks"), zk.create("/locks/a", flags=zk.EPHEMERAL))
    with pytest.MonkeyPatch.context() as patch:  # as in release 0.12
        patch.delattr(Tree, "__raft_instead_of_repair__")
        repair(world.cluster, "delete", "zookeeper", "znodes", "/locks/a", "/locks")
    await asyncio.sleep(6)
    assert not world.servers[1].mirror.sessions


@virtual
async def test_the_path_of_a_deleted_znode_soon_leaves_the_state(world: SessionCluster) -> None:
    def has_remains() -> bool:
        store = world.cluster.node.store
        return any("ZooKeeper" in one.text for one in survey(store, Mock(state=None), [], 0)[1])

    client = await world.owner()
    await asyncio.sleep(1)
    await world.servers[1].tree.close(client.session, 1)  # no client is left to report on
    assert "/mine" in world.cluster.send("raft.state", "zookeeper") and has_remains()
    await asyncio.sleep(1)
    assert "/mine" not in world.cluster.send("raft.state", "zookeeper") and not has_remains()
