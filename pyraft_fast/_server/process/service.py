"""Connects a replica to its front. Everything here runs in the serving loop, and never blocks.

The replica is this node's copy of the data. The front holds its clients and what they share.
Call `start` once. After `stop`, keep the loop running until `stopped` is done.

The replica may not import the front. So it reports events to `NodeService`, such as a new role or
the loading of a snapshot, and the methods here work out what they mean for clients.

A start goes through these steps:

    start               starts consensus
    entries_skipped     the newest snapshot begins to load, if there is one
    open                the data are loaded: we accept clients, and `Engine.start` returns
    caught_up_changed   the node has caught up with the log, and so knows the current users
"""

import asyncio
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.acl.renames import translate
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin import shared_settings
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_stopping_all
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.clients.connections.connection import Connection, Fanout
from pyraft_fast._server.clients.features import connection_commands
from pyraft_fast._server.clients.features.monitor import show_own_call
from pyraft_fast._server.clients.features.permissions import Permissions
from pyraft_fast._server.clients.features.sentinel_events import SentinelEvents
from pyraft_fast._server.clients.features.startup_access import StartupAccess
from pyraft_fast._server.clients.features.subscriptions import close_all
from pyraft_fast._server.clients.features.tracking import TrackingTable
from pyraft_fast._server.clients.features.waiters import Waits
from pyraft_fast._server.clients.features.watches import ClientWatches
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.clients.program.direct import DirectReads
from pyraft_fast._server.clients.program.processes import ProcessConnection
from pyraft_fast._server.clients.sockets.ports import Ports
from pyraft_fast._server.cluster.events import time_of_entry
from pyraft_fast._server.cluster.roles import REMOVED
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Spawn
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.machine_writes.timers import TimerDriver
from pyraft_fast._server.process.groups import GroupNode
from pyraft_fast._server.process.outage import Outage
from pyraft_fast._server.process.protected_mode import refuse_stranger
from pyraft_fast._server.process.shutdown import ShutdownSequence, refusal
from pyraft_fast._server.process.system import OS, ServingSystem
from pyraft_fast._server.replica.replica import Replica
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words
from pyraft_fast.errors import (
    ClusterDown,
    ConfigError,
    RaftException,
    TryAgain,
    Uncertain,
    is_fatal,
)
from pyraft_fast.future import Future

QUIET_LOAD_SECONDS: Final = 0.5  # clients of a node that loads for longer get LOADING
STATUS_SECONDS: Final = 1.0


class ProcessPort(NamedTuple):
    """The socket for a web server's other workers, and the check of each connection."""

    listener: socket.socket
    admits: Callable[[socket.socket], bool]


