"""`RaftNode`, the public interface: identity, data, handlers, callbacks and requests.

The node owns everything that user code may touch (`data`, `worker`, callbacks). It leaves sockets
and Raft to its engine: the thread that serves clients and applies the log, backed by the consensus
process. Any thread may call these methods. However, a handler must not wait for a write on its own
node; `request` reports that as an error instead of hanging.

Run a node in a `with` or `async with` block, or call `start`, and later `shutdown` and `join`.
While it runs, only write handlers may change `data`, and they must do the same on every node.
A machine is a class whose fields are replicated, and whose marked methods are commands.

The base classes in `_node` have the methods that start and stop a node, and `DataView` has `data`.
"""

import json
import socket
import ssl
import threading
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from random import Random
from typing import Any

from pyraft_fast._calling.commands import CommandCall
from pyraft_fast._calling.methods import MachineCalls, OrderedSender, Waiting
from pyraft_fast._calling.operation import TIMEOUT_SECONDS
from pyraft_fast._calling.program import ProgramSender, RetryingCalls
from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.denials import PASSWORD, TOPLEVEL
from pyraft_fast._commands.acl.login import Login
from pyraft_fast._commands.acl.scope import run_checked
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin.config import change_settings, show_settings
from pyraft_fast._commands.handlers import numbers
from pyraft_fast._commands.handlers.calls import HandlerRun
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.table import table_of
from pyraft_fast._config.address import address_of, parse_address
from pyraft_fast._config.settings import Settings
from pyraft_fast._node.optional_parts import with_optional_parts
from pyraft_fast._node.peer import Peer
from pyraft_fast._node.sending import Sending
from pyraft_fast._node.signature import arguments_of
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.protected_mode import refuse_stranger
from pyraft_fast._server.process.restore import import_if_free, locate
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast._server.tasks.supervisor import TaskSupervisor
from pyraft_fast._store.codes import DATABASE, KEYLESS
from pyraft_fast._store.mistakes import InnerWrite
from pyraft_fast.errors import (
    ConfigError,
    CrossSlot,
    NoPerm,
    RaftException,
    StartError,
    TryAgain,
    WrongPass,
    own,
)
from pyraft_fast.future import Future
from pyraft_fast.log import read_later
from pyraft_fast.machines._changes import Changes, Condition, until
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._feed.feed import Position, read_position
from pyraft_fast.machines._machines import Machines
from pyraft_fast.read_level import parse_level
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker, Worker

REQUEST_SECONDS = 10.0  # pyraft's timeout; the engine answers much sooner
LEVELS_KEPT = 16  # results of `reading` and `retrying`


