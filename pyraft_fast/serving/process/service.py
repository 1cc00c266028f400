"""The serving loop: a shard and its front, from the first client to the last.

The front is the port with its connections, and the commands of this process; `desk` is where both
go in. Everything here runs in one thread and nothing waits.
"""

from __future__ import annotations

import asyncio
import socket
import time
from functools import partial
from typing import Any, Final

from pyraft_fast.errors import ConfigError
from pyraft_fast.future import Future
from pyraft_fast.serving.callbacks import Callbacks
from pyraft_fast.serving.clients import connection_commands, removal
from pyraft_fast.serving.clients.connection import Herald
from pyraft_fast.serving.clients.dispatch import Call, Desk
from pyraft_fast.serving.clients.door import Door
from pyraft_fast.serving.clients.permissions import Permissions
from pyraft_fast.serving.clients.ports import Ports
from pyraft_fast.serving.clients.silence import close_silent
from pyraft_fast.serving.clients.subscribing import close_all
from pyraft_fast.serving.clients.switching import Switching
from pyraft_fast.serving.clients.tracking import Tracking
from pyraft_fast.serving.clients.waiting import Waits
from pyraft_fast.serving.clients.watching import Watching
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.process.exposed import refuse_stranger
from pyraft_fast.serving.process.stopping import Stopping, refusal
from pyraft_fast.serving.replica.inner import Inner
from pyraft_fast.serving.replica.shard import Shard, Spawn
from pyraft_fast.settings import Settings
from pyraft_fast.storage import names
from pyraft_fast.worker.commands.once import NAME as ONCE
from pyraft_fast.worker.commands.once import Once
from pyraft_fast.worker.data.agreement import SYSTEM_OFFSET

STATUS_SECONDS: Final = 1.0


class Service(Shard):
    """Loop thread only, but for plain reads of facts."""

    waits: Waits
    _listener: socket.socket
    _secured: socket.socket | None

    def __init__(
        self,
        host: Host,
        settings: Settings,
        callbacks: Callbacks,
        loop: asyncio.AbstractEventLoop,
        spawn: Spawn,
    ) -> None:
        super().__init__(host, settings, callbacks, loop, spawn, connection_commands.COMMANDS)
        self.front = self.desk = Desk(
            host,
            self.rows,
            self.proposer,
            self.gate,
            self.dirty,
            settings.password,
            loop.call_soon_threadsafe,
            self._settle_soon,
        )
        self.desk.holder = self.guard.holder
        self.desk.refuses = lambda peer: refuse_stranger(settings, self.desk.lets_in, peer)
        self.desk.slow_log.choose(settings)
        inner = Inner(host, self.rows, lambda: self.applier)
        self.desk.watching = Watching(self.desk, self.versions, lambda: self.applier, inner)
        path = names.joined(settings.folder, names.users_name(host.nid))
        self.door = Door(host.store.databases.users, path)
        host.store.databases.users.are_current.clear()
        self.desk.permissions = Permissions(
            self.desk,
            self.door,
            lambda: self.role.serving,
            self.versions,
            lambda: self.applier,
            connection_commands.describe,
        )
        host.store.databases.once = Once(host.store, partial(inner.carry, ONCE))
        host.store.channels.is_own = lambda: self.applier.ops is not None
        herald = Herald(self.desk)
        host.store.channels.tell, host.store.channels.deliver = herald.tell, herald.deliver
        changes = host.store.changes
        changes.tracking = Tracking(lambda: self.applier, changes.switched)
        self.switching = Switching(host.store.channels, host.nid, settings.sentinel_name)
        self.waits = self.rows.waits = Waits(loop, self.desk)
        self.status: dict[str, Any] = {}
        self.born = time.monotonic()
        self.stopped = Future(("stop",))
        self.all_stop = False  # with this node every other one of the cluster
        self._ports: Ports | None = None
        self._stop: Stopping | None = None

    def start(self, listener: socket.socket, secured: socket.socket | None = None) -> None:
        """Start consensus; clients are let in when it is ready and the data is loaded.

        `secured` listens for those with TLS, where that is another port.
        """
        self._listener, self._secured = listener, secured
        for name in self.rows.hidden():
            self.host.log_warn(
                f"handler {name!r} is never called by clients: {name} concerns their connection; "
                "give it another name"
            )
        self.begin()

    def take_settings(self) -> None:
        """They have changed, by CONFIG SET or by the program."""
        self.desk.slow_log.choose(self.settings)
        self.host.store.changes.choose_events(self.settings.notify_events)
        self.memory.look()

    # Of Shard

    def currency_changed(self) -> None:
        if self.is_current:
            self.door.open(self.applier.members.cluster or self.cluster)
            self.desk.permissions.review()
        else:
            self.door.save()
            self.host.store.databases.users.are_current.clear()

    def open(self) -> None:
        if not self.is_current:
            self.door.begin(self.cluster)
        try:
            self._ports = Ports(self.loop, self.desk, self.settings, self._listener, self._secured)
        except OSError as error:
            self.fail(f"the client port cannot be served: {error.strerror}", 1)
        except ConfigError as error:  # a file has changed since the node began to start
            self.fail(str(error), 1)
        else:
            self.started.set(True)
        self.refresh_status()

    def take_role(self, role: str) -> None:
        removal.take_role(self.desk, role, self.drain_to_removal)
        self.switching.take_role(self.role)

    def pass_by(self) -> None:
        close_all(self.host, "it goes on behind a snapshot, without the messages before that")

    def write_ahead(self, words: list[Any]) -> None:
        call = Call(words, SYSTEM_OFFSET, Future(words))
        self.proposer.write_ahead(call, words, SYSTEM_OFFSET)

    def ended(self) -> None:
        if self._stop is not None:
            self._stop.over()

    # Requests of this process

    @property
    def handling(self) -> bool:
        """Whether a handler runs now, so that commands of this thread come from it."""
        return self.applier.applying or self.desk.alone or self.desk.reading

    def call(self, call: Call) -> None:
        """An in-process command."""
        if self.is_ending:
            call.finish(refusal())
        else:
            self.desk.take_call(call)

    # Every second

    def refresh_status(self) -> None:
        """Keep the status that INFO shows no older than a second."""
        if self.is_stopping:
            return
        if self.consensus is not None:
            self.ask_status(self._status_came)
        self.second_passed()
        self.desk.second_passed()
        self.door.save()
        if self._ports is not None:
            self._ports.second_passed()
        self.desk.watching.second_passed()
        close_silent(self.desk.clients.values(), self.desk.clock, self.settings.idle_seconds_max)
        self.loop.call_later(STATUS_SECONDS, self.refresh_status)

    def _status_came(self, status: dict[str, Any]) -> None:
        self.status = status
        self.clocks.take_status(status)
        self.switching.take_members(self.applier.members.members)
        self.switching.take_status(status.get("peers", []))

    def stop(self, seconds: float) -> None:
        """Stop in order, see `stopping`, within about `seconds`; `stopped` is set at the end."""
        if not self.is_stopping:
            self.is_stopping = True
            self.door.save()
            self._stop = Stopping(self, self._ports)
            self._stop.begin(seconds)
