"""The service that accepts ZooKeeper clients. `--zookeeper-port 2181` amounts to this:

Node(..., machines=[Tree], services=[Server(2181)])
"""

import asyncio
import contextlib
import resource
import socket
import time
from collections.abc import Awaitable, Coroutine
from typing import Any, Final

from pyraft_fast import Node
from pyraft_fast._config.address import for_both_families
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.zookeeper.connection import AGAIN_SECONDS, LOGIN_SECONDS, ZkConnection
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.monitoring import Traffic, answer_word
from pyraft_fast._server.zookeeper.reaper import Reaper
from pyraft_fast._server.zookeeper.tree import NoSession, Tree
from pyraft_fast.errors import ConfigError, Denied, RaftException, StartError, Unavailable

__all__ = ["Server", "Tree"]  # a node imports nothing else of this package

logger = get_logger(__name__)

BACKLOG_BYTES: Final = 256 * 1024 * 1024  # of changes; the largest request causes a tenth of that
FILES_FREE: Final = 80  # descriptors that are left to the node itself
BACKLOG: Final = 511
CHECK_SECONDS: Final = 0.1  # between two checks of the leader
LEADERLESS_CHECKS: Final = 5  # in a row before clients are dropped; an election takes fewer
REPORT_SECONDS: Final = 0.5  # the pings of this time share one write
WARN_SECONDS: Final = 10.0  # between two warnings of one kind
WRONG_GROUP: Final = (
    "the ZooKeeper port is closed, because this node is in a group other than 0; "
    "leave out --zookeeper-port"
)