class RaftNode(Sending):
    """One member of a replicated state machine.

    `nid` names the node (1 to 128 printable bytes). `addr` is the "ip:port" at which others reach
    it; nodes talk to each other on port + 1. `ensemble` maps the other members' ids to their
    addresses, and `worker` replaces the default handler tables. See `Settings` for the remaining
    arguments. Raises ConfigError for invalid values.

    Port 0 picks a free port, which you then find in `addr`. If each worker of a web server starts a
    node that you have created yourself, set `is_shared = True` first.
    """

    @arguments_of(Settings)
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        settings = self.settings = with_optional_parts(Settings(*args, **kwargs))
        self.nid = settings.nid
        self.addr = settings.addr
        self.ip, self.port = parse_address(settings.addr)
        self.ensemble = dict(settings.ensemble or {})
        self.overwrite_peer = settings.overwrite_peer
        self.args: Any = None
        super().__init__()

        self.data_lock = threading.RLock()
        self.worker: Worker = settings.worker
        if self.worker is None:
            self.worker = MergedWorker(None, BaseWorker(), RedisWorker())
        self.worker_map: dict[int, Worker] = {0: self.worker}
        self.worker.handler.update(table_of(settings.handlers))
        self.worker.init_node(self)

        self.machines = Machines(
            self,
            in_direct_read=lambda: self.engine.thread.in_direct_read(),
            cluster=lambda: self.engine.status.cluster(),
            is_drill=settings.drill,
        )
        self._machine_calls: dict[str | float | None, Any] = {}  # by read level or timeout
        self.engine = Engine(self, self.settings)
        self.engine.calls.report_early_calls_to(self._remind_of_start)
        self.machines.add(*settings.machines)
        self._feed = self.machines.feed
        self._sender = ProgramSender(self)

        self._supervisor = TaskSupervisor(
            self, self.engine.calls.submit, settings.leader_tasks, self._is_in_later_group
        )
        if self._supervisor:
            self.machines.add(TaskLock)
            self.engine.report_events_to(self._supervisor.wake)

    # Calls to machines

    def __getitem__[M: Machine](self, machine: type[M]) -> type[M]:
        """The commands of a machine: `await node[Orders].add("a", "pen", 3)`.

        A call is sent as soon as you make it, in your OpenTelemetry trace. Several tasks can await
        it. If nobody does and it fails, the error is logged.
        """
        return (self._machine_calls.get(None) or self.reading(None))[machine]

    @property
    def sync(self) -> Waiting:
        """Blocking calls to machines: `node.sync[Orders].add("a", "pen", 3)`."""
        return self.reading(None).sync

    def reading(self, level: str | None) -> MachineCalls:
        """Calls whose reads have their own level: `await node.reading("lease")[Orders].get("a")`.

        None is the node's level. Raises ConfigError for an unknown one.
        """
        calls: MachineCalls | None = self._machine_calls.get(level)
        if calls is None:
            wanted = None if level is None else parse_level(level)
            if len(self._machine_calls) >= LEVELS_KEPT:
                self._machine_calls.clear()
            ask = self._ask if wanted is None else partial(self._ask, level=wanted)
            calls = self._machine_calls[level] = MachineCalls(lambda kind: self._find(kind), ask)
        return calls

    def retrying(self, timeout: float = TIMEOUT_SECONDS) -> RetryingCalls:
        """Calls that outlast a failover: `await node.retrying(5)[Orders].add("a", "pen", 3)`.

        They are retried for `timeout` seconds, as a client's are, and a write takes effect once.
        For a handler or a Redis command, write `await node.retrying().call("incr", "visits")`, or
        in a thread, `node.retrying().sync.call("incr", "visits")`.

        `timeout` limits how long the cluster may be unavailable, and not how long a command may
        wait. To limit the whole call, use `asyncio.wait_for`. A write must take effect in the first
        three quarters of `timeout`, so choose 20 to wait out an outage of 15 seconds.
        """
        is_number = isinstance(timeout, (int, float))
        calls: RetryingCalls | None = self._machine_calls.get(timeout) if is_number else None
        if calls is None:
            if len(self._machine_calls) >= LEVELS_KEPT:
                self._machine_calls.clear()
            calls = RetryingCalls(self._find, self._ask, self._retry, timeout)
            self._machine_calls[timeout] = calls
        return calls

    def ordered(self) -> OrderedSender:
        """Calls that run in the order in which you make them, even if you await none of them.

        With `calls = node.ordered()`, `calls[Orders].ship("a")` runs after an earlier
        `calls[Orders].add("a", "pen", 3)`, and not at all if the cluster fails that call.
        """
        return OrderedSender(self._find, self._ask)

    # Commands and handlers

    def call(self, *words: object) -> Any:
        """Run a command with the words that a client would send, and raise any error.

        In a handler, a built-in command runs at once, as with `redis.call` in a script. Elsewhere
        this waits for the answer, like `request`. OK is True, and scores are floats. An element
        of a list, or a value of a hash, may be a record: a list, tuple or dict, which is copied.

        Strings come back as `str`, even if you have stored bytes. To get those, use
        `reply.encode("utf-8", "surrogateescape")`.
        """
        reply = self.store.tracker.call(HandlerRun, self, words)
        if reply is not NotImplemented:
            return reply
        command = CommandCall(words)
        return command.take(self.propose(command.words))

    def request(self, *cmd: Any, strict: bool = False) -> Any:
        """Run a command and wait for its value.

        An error is returned as a falsy value, or raised if `strict` is set. Unlike `call`, this
        keeps the types of its arguments, so keys, fields and members must be `str`. A write that
        a handler sends always raises.
        """
        try:
            return self.propose(cmd)
        except RaftException as error:
            if strict or (isinstance(error, InnerWrite) and self.engine.calls.in_handler()):
                raise
            is_about_keys = isinstance(error, CrossSlot) or (
                isinstance(error, NoPerm) and self.command_gate.scope is not None
            )
            if is_about_keys and self.store.tracker.runs_handler():
                raise  # as a falsy value, it would pass for a missing key
            is_value = not self.engine.thread.in_loop() or self.store.behaviour.guards_handlers
            return own(error, is_value)

    def request_async(self, *cmd: Any) -> Future:
        """Run a command; the Future can be waited for, awaited, or given a callback."""
        self._check_types(cmd, 0)
        return self.engine.calls.submit(cmd)

    def propose(self, cmd: Any, worker_offset: int = 0, async_run: bool = False) -> Any:
        """Run a command through the log or as a read, depending on its flags.

        Returns its value or raises its error. With `async_run`, returns a Future instead.
        """
        self._check_types(cmd, worker_offset)
        future = self.engine.calls.submit(cmd, worker_offset, not async_run)
        return future if async_run else future.get(REQUEST_SECONDS)

    @property
    def random(self) -> Random:
        """A random generator for handlers. For a given command it is the same on every node.

        Its numbers can be predicted, so do not use it for secrets. For an id, write
        `uuid.UUID(int=node.random.getrandbits(128), version=4)`.
        """
        return self.engine.thread.random

    def get_handler_func(self, name: str, worker_offset: int = 0) -> Callable[..., Any] | None:
        """The function of a command, or None."""
        entry = self.get_handler(name, worker_offset)
        if entry is None:
            return None
        function: Callable[..., Any] = entry[0] if isinstance(entry, (list, tuple)) else entry
        if name.lower() in SPECS:
            self.store.tracker.guard.check_command(name)
        if self.store.tracker.runs_handler():  # elsewhere it may be meant for a table
            function = numbers.checked(name, function)
            router = self.command_gate.router
            if router is not None and name.lower() in SPECS:
                function = partial(router.run_function, SPECS[name.lower()], function)
            scope = self.command_gate.scope
            spec = scope and self.worker_map[worker_offset].table.resolve(name)
            if spec is not None:
                function = partial(run_checked, self, scope, spec, function)
        return function

    # Waiting

    def changes[M: Machine](
        self,
        machine: type[M],
        since: Position | str | None = None,
        *,
        lazy: bool = False,
        backlog_bytes: int = 0,
    ) -> Changes[M]:
        """Follow a machine's changes: `async for change in node.changes(Orders)`.

        The first change holds the whole state, unless the node still has all changes after `since`.
        With `lazy`, the dicts of that state are read-only mappings that decode items on access.
        With `backlog_bytes`, the node keeps up to that much of what this reader has yet to read.

        To start from now, pass `await node.position()` as `since`. To resume after a restart, call
        this with `since` before you start the node. After a migration, you get the whole state
        instead. The changes of one command are consecutive. A web worker without the node keeps a
        copy of all machines in memory for this, and the indexes of the dicts that it selects from.
        """
        if not self.engine.thread.running and self.engine.calls.remote is None:
            self._feed.keep()
        position = None if since is None else read_position(since)
        read = partial(self._read_machine, machine)
        return Changes(self.machines, machine, read, position, lazy, backlog_bytes)

    def position(self) -> Future:
        """Await this for the current `Position`, to follow only later changes with `since`.

        It is a read, so it comes after every acknowledged write, and can raise Unavailable.
        """
        return self._read_machine(Machine, "position", self._feed.position)

    def until[M: Machine, T](
        self, machine: type[M], condition: Callable[[M], T], seconds: float | None = None
    ) -> Condition[T]:
        """Wait until a condition is true: `await node.until(Jobs, lambda jobs: jobs.done)`.

        The condition runs like a `@read` whenever the machine changes. Returns its value, or raises
        TimeoutError after `seconds`. In a thread, call `get()` on the result.
        """
        read = partial(self._read_machine, machine)
        return until(read, self.machines, machine, condition, seconds)

    def catch_up(self) -> Future:
        """Await this to wait until the node has every acknowledged write, at any read level.

        Raises Unavailable if it cannot reach a majority.
        """
        return self.engine.calls.catch_up()

    # Managing the node and its cluster

    @property
    def index(self) -> int:
        """Index of the last applied log entry."""
        return self.engine.status.applied_index

    @property
    def peers(self) -> dict[str, Peer]:
        """The other members by id; a copy."""
        return self.get_peers()

    def add_node(self, nid: str, addr: str) -> bool:
        """Add a running node that is waiting to join. Returns False if that is refused."""
        return self._change_members("add", nid, addr)

    def del_node(self, nid: str) -> bool:
        """Remove a member permanently. Returns False if that is refused."""
        return self._change_members("remove", nid, "")

    def _change_members(self, op: str, nid: str, addr: str) -> bool:
        try:
            self.engine.requests.change(op, nid, addr).get(REQUEST_SECONDS)
        except RaftException as error:
            self.log_warn(f"{op} {nid} refused: {error}")
            return False
        return True

    def request_transfer(self, nid: str = "") -> Future:
        """Transfer leadership to `nid`, or by default to the most up-to-date voter."""
        return self.engine.requests.transfer(nid)

    def checkpoint(self, filename: str | None = None) -> str:
        """Write a snapshot now and return its path. If `filename` is given, put a copy there."""
        return str(self.engine.requests.checkpoint(filename).get())

    def read_log(self, start: int | None, end: int | None) -> Future:
        """Fetch the applied entries from `start` up to but excluding `end`, as plain dicts.

        A separate thread reads the files, and returns at most LOG_ITEMS_MAX items.

        Each has `index`, `term`, `ts` (Unix time), `worker_offset` and `cmd` (its words). The
        cluster's own commands are included.
        """
        last = self.engine.status.applied_index
        until = last + 1 if end is None else min(end, last + 1)
        return read_later(self.settings.folder, self.nid, start or 0, until)

    def config_get(self) -> dict[str, str]:
        """The settings that CONFIG GET shows."""
        return show_settings(self.settings, self.command_gate.router is not None)

    def config_set(self, name: str, value: str) -> None:
        """Change a setting at run time. Raises CommandError if it cannot be changed."""
        change_settings(self.settings, {name: value})

    # For ports of the program's own

    def login(self, name: str = "default", password: str = "", *, client: str = "") -> Login:
        """Check a user's password. Without arguments, try the access that needs no password.

        If you give the `client`'s address, ACL LOG records a wrong password for a known user.
        Raises WrongPass, and Unavailable while the node does not know the cluster's users.
        """
        if not self.engine.status.knows_users(["info"]):
            raise TryAgain("the node is starting, or runs in another process")
        users = users_of(self.store)
        try:
            return Login(users, Catalogue(self.worker.table), name, password)
        except WrongPass:
            if client and name in users.known:
                entry = PASSWORD, TOPLEVEL, "AUTH", name, f"addr={client}"
                self.engine.calls.soon(partial(users.denials.record, *entry))
            raise

    def tls_context(self) -> ssl.SSLContext | None:
        """The context of `--tls-port`, or None. Ask for each client: certificates get renewed."""
        return self.engine.status.tls_context()

    def check_peer(self, client: socket.socket) -> None:
        """Raise Denied if this client is on another host, and the node has no password."""
        peer, local = address_of(client.getpeername()), address_of(client.getsockname())
        refusal = refuse_stranger(self.settings, users_of(self.store).lets_in, peer, local)
        if refusal is not None:
            raise refusal

    # Callbacks: override them, or put functions into the handler table

    def on_start(self) -> None:
        """Called when the node starts serving."""
        self._call_back("on_start")

    def on_ready(self) -> None:
        """Called when a leader is known, so that writes are possible."""
        self._call_back("on_ready")

    def on_leader(self) -> None:
        """Called when this node becomes the leader; `state` is `l`."""
        self._call_back("on_leader")

    def on_leader_lost(self) -> None:
        """Called when this node stops being the leader."""
        self._call_back("on_leader_lost")

    def on_follower(self) -> None:
        """Called when this node becomes a follower; `state` is `f`."""
        self._call_back("on_follower")

    def on_candidate(self) -> None:
        """Called when this node knows of no leader; `state` is `c`."""
        self._call_back("on_candidate")

    def on_membership(self) -> None:
        """Called when members have joined or left."""
        self._call_back("on_membership")

    def on_snapshot(self) -> None:
        """Called when this node has written a snapshot."""
        self._call_back("on_snapshot")

    def on_shutdown(self) -> None:
        """Called when the node has stopped."""
        self._call_back("on_shutdown")

    def _call_back(self, name: str) -> None:
        for function in self.worker.callbacks(name):
            function(self)

    # For programs that were written for pyraft

    @property
    def commit_index(self) -> int:
        """The same as `index`. The leader may have committed later entries."""
        return self.engine.status.applied_index

    @property
    def last_checkpoint(self) -> int:
        """Index of the newest snapshot (0: none yet)."""
        return self.engine.status.snapshot_index

    def get_peers(self) -> dict[str, Peer]:
        """The other members by id. The information may be up to a second old."""
        info = self.engine.status.cluster_info()
        peers: dict[str, Peer] = {}
        for member in info.get("members", []):
            nid = str(member["nid"])
            if nid == self.nid:
                continue
            peers[nid] = Peer(
                nid,
                str(member["addr"]),
                state="l" if nid == info.get("leader_nid") else "f",
                term=int(info.get("term", 0)),
                index=int(member.get("match", 0)),
            )
        return peers

    def get_pending_time(self) -> float | None:
        """Seconds since the leader last heard from its slowest member, or None on other nodes.

        Members that have never answered are ignored.
        """
        if self.state != "l":
            return None
        members = self.engine.status.cluster_info().get("members", [])
        waits = [int(member.get("contact_ms", 0)) for member in members]
        return max([0, *waits]) / 1000

    def get_handler(self, name: str, worker_offset: int = 0) -> Any:
        """The table entry of a command, or None; raises KeyError for an unknown offset."""
        return self.worker_map[worker_offset].get_handler(name.lower())

    def get_snapshot(self) -> str:
        """All data as one JSON string, for inspection."""
        with self.data_lock:
            items = takewhile(lambda item: item[1] != DATABASE, self.store.dump_items())
            plain = {str(key): value for key, code, value, _ in items if code not in KEYLESS}
        return json.dumps(plain, default=repr)

    def load(self, filename: str) -> bool:
        """Create a new cluster from this snapshot (ours or pyraft's) at the next `start()`.

        Returns False if the node already has files, such as those from `restore`, which it then
        keeps using. Raises StorageError if the snapshot cannot be read.

        If pyraft's log lies beside its snapshot, the later writes in it run too.
        """
        if self.engine.thread.running or self.engine.calls.remote is not None:
            raise StartError("load() must be called before start()")
        self._loaded = locate(filename, self.settings)
        fingerprint = import_if_free(self._loaded, self.settings)
        self._is_load_postponed = fingerprint is None
        if fingerprint is None:
            return True
        self.settings.load = fingerprint
        if not self.settings.load:
            self.log_warn(
                f"this node has files in {self.settings.folder} and continues with them; "
                f"{filename} is not loaded. To start over from it, stop all nodes and move their "
                "folders away"
            )
        return bool(self.settings.load)

    def regist_worker(self, offset: int, worker: Worker) -> None:
        """Serve another handler table on port + `offset`, or on the worker's own address.

        Raises ConfigError if the offset is taken or less than 2.
        """
        if offset in self.worker_map or offset == 1 or offset < 0:
            raise ConfigError(f"worker offset {offset} is taken (1 is the port between nodes)")
        worker.worker_offset = offset
        self.worker_map[offset] = worker
        worker.init_node(self)
        if self.engine.thread.running:
            worker.start(self)

    register_worker = regist_worker
