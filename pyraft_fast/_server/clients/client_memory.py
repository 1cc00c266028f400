"""Enforces `maxmemory-clients`, so that what clients hold cannot make a cache evict its keys."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._loggers import get_logger
from pyraft_fast._server.clients import subscriptions

if TYPE_CHECKING:
    from pyraft_fast._server.clients.connection import Connection

logger = get_logger(__name__)

WARN_AGAIN_SECONDS: Final = 60.0
WORD_BYTES: Final = 64  # what a parsed word takes beyond its text


def unsent_bytes(client: Connection) -> int:
    """The output that waits for a client to read it."""
    transport = client.transport
    return 0 if transport is None else len(client.out) + int(transport.get_write_buffer_size())


def held_bytes(client: Connection) -> int:
    """The memory that disconnecting a client would free."""
    if client.transport is None:
        return 0
    words, size = client.input.parser.unfinished
    for command in client.input.held:
        words += len(command)
        size += sum(map(len, command))
    size += unsent_bytes(client) + client.input.parser.pending + words * WORD_BYTES
    size += sum(map(len, getattr(client.dispatch_table, "prefixes", ())))  # of a `TrackedClient`
    watched = client.front.watching.by_client.get(client)
    for part in (client.transaction, watched, subscriptions.find(client)):
        size += getattr(part, "nbytes", 0)
    return int(size)


class ClientMemory:
    """Disconnects the clients that hold the most memory while all together exceed the limit.

    `clients` holds the connections by id. Loop thread only.
    """

    def __init__(
        self, clients: Mapping[int, Connection], stats: Any, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._clients = clients
        self._stats = stats
        self._loop = loop
        self.bytes_max = 0  # 0 sets no limit
        self._estimate_bytes = 0  # the last total, plus the large replies since then
        self._evicted: set[int] = set()  # their buffers are free once they have left `clients`
        self._warned_at = -WARN_AGAIN_SECONDS

    def grew(self, size: int) -> None:
        """A client is behind with reading. One turn can produce gigabytes, so check at once."""
        self._estimate_bytes += size
        if self._estimate_bytes > self.bytes_max:
            self.enforce()

    def enforce(self) -> bool:
        """Disconnect clients until the others are within the limit.

        Returns whether the buffers of such clients still await their release by the event loop.
        """
        self._estimate_bytes = 0
        if not self.bytes_max:
            return False
        # As in Redis, exempt clients do not count either. The links between groups are exempt.
        sizes = {
            client: size
            for client in self._clients.values()
            if (size := held_bytes(client))
            and client.info.is_evictable
            and client.last_command != "raft.link"
        }
        total = sum(sizes.values())
        for client in sorted(sizes, key=sizes.__getitem__, reverse=True):
            if total <= self.bytes_max:
                break
            total -= sizes[client]
            self._evict(client, sizes[client])
        self._estimate_bytes = total
        self._evicted = {number for number in self._evicted if number in self._clients}
        return bool(self._evicted)

    def _evict(self, client: Connection, size: int) -> None:
        client.abort()
        self._evicted.add(client.id)
        self._stats.evicted += 1
        if self._loop.time() - self._warned_at >= WARN_AGAIN_SECONDS:
            self._warned_at = self._loop.time()
            logger.warning(
                "client %s closed: it holds %s bytes, and clients together exceed "
                "maxmemory-clients; evicted_clients in INFO counts any others",
                client.info.peer,
                f"{size:,}",
            )