class NodeService:
    """A running node. Its methods are for the serving thread, except for `send_direct`.

    If it is going to be started, `loop` must be a `ServingLoop`, which tells our callbacks from the
    program's.
    """

    _listener: socket.socket
    _others: Sequence[socket.socket]

    def __init__(
        self,
        host: Host,
        settings: Settings,
        callbacks: Callbacks,
        loop: asyncio.AbstractEventLoop,
        spawn: Spawn,
        system: ServingSystem = OS,
    ) -> None:
        self.host = host
        self.settings = settings
        self.loop = loop
        self.system = system

        replica = self.replica = Replica(
            host,
            settings,
            callbacks,
            loop,
            spawn=spawn,
            connection_commands=connection_commands.variants(),
            owner=self,
            system=system,
            make_snapshot_writer=system.make_snapshot_writer,
        )
        # The replica's parts that the process works with.
        self.state = replica.state
        self.link = replica.link
        self.readiness = replica.readiness
        self.availability = replica.cluster.availability
        self.applier = replica.log.applier
        self.saving = replica.log.saving
        self.supervisor = replica.machines.supervisor
        self._sweep_soon = replica.context.sweep_soon  # schedules the check for timeouts

        front = self.front = self._make_front()
        self.direct = DirectReads(front, front.dispatch_table, self.state)
        self.timers = self._make_timers()
        self.startup_access = StartupAccess(
            replica.context,
            replica.cluster.standing,
            self.availability,
            self.applier,
            self.readiness,
        )
        self.waits = Waits(loop, front)
        front.dispatch_table.attach_waits(self.waits)
        self._watching = ClientWatches(front, self.applier, replica.log.runs_replicated)
        self._permissions = Permissions(
            front, self.startup_access, self.applier, partial(refuse_stranger, settings)
        )
        self.grouping = GroupNode(replica, front, self.waits, owner=self)
        self._attach_to_store()
        self.sentinel_events = self._make_sentinel_events()

        self._is_removed = False
        self._outage = Outage(host, settings, send_away=self._send_away)
        self.status: dict[str, Any] = {}  # the last one from consensus
        self.born = system.monotonic()
        self.born_seconds = system.wall_ms() // 1000  # as a Unix time
        self.leader_known_at: float | None = None  # when we last knew a leader
        self.stopped = Future(("stop",))
        self.is_cluster_stopping = False
        self.ports: Ports | None = None
        self._process_port: ProcessPort | None = None
        self._stop: ShutdownSequence | None = None

    def _make_front(self) -> Front:
        # A command such as CLIENT KILL may reach another node through a load balancer, and its id
        # must not match a client there. So each start counts client ids from a random number. They
        # stay below 2^53, so that JavaScript and Lua can hold them exactly.
        last_id = self.system.new_rng().randrange(2**50, 2**52)
        renames = users_of(self.host.store).renames
        front = Front(
            self.loop,
            self.replica.agreement.dispatch_table,
            self.replica.paths.reader,
            flush_soon=self.replica.turn.flush_soon,
            members=self._members,
            last_id=last_id,
            translate=partial(translate, renames) if renames else None,
        )
        front.slow_log.choose(self.settings)
        front.slow_log.date_with(self._time_of_command)
        front.limit_clients(self.settings)
        return front

    def _make_timers(self) -> TimerDriver:
        clocks, pipeline = self.replica.cluster.clocks, self.replica.paths.pipeline
        return TimerDriver(
            self.host,
            self.loop,
            self.replica.agreement.machines,
            submit=lambda words, answer: self.call(Call(words, 0, answer)),
            log_time_ms=clocks.now_ms,
            on_round=pipeline.timer_round_began,
            may_run=not self.settings.drill,
        )

    def _attach_to_store(self) -> None:
        """Set the hooks through which handlers reach the clients and the log."""
        store, front = self.host.store, self.front
        users_of(store).attach_log(propose=self.grouping.share, catch_up=front.reader.catch_up)
        store.channels.attach_broadcaster(Fanout(front, self.applier))
        tracking = TrackingTable(front, self.applier, switched=store.changes.switched)
        store.changes.attach_node(tracking=tracking, share=self._share)

    def _make_sentinel_events(self) -> SentinelEvents:
        store, name = self.host.store, self.settings.sentinel_name
        has_clients = partial(shared_settings.has_sentinel_clients, store)
        return SentinelEvents(store.channels, self.host.nid, name, has_clients)

    def replay_with(self, applier: Applier) -> None:
        """Let commands find the applier of a tool that feeds the log to a node without a loop."""
        self.applier = applier
        self.replica.log.replay_with(applier)
        self._watching.replay_with(applier)

    def start(
        self,
        listener: socket.socket,
        others: Sequence[socket.socket] = (),
        process_port: ProcessPort | None = None,
    ) -> None:
        """Start consensus. Clients are served once the data are loaded."""
        self._listener = listener
        self._others = others
        self._process_port = process_port
        loop: Any = self.loop
        loop.set_exception_handler(self._unhandled)
        loop.run_first(self.front.output.send)  # since any callback may be slow
        self.replica.begin()

    def _members(self) -> Members:
        """The applied membership. A restarted node knows its cluster before it has applied one."""
        members = self.applier.members
        return members._replace(cluster=self.link.cluster or members.cluster)

    def _time_of_command(self) -> float:
        """A command that is replayed keeps the time at which it first ran."""
        if self.applier.applying and not self.availability.is_current:
            return time_of_entry(self.host.store)
        return self.system.wall_ms() / 1000

    def _unhandled(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Stop after an exception in a callback of ours, which may have left any part half done.

        The program's own callbacks and tasks, which a handler may have scheduled, are only logged.
        """
        loop.default_exception_handler(context)
        if "exception" in context and is_fatal(context["exception"]):
            self.crash(context["exception"])

    def crash(self, error: BaseException) -> None:
        """Stop because of an unexpected exception. Nothing more is proposed or answered."""
        self.state.fail(f"the serving thread has failed: {error!r}", 1)
        self.front.halt("the node has failed")
        self.replica.drop_consensus()
        # A shutdown that is under way must not go on waiting for consensus.
        if self._stop is not None:
            self._stop.over()

    def apply_settings(self) -> None:
        self.front.slow_log.choose(self.settings)
        self.front.limit_clients(self.settings)
        self.replica.settings_changed()

    # Called by the replica

    def caught_up_changed(self) -> None:
        """The replica has caught up with the log, or has fallen behind."""
        if self.availability.is_current:
            self.startup_access.open()
            self._permissions.review()  # checks the earlier logins against the current users
            self.front.resume()
        else:
            self.startup_access.close()
        self.readiness.changed()

    def open(self) -> None:
        """The data are loaded for the first time, so clients may connect."""
        self.startup_access.begin()
        self._open_ports()
        if self.ports is not None:  # otherwise `_open_ports` has failed the start
            if self._process_port is not None:
                listener, admits = self._process_port
                connect = partial(
                    ProcessConnection,
                    self.front,
                    submit=self.call,
                    settle=self.replica.flush_replies,
                    admits=admits,
                )
                self.ports.add(self.system.make_client_port(self.loop, listener, connect))
            self.state.started.set(True)
        self.refresh_status()

    def _open_ports(self) -> None:
        if self.ports is not None:
            return
        try:
            self.ports = Ports(
                self.loop,
                self.front,
                self.settings,
                self._listener,
                self._others,
                make_port=self.system.make_client_port,
                make_connection=self.new_connection,
            )
        except ConfigError as error:  # a file has changed since the node began to start
            self.state.fail(str(error), 1)

    def new_connection(self) -> Connection:
        """Return the state for a client that is about to connect."""
        return Connection(self.front, self._permissions, self._watching)

    def _open_while_loading(self) -> None:
        """Accept clients during a long first load, so that they get LOADING.

        Otherwise connections would wait in the kernel's queue. A client would give up on its write,
        which would still run when we accept it. We must know the users to accept a connection, and
        they are part of the data. So this works only if `startup_access` has a saved copy of them.
        """
        if self.state.started.done() or self.state.is_ending():
            return
        self.startup_access.use_copy()
        if self.startup_access.has_copy:
            self._open_ports()

    def role_changed(self) -> None:
        """Pass on a change of this node's role, or of the leader that it knows."""
        if (self.replica.role.role == REMOVED) != self._is_removed:
            self._removal_changed()
        self.sentinel_events.role_changed(self.replica.role)
        self.timers.lead(self.replica.role.role == "leader" and self.replica.role.serving)
        self.readiness.changed()
        self._note_leader()
        self._check_outage()

    def _note_leader(self) -> None:
        if self.replica.role.leader_nid:
            self.leader_known_at = self.system.monotonic()

    def _check_outage(self) -> None:
        """Have `Outage` time a lack of a leader. It warns first, and later calls `_send_away`."""
        if self.replica.role.serving:
            self.front.mark_connected()  # undoes the `mark_cut_off` in `_send_away`
        if not (self._is_removed or self.state.is_stopping):
            peers = self.status.get("peers", [])
            self._outage.check(self.replica.role.serving, self.loop.time(), peers)

    def _send_away(self) -> None:
        """The node is cut off, so clients that wait for others' writes should try another one."""
        self.front.mark_cut_off()
        reason = "this node cannot reach a majority"
        error = ClusterDown(f"{reason}; the command was not executed, ask another node")
        if count := self.waits.dismiss_clients(error):
            self.host.log_warn(f"disconnecting {count} blocked clients: {reason}")
        close_all(self.host, reason)  # disconnects the subscribers

    def _removal_changed(self) -> None:
        """Fail all pending commands if the node was removed, or accept commands if it is back.

        No write of this node takes effect after the entry that removes it. If we have applied that
        entry, our pending writes have certainly failed. Otherwise they may precede it in the log,
        and get UNCERTAIN.
        """
        replica = self.replica
        out = "this node was removed from the cluster"
        # Apply the committed entries that are still in the ring. The removal may be among them.
        replica.apply_remaining()
        is_applied = self.applier.incarnation in self.applier.members.removed

        self._is_removed = not self._is_removed
        if not self._is_removed:
            if self.state.is_stopping:
                self.front.gate.close(refusal())
            else:
                self.front.gate.reopen()
            return

        error = ClusterDown(f"{out}; the command was not executed, ask another node")
        sent: RaftException = Uncertain(f"{out}; the write may have happened before")
        self.front.gate.close(error)
        replica.refuse_all(error, sent_error=error if is_applied else sent)
        # A blocking command such as BLPOP may have had a write in flight. Deliver that write's own
        # error first, which may be UNCERTAIN, and only then end the remaining waits.
        replica.flush_replies()
        self.waits.end_all(error)
        close_all(self.host, out)

    def entries_skipped(self) -> None:
        """A snapshot is being loaded, so subscribers will miss the entries that it covers."""
        if not self.state.started.done():
            self.loop.call_later(QUIET_LOAD_SECONDS, self._open_while_loading)
        self.grouping.count_load()
        close_all(self.host, "this node loads a snapshot and skips the messages before it")

    def resume(self) -> None:
        """Go on with the clients whose commands had to wait."""
        self.front.resume()

    def evict_clients(self) -> bool:
        """Disconnect clients that use too much memory. Return whether some is yet to be freed."""
        return self.front.memory.enforce()

    def full_changed(self) -> None:
        """Tell the other nodes our readiness, which depends on whether memory is full."""
        self.readiness.report()

    def halt(self) -> None:
        """Drop all unsent replies, because they may come from wrong data."""
        self.front.halt("the node's data differ from the others'")

    def ended(self) -> None:
        """Finish the shutdown, now that consensus has exited."""
        if self._stop is not None:
            self._stop.over()

    # Requests of this process

    @property
    def handling(self) -> bool:
        """Whether a handler is running. Commands from this thread then come from that handler."""
        # These stand for a write, an admin command and a read.
        return self.applier.applying or self.front.reader.alone or self.front.reader.reading

    def is_in_programs_callback(self) -> bool:
        """Whether the loop is running a task or callback that a handler has left on it."""
        loop: Any = self.loop
        return not (loop.is_in_callback or self.handling)

    def call(self, call: Call) -> None:
        if self.state.is_ending():
            call.finish(refusal())
        else:
            self.front.stats.count_commands(1)
            if self.front.monitors:
                show_own_call(self.front, call.words)
            self.front.calls.submit(call)

    def send_direct(self, call: Call) -> bool:
        """Try to propose a write without the serving thread. Any thread may call this."""
        # `posted` has work for blocked commands that the loop has yet to do. If we overtook it, a
        # job that is added just after a wait was cancelled could still go to that waiter.
        if self.waits.posted or not self.front.calls.send_direct(call, self.system.monotonic()):
            return False

        # Unlike `call`, we skip the monitors. Of our own commands they see only machines' calls,
        # which are never sent directly.
        self.front.stats.count_commands(1)
        self._sweep_soon.from_any_thread()  # so that the write can time out
        return True

    def propose(self, words: Words) -> Future:
        call = Call(words, SYSTEM_TARGET, Future(words))
        # If the data cannot be used now, `refusal` makes the gate answer with that error at once.
        command = BoundCommand.for_system(words[0], refusal=self.front.gate.unavailable())
        self.front.calls.resume(call, command)
        return call.future

    def _share(self, values: dict[str, str]) -> Future | None:
        """Change settings on all nodes. Returns None if they can be changed only here for now."""
        # Only an admin command (`alone`) may propose a write of its own.
        if not (self.front.reader.alone and self.availability.is_current):
            return None
        return self.grouping.share([shared_settings.SHARE, values])

    def retire_machines(self) -> None:
        """Become what `--group` would have made this node, since only group 0 runs machines."""
        self.replica.agreement.retire_machines()
        self.timers.retire()
        # The program may have called a machine already. Such calls wait until the node has caught
        # up, so none has run yet.
        error = TryAgain("this node has just learned its group; the command was not executed")
        self.replica.refuse_unsent(error)
        self.waits.end_all(error)  # or blocking calls would be tried again

    # Every second

    def refresh_status(self) -> None:
        """Ask consensus for its status, do all parts' periodic work, and repeat in a second."""
        if self.state.is_stopping:
            return
        if self.link.process is not None:
            self.readiness.status_requested()
            self.link.ask_status(self._status_received)

        self.replica.second_passed(self.status.get("peers", []))
        is_serving = self.replica.role.serving and self.availability.is_current
        # A follower runs timers that are overdue, unless the leader has just said that it is busy.
        self.timers.second_passed(is_serving and not self.replica.machines.was_leader_busy)
        self._check_outage()
        self.front.second_passed(self.settings.idle_seconds_max)
        self.startup_access.save()
        if self.ports is not None:
            self.ports.second_passed()
        self._watching.second_passed()

        self.loop.call_later(STATUS_SECONDS, self.refresh_status)

    def _status_received(self, status: dict[str, Any]) -> None:
        self.status = status
        self._note_leader()
        self.replica.status_received(status)
        self.sentinel_events.update_members(self.applier.members.members)
        self.sentinel_events.update_status(status.get("peers", []))

    def stop_with_all(self) -> None:
        """Make `stop` wait for the other nodes' last writes. Any thread may call this."""
        self.is_cluster_stopping = True

    def stop(self, seconds: float) -> None:
        """Shut down within about `seconds`, then set `stopped`. See `shutdown`."""
        if not self.state.is_stopping:
            self.state.begin_stop()
            self.startup_access.save()
            self.is_cluster_stopping = self.is_cluster_stopping or is_stopping_all()
            self._stop = ShutdownSequence(
                self.replica,
                self.front,
                self.ports,
                self.grouping,
                lambda: self.is_cluster_stopping,
                self.stopped,
            )
            self._refuse_new_commands()
            self._stop.begin(seconds)

    def _refuse_new_commands(self) -> None:
        if self.ports is not None:
            self.ports.stop_accepting()
        self.link.restarts.cancel()  # a pending restart of a crashed consensus process
        self.waits.end_all(refusal())

        # A node that was removed from the cluster keeps refusing with the error that says so.
        if self.front.gate.closed is None:
            self.front.gate.close(refusal())

        # Stop other threads from proposing writes directly. Then retry the commands that were
        # waiting, so that they meet the closed gate and get their refusal.
        self.front.proposer.reclaim()
        self.front.calls.retry()
        self.front.resume()
        self.readiness.report()  # tells the other nodes that this one is no longer ready

    @property
    def writes_last_snapshot(self) -> bool:
        return self._stop is not None and self._stop.writes_last_snapshot
