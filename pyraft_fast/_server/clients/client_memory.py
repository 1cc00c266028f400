"""Enforces `maxmemory-clients`, the limit on the memory of all clients together.

Clients' buffers count toward `maxmemory`. A thousand slow clients could each stay within their own
limit (`buffer_limits`), and still make a cache evict its keys. So we disconnect clients instead.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.clients.interfaces import Client

logger = get_logger(__name__)

WARN_AGAIN_SECONDS: Final = 60.0


class ClientMemory:
    """Disconnects the clients that hold the most memory while all together exceed the limit.

    `clients` holds the connections by id. Loop thread only.
    """

    def __init__(
        self,
        clients: Mapping[int, Client],
        loop: asyncio.AbstractEventLoop,
        *,
        on_evicted: Callable[[], None],
    ) -> None:
        self._clients = clients
        self._on_evicted = on_evicted
        self._loop = loop
        self.bytes_max = 0  # 0 sets no limit
        self._estimate_bytes = 0  # the last total, plus the large replies since then
        self._evicted: set[int] = set()  # their buffers are free once they have left `clients`
        self._warned_at = -WARN_AGAIN_SECONDS

    def limit_to(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max

    def grew(self, size: int) -> None:
        """Count `size` more bytes of output for a slow client, and enforce the limit if needed.

        This cannot wait for a periodic check, because one turn can produce gigabytes. Measuring all
        clients each time would be slow, so we do it only when an estimate passes the limit.
        """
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

        # Clients with CLIENT NO-EVICT and nodes of other groups are never disconnected. As in
        # Redis, their memory does not count toward the total either.
        sizes = {
            client: size
            for client in self._clients.values()
            if (size := client.held_bytes())
            and client.info.is_evictable
            and not client.is_group_link()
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

    def _evict(self, client: Client, size: int) -> None:
        client.abort()
        self._evicted.add(client.id)
        self._on_evicted()
        if self._loop.time() - self._warned_at >= WARN_AGAIN_SECONDS:
            self._warned_at = self._loop.time()
            logger.warning(
                "client %s closed: it holds %s bytes, and clients together exceed "
                "maxmemory-clients; evicted_clients in INFO counts any others",
                client.info.peer,
                f"{size:,}",
            )