class Server:
    """One node's ZooKeeper port. All of it runs in the event loop of the node's services."""

    name = "zookeeper"
    node: Node
    tree: type[Tree]
    _loop: asyncio.AbstractEventLoop
    _reaper: Reaper

    def __init__(self, port: int) -> None:
        self._port = port
        self._listener: socket.socket | None = None
        self.mirror = TreeMirror(self._session_changed)
        self.connections: set[ZkConnection] = set()
        self.holders: dict[int, ZkConnection] = {}
        self.unreported: dict[int, float] = {}
        self._reporting: dict[int, float] = {}  # the part of those that is on its way
        self.closed = Traffic()
        self._tasks: set[asyncio.Task[None]] = set()
        self._handshakes = 0  # of TLS, under way
        self._session_id = 0
        self._silent_until: dict[str, float] = {}

    # Called by the node

    async def start(self, node: Node) -> None:
        """Open the port. Raises StartError."""
        self.node, self._loop = node, asyncio.get_running_loop()
        try:
            self.tree, self._reaper = (
                node[Tree],
                Reaper(node, self.mirror, self.sync, self._attempt),
            )
        except ConfigError:
            node.log_warn(WRONG_GROUP)
            return
        self._listen(node.settings.bind_host, self._port)
        self._spawn(self._follow_tree())
        self._spawn(self._reaper.count())
        self._spawn(self._reaper.expire())
        self._spawn(self._report_sessions())
        self._spawn(self._review_clients())
        self._spawn(self._watch_leader())
        self._spawn(self._watch_group())

    def _listen(self, host: str, port: int) -> None:
        is_alone = len(self.node.settings.binds) == 1  # then `::` takes IPv4 too, as for Redis
        if is_alone:
            host = for_both_families(host)
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            self._listener = socket.create_server(
                (host, port),
                family=family,
                backlog=BACKLOG,
                dualstack_ipv6=is_alone and host == "::",
            )
        except OSError as error:
            reason = error.strerror
            raise StartError(f"cannot listen on --zookeeper-port {port}: {reason}") from None
        self._listener.setblocking(False)
        self._spawn(self._accept(self._listener))
        self.node.log_info(f"serves ZooKeeper clients at {host}:{port}")

    async def stop(self) -> None:
        """Close the port and the connections. Their sessions go on."""
        others = [task for task in self._tasks if task is not asyncio.current_task()]
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        if self._listener is not None:
            self._listener.close()
        for connection in list(self.connections):
            connection.abort()

    def facts(self) -> dict[str, int]:
        """Numbers for the metrics and the status page."""
        return {
            "connections": len(self.connections),
            "sessions": len(self.mirror.sessions),
            "znodes": len(self.mirror.znodes),
            "watches": self.mirror.watches.count,
        }

    # Background tasks

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None and self._has_tree():
            logger.error("a task of the ZooKeeper port failed", exc_info=task.exception())
            self.node.fail("its ZooKeeper port cannot go on; see the lines above", 1)

    async def _attempt(self, write: Awaitable[object]) -> bool:
        """Await a write of our own, and return whether it has succeeded. Raises only Unavailable.

        A write that fails here would fail on every node. If that ended them, the Redis port and the
        program would be gone too.
        """
        try:
            await write
        except Unavailable:
            raise
        except NoSession:  # its client has come back, or another node was faster
            return False
        except Exception as error:
            self.warn("a write of the ZooKeeper port has failed", repr(error))
            return False
        return True

    def _has_tree(self) -> bool:
        """Whether this node may run the tree. Like all machines, it runs only in group 0."""
        try:
            self.node[Tree]
        except ConfigError:
            return False
        return True

    async def _watch_group(self) -> None:
        """Close the port if the log puts this node in another group. That group needs its vote."""
        while self._has_tree():
            await asyncio.sleep(CHECK_SECONDS)
        await self.stop()
        self.node.log_warn(WRONG_GROUP)

    async def _follow_tree(self) -> None:
        """Keep the mirror current.

        The mirror takes the cluster's id from its first read, and sessions are stamped with it.
        With `--reads local`, that read would succeed before a new node has learned the id.
        """
        while True:
            with contextlib.suppress(Unavailable):
                await self.node.catch_up()
                break
            await asyncio.sleep(AGAIN_SECONDS)
        await self.mirror.follow(self.node.changes(Tree, backlog_bytes=BACKLOG_BYTES))

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                client, _ = await self._loop.sock_accept(listener)
            except OSError as error:
                self.warn("cannot accept a ZooKeeper client", error.strerror)
                await asyncio.sleep(CHECK_SECONDS)
            else:
                self._spawn(self._admit(client))
                await asyncio.sleep(0)

    def _is_stranger(self, client: socket.socket) -> bool:
        try:
            self.node.check_peer(client)
        except Denied:
            return True
        return False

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

            is_stranger = self._is_stranger(client)
            context = self.node.tls_context()
            await self._loop.connect_accepted_socket(
                lambda: ZkConnection(self, is_stranger),
                client,
                ssl=context,
                ssl_handshake_timeout=None if context is None else LOGIN_SECONDS,
            )
        except (RaftException, OSError) as error:
            self.warn("refused a ZooKeeper client", error)
            client.close()
        finally:
            self._handshakes -= 1

    async def _report_sessions(self) -> None:
        """Tell all nodes whose clients are alive. That write also empties the tree's journal."""
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            self._reporting, self.unreported = self.unreported, {}
            try:
                if self._reporting or (self.mirror.has_journal and self.node.leader):
                    await self.tree.touch([*self._reporting])
            except Exception as error:  # see `_attempt`
                self.warn("cannot report which ZooKeeper clients are alive", error)
                self.unreported.update(self._reporting)
            self._reporting = {}

    async def _review_clients(self) -> None:
        """Close a connection before its session can expire without the client's knowledge.

        With a timeout of 30 s, a client pings at 0 s and at 10 s. If only the first ping reaches
        the log, the session ends at 31 s. So the client is sent to another node at 25 s.
        """
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            for connection in list(self.connections):
                connection.review()
            for id, since in (self.unreported | self._reporting).items():
                session, waited_ms = self.mirror.sessions.get(id), (self._loop.time() - since) * 1e3
                if session and id in self.holders and waited_ms > session.timeout_ms / 2:
                    self.holders[id].abort()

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

    def has_timed_out(self, id: int) -> bool:
        """Whether a session's timeout has passed, so that it is about to expire."""
        return self._reaper.has_timed_out(id)

    def end_session(self, id: int, epoch: int) -> None:
        """Close a session whose client has asked for that, and has not waited for the reply."""

        async def close() -> None:
            while id in self.mirror.sessions:
                with contextlib.suppress(Unavailable):
                    await self._attempt(self.tree.close(id, epoch))
                    return
                await asyncio.sleep(AGAIN_SECONDS)

        self._spawn(close())

    def answer_word(self, word: bytes, is_stranger: bool) -> str:
        """Answer a four-letter word."""
        clients = [connection.traffic for connection in self.connections]
        return answer_word(word.decode(), is_stranger, self.node, self.mirror, clients, self.closed)

    def warn(self, topic: str, details: object) -> None:
        """Log a problem with a client, at a limited rate for each topic."""
        if self._loop.time() >= self._silent_until.get(topic, 0.0):
            self._silent_until[topic] = self._loop.time() + WARN_SECONDS
            self.node.log_warn(f"{topic}: {details}")
