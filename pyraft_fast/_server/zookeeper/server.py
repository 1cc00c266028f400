"""The service that accepts ZooKeeper clients. `--zookeeper-port 2181` amounts to this:

server = Server(2181)
Node(..., machines=[Tree], leader_tasks=[server.reap], services=[server])
"""

from __future__ import annotations

import asyncio
import logging
import resource
import socket
import time
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast import __version__
from pyraft_fast._server.zookeeper.connection import LOGIN_SECONDS, ZkConnection
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.reaper import reap
from pyraft_fast._server.zookeeper.tree import Tree
from pyraft_fast.errors import RaftException, StartError

if TYPE_CHECKING:
    from pyraft_fast import Node

logger = logging.getLogger(__name__)

VERSION: Final = f"3.8.0-pyraft-fast-{__version__}"  # clients choose features by the first part
FILES_FREE: Final = 80  # descriptors that are left to the node itself
BACKLOG: Final = 511
CHECK_SECONDS: Final = 0.1  # between two checks of the leader
LEADERLESS_CHECKS: Final = 5  # in a row before clients are dropped; an election takes fewer
REPORT_SECONDS: Final = 0.5  # the pings of this time share one write
WARN_SECONDS: Final = 10.0  # between two warnings about clients


class Server:
    """One node's ZooKeeper port. All of it runs in the event loop of the node's services."""

    name = "zookeeper"
    node: Node
    tree: type[Tree]
    _loop: asyncio.AbstractEventLoop
    _listener: socket.socket

    def __init__(self, port: int) -> None:
        self._port = port
        self.mirror = TreeMirror(self._drop_clients, self._session_changed)
        self.connections: set[ZkConnection] = set()
        self.holders: dict[int, ZkConnection] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._handshakes = 0  # of TLS, under way
        self._session_id = 0
        self._silent_until = 0.0

    # Called by the node

    async def start(self, node: Node) -> None:
        """Open the port. Raises StartError."""
        self.node, self.tree, self._loop = node, node[Tree], asyncio.get_running_loop()
        host = node.settings.bind_host
        try:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            self._listener = socket.create_server(
                (host, self._port), family=family, backlog=BACKLOG
            )
        except OSError as error:
            raise StartError(
                f"cannot listen on --zookeeper-port {self._port}: {error.strerror}"
            ) from None
        self._listener.setblocking(False)
        self._spawn(self.mirror.follow(node.changes(Tree)))
        self._spawn(self._accept())
        self._spawn(self._report_sessions())
        self._spawn(self._watch_leader())
        node.log_info(f"serves ZooKeeper clients at {host}:{self._port}")

    async def stop(self) -> None:
        """Close the port and the connections. Their sessions go on."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._listener.close()
        self._drop_clients()

    def facts(self) -> dict[str, int]:
        """Numbers for the metrics and the status page."""
        return {
            "connections": len(self.connections),
            "sessions": len(self.mirror.sessions),
            "znodes": len(self.mirror.znodes),
            "watches": self.mirror.watches.count,
        }

    async def reap(self, node: Node, token: int) -> None:
        """The leader task. It moves to the service's event loop, where the mirror lives."""
        work = reap(self.tree, self.mirror, self.sync)
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    # Background tasks

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            logger.error("a task of the ZooKeeper port failed", exc_info=task.exception())
            self.node.fail("its ZooKeeper port cannot go on; see the lines above", 1)

    async def _accept(self) -> None:
        while True:
            try:
                client, _ = await self._loop.sock_accept(self._listener)
            except OSError as error:
                self.warn(f"cannot accept a ZooKeeper client: {error.strerror}")
                await asyncio.sleep(CHECK_SECONDS)
            else:
                self._spawn(self._admit(client))
                await asyncio.sleep(0)

    async def _admit(self, client: socket.socket) -> None:
        """Apply the node's rules for new clients: their number, protected mode and TLS."""
        files_max, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        most = min(self.node.settings.clients_max, files_max // 2)
        self._handshakes += 1
        try:
            if len(self.connections) + self._handshakes > most:
                raise RaftException(f"this node has reached its limit of {most:,} connections")
            if client.fileno() >= files_max - FILES_FREE:  # all lower numbers are in use
                raise RaftException("this node is close to its limit of open files")
            self.node.check_peer(client)
            context = self.node.tls_context()
            await self._loop.connect_accepted_socket(
                lambda: ZkConnection(self), client, ssl=context,
                ssl_handshake_timeout=None if context is None else LOGIN_SECONDS,
            )  # fmt: skip
        except (RaftException, OSError) as error:
            self.warn(f"refused a ZooKeeper client: {error}")
            client.close()
        finally:
            self._handshakes -= 1

    async def _report_sessions(self) -> None:
        """Tell the leader whose clients are alive."""
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            active = [id for id, holder in self.holders.items() if holder.is_active]
            for connection in list(self.connections):
                connection.is_active = False
                connection.review()
            try:
                if active:
                    await self.tree.touch(active)
            except RaftException as error:  # the clients must not believe that they are safe
                self.warn(f"closed all ZooKeeper connections: {error}")
                self._drop_clients()

    async def _watch_leader(self) -> None:
        """Without a majority the mirror goes stale, so clients must try another node."""
        misses = 0
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            misses = 0 if self.node.leader else misses + 1
            if misses >= LEADERLESS_CHECKS:
                for holder in list(self.holders.values()):
                    holder.abort()

    # Called by the mirror

    def _drop_clients(self) -> None:
        for connection in list(self.connections):
            if connection.session_id or self.node.shutdown_flag:
                connection.abort()

    def _session_changed(self, id: int) -> None:
        if id in self.holders:
            self.holders[id].check_session()

    # Called by connections

    async def sync(self) -> None:
        """Wait until the mirror has every acknowledged write. Raises Unavailable."""
        await self.node.catch_up()  # the read alone could be stale, with `--reads local`
        await self.mirror.reach(await self.tree.last_zxid())

    def new_session_id(self) -> int:
        """Like zxids, session ids follow the clock, so that a restored cluster repeats none."""
        self._session_id = max(self._session_id, self.mirror.zxid, time.time_ns() // 1000) + 1
        return self._session_id

    def answer_word(self, word: bytes) -> str:
        """Answer a four-letter word. It carries no password, so most need an open node."""
        if word == b"ruok":
            return "imok"
        if word == b"envi":
            return f"Environment:\nzookeeper.version={VERSION}\n"
        if word not in (b"srvr", b"mntr") or not self._is_info_public():
            return f"{word.decode()} is not executed because it is not in the whitelist.\n"
        if not self.node.leader or self.mirror.zxid < 0:
            return "This ZooKeeper instance is not currently serving requests\n"
        facts, mode = self.facts(), "leader" if self.node.is_leader else "follower"
        if word == b"srvr":
            return (
                f"Zookeeper version: {VERSION}\nConnections: {facts['connections']}\n"
                f"Zxid: {self.mirror.zxid:#x}\nMode: {mode}\nNode count: {facts['znodes']}\n"
            )
        shown = {
            "version": VERSION, "server_state": mode, "znode_count": facts["znodes"],
            "num_alive_connections": facts["connections"], "watch_count": facts["watches"],
            "global_sessions": facts["sessions"],
        }  # fmt: skip
        return "".join(f"zk_{name}\t{value}\n" for name, value in shown.items())

    def _is_info_public(self) -> bool:
        try:
            return self.node.login().may_run("info")
        except RaftException:
            return False

    def warn(self, text: str) -> None:
        """Log a problem with a client, at a limited rate."""
        if time.monotonic() >= self._silent_until:
            self._silent_until = time.monotonic() + WARN_SECONDS
            self.node.log_warn(text)
