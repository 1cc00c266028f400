"""The owner's side: runs the commands of its guests as if they were the program's own."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._entry import unpackb
from pyraft_fast.future import Future
from pyraft_fast.relay.channel import Channel, answer_frame, frame, soon
from pyraft_fast.relay.journal import Follower, Journal
from pyraft_fast.relay.rendezvous import GREETING, PROTOCOL, peer_of
from pyraft_fast.serving.clients.accepting import ClientPort

STATUS_SECONDS: Final = 0.2
CLOSE_SECONDS_MAX: Final = 0.5  # for guests to read their last answers
FACTS: Final = (
    "index", "leader_addr", "leader_nid", "members", "process_id", "snapshot_index", "state",
    "term",
)  # fmt: skip


class Owner:
    """Serves guests from now on. Relay loop only. `resign` stops the node in this process."""

    def __init__(
        self, journal: Journal, listener: socket.socket, server_pid: int, resign: Callable[[], None]
    ) -> None:
        self.journal = journal
        self.engine = journal.engine
        self.greeting = GREETING.pack(PROTOCOL, server_pid)
        self.resign = resign
        self.guests: set[Guest] = set()
        self.is_leaving = False
        self._port = ClientPort(asyncio.get_running_loop(), listener, lambda: Guest(self))
        self._timer: asyncio.TimerHandle | None = None

    def report(self) -> None:
        """Send the node's status now, and regularly as long as there are guests."""
        if self._timer is not None:
            self._timer.cancel()
        if self.guests:
            facts = self.engine.facts()
            status = {name: facts[name] for name in FACTS if name in facts}
            level = self.journal.store.level
            data = frame("status", {**status, "role": self.engine.role, "level": level})
            for guest in self.guests:
                if guest.has_room.is_set():
                    guest.send(data)
            self._timer = asyncio.get_running_loop().call_later(STATUS_SECONDS, self.report)

    def leave(self) -> None:
        """Tell the guests that the errors from now on are worth a retry with the next owner."""
        self.is_leaving = True
        for guest in self.guests:
            guest.send(frame("leaving"))

    async def close(self, ended: tuple[int, str] | None) -> None:
        """Disconnect the guests. With `ended`, an exit status and its reason, they stop too."""
        self._port.stop_accepting()
        for guest in self.guests:
            if ended is not None:
                guest.send(frame("ended", *ended))
            guest.flush()
            guest.transport.close()
        loop = asyncio.get_running_loop()
        until = loop.time() + CLOSE_SECONDS_MAX
        while self.guests and loop.time() < until:
            await asyncio.sleep(0.005)
        self._port.close()


class Guest(Channel):
    """The connection to one guest."""

    def __init__(self, owner: Owner) -> None:
        super().__init__()
        self._owner = owner
        self._calls: dict[int, GuestCall] = {}
        self._follower: Follower | None = None

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if peer_of(transport.get_extra_info("socket"))[1] != os.geteuid():
            transport.abort()
            return
        transport.write(self._owner.greeting)
        self._owner.guests.add(self)
        self._owner.report()
        if self._owner.is_leaving:
            self.send(frame("leaving"))

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._owner.guests.discard(self)
        for call in self._calls.values():
            call.abandon()
        if self._follower is not None:
            self._follower.close()

    def on_submit(self, number: int, prefix: list[Any], words: bytes, offset: int) -> None:
        self._begin(number, self._owner.engine.submit_here([*prefix, *unpackb(words)], offset))

    def on_catch_up(self, number: int) -> None:
        self._begin(number, self._owner.engine.catch_up_here())

    def on_sync(self, number: int) -> None:
        self._follower = self._follower or Follower(self._owner.journal, self)
        self._follower.sync(number)

    def on_interest(self, number: int, is_paused: bool, is_abandoned: bool) -> None:
        call = self._calls.get(number)
        if call is not None:
            call.take_interest(is_paused, is_abandoned)

    def on_resign(self) -> None:
        self._owner.resign()

    def _begin(self, number: int, future: Future) -> None:
        future.add_done_callback(lambda _: soon(self.loop, self._answer, number, future.value))
        self._calls[number] = GuestCall()
        self._calls[number].depend_on(future)

    def _answer(self, number: int, value: Any) -> None:
        del self._calls[number]
        self.send(answer_frame(number, value))


class GuestCall(Future):
    """Stands for a caller in a guest. It passes on whether that caller is still waiting."""

    __slots__ = ()

    def take_interest(self, is_paused: bool, is_abandoned: bool) -> None:
        """Do to the command what the guest has done to its future."""
        if is_abandoned:
            self.abandon()
        elif is_paused != self.is_paused:
            self.is_paused = is_paused
            self._pause_changed()
