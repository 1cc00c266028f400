"""Carries published messages, and elements that must be put back, to other groups.

The node that received a PUBLISH forwards it once its own group has committed it. Each group gets
the messages of one node in order, and at most once.
"""

import asyncio
import secrets
from collections import deque
from typing import Final

from pyraft_fast._base.limits import FORWARD_BYTES_MAX, FORWARD_SECONDS_MAX, KIB
from pyraft_fast._native._entry import packb
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._store.words import Words
from pyraft_fast.errors import SURELY_NOT, RaftException
from pyraft_fast.future import Future

BATCH_BYTES: Final = 256 * KIB
MESSAGE_BYTES: Final = 128  # charged for each message besides its text
RETRY_SECONDS: Final = 0.1


class Backlog:
    """The messages that wait for one group."""

    def __init__(self) -> None:
        self.messages: deque[list[str]] = deque()
        self.size = 0

    def add(self, message: list[str]) -> bool:
        """Append a message if there is room."""
        size = self.size + MESSAGE_BYTES + sum(map(len, message))
        if size <= FORWARD_BYTES_MAX:
            self.messages.append(message)
            self.size = size
        return size <= FORWARD_BYTES_MAX

    def take(self) -> list[list[str]]:
        """Remove the next batch."""
        batch, before = [], self.size
        while self.messages and before - self.size < BATCH_BYTES:
            batch.append(self.messages.popleft())
            self.size -= MESSAGE_BYTES + sum(map(len, batch[-1]))
        return batch


class Forwarder:
    """Sends messages and elements on to other groups. Loop thread only."""

    def __init__(self, local_node: LocalNode, links: Links) -> None:
        self.dropped = 0  # messages, counted once for each group that may have missed them
        self._local_node, self._links = local_node, links
        self._backlogs: dict[int, Backlog] = {}
        self._sender = secrets.token_hex(8)
        self._serial = self._writes = 0

    @property
    def is_idle(self) -> bool:
        """Whether everything has been passed on."""
        return not (self._backlogs or self._writes)

    def publish(self, channel: str, text: str) -> None:
        """A PUBLISH is being applied."""
        router = self._local_node.router
        if router.state is None or not router.store.channels.broadcaster.is_own():
            return
        for group in router.state.directory.groups.keys() - {router.state.number}:
            if group not in self._backlogs:
                self._backlogs[group] = Backlog()
                self._local_node.spawn(self._drain(group, self._backlogs[group]))
            self.dropped += not self._backlogs[group].add([channel, text])

    async def _drain(self, group: int, backlog: Backlog) -> None:
        try:
            while batch := backlog.take():
                if not await self._deliver(group, packb(batch)):
                    self.dropped += len(batch) + len(backlog.messages)
                    return
        finally:
            del self._backlogs[group]

    async def _deliver(self, group: int, messages: bytes) -> bool:
        serial = self._serial = self._serial + 1
        until = self._local_node.loop.time() + FORWARD_SECONDS_MAX
        while self._local_node.loop.time() < until:
            try:
                await self._links.call(group, "publish", self._sender, serial, messages)
            except RaftException:
                await asyncio.sleep(RETRY_SECONDS)
            else:
                return True
        return False

    def put_back(self, words: Words, target: int) -> Future:
        """Return an element whose client has left, although its slot has moved since the pop."""
        self._writes += 1
        return self._local_node.spawn(self._write(words, target))

    async def _write(self, words: Words, target: int) -> None:
        router = self._local_node.router
        slot = router.slot_of_write(words)
        try:
            while not self._local_node.is_stopped:
                try:
                    group = router.topology.owners[slot]
                    await self._links.call(group, "write", packb(words), target)
                except SURELY_NOT:
                    await asyncio.sleep(RETRY_SECONDS)
                else:
                    return
        finally:
            self._writes -= 1
