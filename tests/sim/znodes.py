"""ZooKeeper clients, whose sessions move from node to node. Each node runs the real server."""

import asyncio
import io
import struct
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._server.zookeeper import reaper
from pyraft_fast._server.zookeeper.connection import ZkConnection
from pyraft_fast._server.zookeeper.server import Server
from pyraft_fast._server.zookeeper.tree import Tree
from pyraft_fast._server.zookeeper.wire import Code
from pyraft_fast._server.zookeeper.znodes import identity_of
from pyraft_fast.future import Future
from pyraft_fast.machines import _changes
from tests.e2e.zookeeper import protocol as zk
from tests.sim.kinds import Kind

if TYPE_CHECKING:
    from tests.sim.machine import Machine

TIMEOUT_SECONDS: Final = 4.0  # the shortest that a server grants
PATIENCE_SECONDS: Final = 1.0
LOGIN, OWN_IDENTITY = "default:shared", "ann:secret"
CREATOR_ALL: Final = [(31, "auth", "")]


def without_threads() -> Iterator[tuple[object, str, Any]]:
    """Replacements for the server's one thread, and for the slack that only lengthens a run."""

    def at_once(function: Any, name: str) -> Future:
        done = Future()
        done.set(function())
        return done

    yield _changes, "in_thread", at_once
    yield reaper, "FOLLOWER_GRACE_MS", reaper.GRACE_MS


class PortlessServer(Server):
    def _listen(self, host: str, port: int) -> None:
        self._listener = io.BytesIO()  # something to close


class Link(asyncio.Transport):
    """A client's connection, and the server's transport. Its messages take no time."""

    def __init__(self, machine: Machine) -> None:
        super().__init__({"peername": ("10.9.9.9", 1)})
        self._process, self._harness = machine.serving, machine.world.harness
        self._frames: asyncio.Queue[bytes] = asyncio.Queue()
        self._is_closed = False
        self._connection = ZkConnection(machine.zookeeper)
        self._process.soon(self._connection.connection_made, self)

    async def ask(self, frame: bytes) -> bytes:
        """The reply, or b"" if none comes. The connection is of no use after that."""
        self._process.soon(self._arrive, zk.blob(frame))
        waiting = self._harness.after(PATIENCE_SECONDS, self._frames.put_nowait, b"")
        reply = await self._frames.get()
        waiting.cancel()
        if not reply:
            self._process.soon(self.close)
        return reply

    def _arrive(self, data: bytes) -> None:
        if not self._is_closed:
            self._connection.data_received(data)

    def write(self, data: Any) -> None:
        while data:
            end = 4 + int.from_bytes(data[:4], "big")
            self._harness.soon(self._frames.put_nowait, bytes(data[4:end]))
            data = data[end:]

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._process.soon(self._connection.connection_lost, None)
            self._harness.soon(self._frames.put_nowait, b"")

    abort = close

    def is_closing(self) -> bool:
        return self._is_closed

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...


class Sessions(Kind):
    """One client that stays, and one that falls silent after its first ephemeral znode."""

    name = "zookeeper"
    machine = Tree

    def begin(self) -> None:
        self.kept: list[str] = []  # persistent znodes whose creation was acknowledged
        self.abandoned: list[str] = []
        self.spawn(self._work(stays=True))
        if not self.is_calm:
            self.spawn(self._work(stays=False))

    async def _work(self, stays: bool) -> None:
        world, session, password, seen_at, mine = self.simulation.world, 0, bytes(16), 0.0, ""
        while await self.think(0.02):
            ups = [one for one in self.simulation.machines.values() if one.is_up and one.zookeeper]
            if not ups:
                continue
            link, asked_at = Link(self.random.choice(ups)), world.now
            hello = struct.pack("!iqiq", 0, 0, int(TIMEOUT_SECONDS * 1000), session)
            if not (reply := await link.ask(hello + zk.blob(password))):
                continue
            if not struct.unpack_from("!ii", reply)[1]:
                silence = (world.now - seen_at) * (1 + self.simulation.shape.drift)
                self.require(silence >= TIMEOUT_SECONDS, "a session does not end early", silence)
                session, password, mine = 0, bytes(16), ""
                continue
            session, password = struct.unpack_from("!q", reply, 8)[0], reply[20:36]
            seen_at, mine = asked_at, await self._use(link, mine, stays)
            if mine and not stays:
                self.abandoned.append(mine)
                return

    async def _use(self, link: Link, mine: str, stays: bool) -> str:
        """Work until the connection ends. Returns the session's ephemeral znode, if it has one."""

        async def call(request: Any) -> int | None:
            reply = await link.ask(zk.encode(request))
            return struct.unpack_from("!i", reply, 12)[0] if reply else None

        for credentials in (LOGIN, OWN_IDENTITY):
            if await call(zk.auth(credentials)) is None:
                return mine
        while (stays or not mine) and await self.think(0.1):
            path = "/" + self.next_name().replace(" ", "-")
            code = await call(zk.create(path, flags=0 if mine else zk.EPHEMERAL, acl=CREATOR_ALL))
            if code == 0 and mine:
                self.kept.append(path)
                if not (reply := await link.ask(zk.encode(zk.get_acl(mine)))):
                    break
                code = struct.unpack_from("!i", reply, 12)[0]
                self.require(code != Code.NO_NODE, "a live session keeps its znodes", mine)
                own = zk.entries([(31, "digest", identity_of(OWN_IDENTITY))])
                self.require(
                    bool(code) or reply[16:].startswith(own), "a login is no creator", mine
                )
            elif code == 0:
                mine = path
            if code is None:
                break
        return mine

    async def settle(self) -> None:
        while {*self.abandoned} & self._paths():  # `Kinds` limits the time
            await asyncio.sleep(0.25)

    def judge(self) -> None:
        self.require({*self.kept} <= self._paths(), "no znode is lost", self.kept)

    def _paths(self) -> set[str]:
        members = self.simulation.members()
        return {
            path
            for one in members
            for path in one.host.store.databases.enter("zookeeper.znodes").data
        }
