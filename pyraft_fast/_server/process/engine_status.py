"""What any thread may know of a node: before its start, while it runs, or in another process."""

import ssl
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol, cast

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.spec import built_in
from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._ipc.os_threads import wait_for_event
from pyraft_fast._server.clients.browsing.keys import search_step
from pyraft_fast._server.clients.browsing.slow_commands import rows_of
from pyraft_fast._server.clients.slow_log import RECENT_MINUTES
from pyraft_fast._server.cluster.roles import NO_ROLE
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import NOBODY, Members
from pyraft_fast._server.process import node_status, usage
from pyraft_fast._server.process.engine_calls import EngineCalls
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.process.serving_thread import ServingThread
from pyraft_fast.errors import TryAgain, WrongPass
from pyraft_fast.future import Future

INFO_SECONDS_MAX: Final = 1.0  # that another thread waits for the loop to gather INFO


class ProgramMachines(Protocol):
    """The part of `node.machines` that is used here. The server may not import its class."""

    @property
    def versions(self) -> MachineVersions: ...
    def preview(self, name: str, part: str, offset: int, key: str | None) -> object: ...


class MachineHost(Protocol):
    """A host that has machines, as every `RaftNode` does."""

    machines: ProgramMachines


class EngineStatus:
    """Answers from the node that gets our calls, and never waits long for its serving thread."""

    def __init__(self, host: Host, thread: ServingThread, calls: EngineCalls) -> None:
        self._host = host
        self._thread = thread
        self._calls = calls
        self.reloading = ""  # see `report_reload`

    def report_reload(self, reason: str) -> None:
        """Fail the readiness probe with `reason` while the web server reloads; "" ends that."""
        self.reloading = reason

    @property
    def liveness_problem(self) -> str:
        """Why the liveness probe fails, or ""."""
        return self.hung if self._thread.running else "the node has stopped"

    def _reported(self) -> dict[str, Any] | None:
        """The node's INFO fields, if it is in another process."""
        # A node that runs here reports its own state, even while `remote` holds calls back. In a
        # forked child, `running` is merely inherited, so test `loop` too.
        remote = (
            None
            if self._thread.loop is not None and self._thread.running
            else self._calls.elsewhere()
        )
        return None if remote is None else remote.status

    @property
    def role(self) -> str:
        """leader, follower, candidate, learner, joining or removed."""
        if (info := self._reported()) is not None:
            return str(info.get("role", NO_ROLE.role))
        service = self._thread.service
        return service.replica.role.role if service is not None else NO_ROLE.role

    @property
    def leader(self) -> str:
        if (info := self._reported()) is not None:
            return str(info.get("leader_nid", ""))
        service = self._thread.service
        return service.replica.role.leader_nid if service is not None else ""

    @property
    def term(self) -> int:
        if (info := self._reported()) is not None:
            return int(info.get("term", 0))
        service = self._thread.service
        return service.replica.role.term if service is not None else 0

    @property
    def applied_index(self) -> int:
        if (info := self._reported()) is not None:
            return int(info.get("index", 0))
        service = self._thread.service
        return service.applier.index if service is not None else 0

    @property
    def snapshot_index(self) -> int:
        """Index of the newest snapshot (0: none)."""
        if (info := self._reported()) is not None:
            return int(info.get("snapshot_index", 0))
        service = self._thread.service
        return service.saving.index if service is not None else 0

    @property
    def members(self) -> Members:
        """The membership as of the last entry applied in this process, even if `remote` is set."""
        service = self._thread.service
        return service.applier.members if service is not None else NOBODY

    def cluster(self) -> int:
        """The id of the cluster whose changes `node.changes` reports, or 0 if not known yet."""
        remote = self._calls.elsewhere()
        return self.members.cluster if remote is None else remote.cluster()

    @property
    def started_ms(self) -> int:
        """The time of this start, in epoch milliseconds."""
        service = self._thread.service
        return service.replica.started_ms if service is not None else 0

    @property
    def hung(self) -> str:
        """Describe the write in which the serving thread is stuck, or return ""."""
        service = self._thread.service
        return service.replica.machines.hung if service is not None else ""

    def info(self) -> dict[str, Any]:
        """The fields for INFO; see `_commands.admin.info`."""
        if (reported := self._reported()) is not None:
            return {**node_status.gather(self._host, self._thread.settings, None), **reported}
        return node_status.gather(self._host, self._thread.settings, self._thread.service)

    def fetch_info(self) -> dict[str, Any]:
        """`info` for any thread. The serving loop gathers it, since that walks the loop's data."""
        if not self._thread.ident or self._thread.in_loop() or self._thread.in_direct_read():
            return self.info()
        fields: dict[str, Any] = {}
        is_gathered = threading.Event()

        def gather() -> None:
            fields.update(self.info())
            is_gathered.set()

        self._calls.soon(gather)
        if wait_for_event(is_gathered, INFO_SECONDS_MAX):
            return fields
        return self.info()  # the loop is stuck in a command, or waits for the caller's `data_lock`

    def cluster_info(self) -> dict[str, Any]:
        """The few fields of `info` that say who leads, and who the members are."""
        if (reported := self._reported()) is not None:
            return reported
        return node_status.gather_cluster(self._thread.service)

    def observe(self) -> Future:
        """Gather the figures for monitoring, on the serving loop."""
        future = Future(("observe",))
        gather = partial(usage.gather, self._host, self._thread.settings)
        return self._calls.in_loop_soon(future, lambda service: future.set(gather(service)))

    def preview(self, machine: str, part: str, offset: int, key: str | None) -> Future:
        """Read some of a machine's state; see `machines._preview`."""
        host = cast(MachineHost, self._host)
        return self._calls.read_here(
            "status page", partial(host.machines.preview, machine, part, offset, key)
        )

    def search_keys(self, login: str, database: int, pattern: str) -> Callable[[int, int], Future]:
        """Return `step(cursor, count)`, which finds keys that a user may read, one step at a time.

        See `browsing.keys`.
        """
        search = partial(search_step, self._host.store, login, database, pattern)
        position = (0, 0)
        read = self._calls.repeated_read("status page", lambda: search(*position))

        def step(cursor: int, count: int) -> Future:
            nonlocal position
            position = cursor, count
            return read()

        return step

    def slow_commands(self, login: str) -> Future:
        """List the slowest recent commands for a user; see `browsing.slow_commands`."""
        future = Future(("slow commands",))

        def gather(service: NodeService) -> None:
            catalogue = Catalogue(self._host.worker_map[0].table)
            user = users_of(self._host.store).known.get(login)
            rows = rows_of(service.front.slow_log.slowest.at(time.time()), catalogue, user)
            least_us = self._thread.settings.slow_us
            future.set({"commands": rows, "least_ms": least_us / 1000, "minutes": RECENT_MINUTES})

        return self._calls.in_loop_soon(future, gather)

    def may_call(self, name: str, words: list[str]) -> bool:
        """Whether this user may run a built-in command. It is neither run nor counted."""
        user = users_of(self._host.store).known.get(name)
        return user is not None and user.denial(built_in(words), words) is None

    def may_see_all_data(self, name: str) -> bool:
        """Whether this user may see texts that can quote any key or value."""
        user = users_of(self._host.store).known.get(name)
        return user is not None and user.may_see_all_data

    def accepts(self, name: str, password: str) -> bool:
        """Whether this is the user's password. Ask `knows_users` first."""
        try:
            users_of(self._host.store).check(name, password)
        except WrongPass:
            return False
        return True

    @property
    def is_starting(self) -> bool:
        """Whether `start` is waiting for the node to load its data."""
        service = self._thread.service
        return service is not None and not service.state.started.done()

    def knows_users(self, words: list[str]) -> bool:
        """Whether the node knows enough of the users to say who may run this command.

        Users are replicated, so a node that is behind may still have a revoked password. Until it
        has caught up, we go by its saved copy of the users, if that is good enough for clients.
        """
        service = self._thread.service
        if service is None or not service.state.started.done():
            return False
        return service.availability.is_current or (
            service.startup_access.has_copy and service.startup_access.allows(words)
        )

    def tls_context(self) -> ssl.SSLContext | None:
        """The context for a new TLS client, or None without `--tls-port`. Raises TryAgain."""
        if not self._thread.settings.tls_port:
            return None
        ports = None if self._thread.service is None else self._thread.service.ports
        if ports is None:
            raise TryAgain("the node is not running in this process, so it has no certificate")
        return ports.tls_context()

    def reset_stats(self) -> None:
        if self._thread.service is not None:
            self._thread.service.front.stats.reset()
            self._thread.service.replica.reset_stats()
            self._host.store.changes.reset_stats()
            self._host.store.databases.reset_stats()
