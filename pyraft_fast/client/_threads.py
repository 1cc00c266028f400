"""The blocking client, which any number of threads may share.

Each command borrows a connection from a pool, and waits for its reply in the caller's thread. So a
connection has one command in flight, and a blocking command holds up no other thread. The pool
needs no lock, because `list.pop` and `list.append` are atomic.

A connection goes back to the pool only once its reply has been read. If an attempt ends in any
other way, we close the connection, or the next command could get the late reply to this one.

`_run` drives one command. It repeats `_attempt`, which does the I/O, and leaves the decisions to a
`ClusterOperation`.
"""

import contextlib
import os
import signal
import sys
import time
import traceback
from collections import defaultdict
from collections.abc import Iterable
from contextlib import AbstractContextManager
from typing import Any, Final, Self

from pyraft_fast._calling.operation import READ, CommandKind
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._config.address import Address
from pyraft_fast.client._base import BaseClient
from pyraft_fast.client._census import investigate
from pyraft_fast.client._groups import GroupMap
from pyraft_fast.client._leader import LEADER_WAIT_SECONDS
from pyraft_fast.client._rules import (
    COMMANDS,
    CONNECT_SECONDS,
    GROUPS,
    LEADER,
    ClusterOperation,
    ClusterState,
    PoolKey,
)
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import CommandError, RaftException
lazy from pyraft_fast._calling.methods import Waiting
lazy from pyraft_fast._calling.snapshots import read_copy, spooled
lazy from pyraft_fast._output.progress import ProgressLine
lazy from pyraft_fast.client._backups import fetch
lazy from pyraft_fast.client._typed import call_sender
lazy from pyraft_fast.future import CompletedFuture, Future
lazy from pyraft_fast.machines._classes.machine import Machine

REFRESH_WAIT_SECONDS: Final = 0.5  # short, because refreshing the members delays an answer


def _raise_if_signalled(error: BaseException) -> None:
    """Raise `error` again if it came out of one of the program's signal handlers.

    Programs limit their time with a SIGALRM handler that raises TimeoutError. A silent socket
    raises the same class, so without this check we would swallow the error and retry.
    """
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in signal.Signals}
    if any(frame.f_code in handlers for frame, _ in traceback.walk_tb(error.__traceback__)):
        raise error


class Client(BaseClient):
    """Sends commands to a cluster, and fails over when a node goes down.

    - `members`: some members, as "host:port,host:port" or a list; the others are discovered. URLs
      such as rediss://host:port?ssl_ca_certs=FILE and unix:///PATH work too.
    - `timeout`: seconds per command. A write can take effect only in the first three quarters,
      which leaves time to find out whether it did.
    - `silence`: seconds without a reply before the client tries another member. Keep it at 4 or
      more. If a read hangs a node, the others need that long to hear of it, and would hang too.
    - `user`, `password`, `database`: the login and the database, which a URL can also give.
    - `reads`: a read level as for `--reads`. The default is the node's.
    - `errors`: a list of the program's exception classes, such as `[SoldOut]`. A node reports an
      error by its code or its class name. If several classes match, the listed one is raised.
      List those that are defined outside the machine's module. If the program has not imported a
      class, its nearest base class is raised.
    - `tls`: a file of CA certificates or an SSL context, for nodes that use TLS.
    - `group`: in a cluster of several groups, the one that gets commands without keys.

    The client also works in forked processes. A blocking command such as BLPOP waits as long as it
    asks to, and starts over on another node if its own dies. A job that it takes just as the caller
    goes away is lost; `ready.Queue` delivers such a job again.

    The client begins with its first address. Machines' writes go straight to the leader if the
    client can reach it, unless `reads` is "max-age" or "local". To upload large values with other
    commands over a long distance, list the leader first.

    It skips nodes of other clusters, such as one that has lost its files and started afresh. It
    follows a restored cluster once the old one has stopped and most of its addresses lead to the
    new one. Writes that were unanswered then raise Uncertain.
    """

    def _set_up(self) -> None:
        self._connections: set[ServerConnection] = set()  # idle or in use
        self._idle: defaultdict[PoolKey, list[ServerConnection]] = defaultdict(list)
        self._calls: dict[type[Machine], Any] = {}
        self._only: Address | None = None  # set by `stay`
        self._is_closed = False
        self._pid = os.getpid()

    def command(self, name: str, *words: Any, timeout: float | None = None) -> Any:
        """Run any command and return its reply. Error replies are raised.

        A write takes effect at most once. TooLate, TryAgain and ClusterDown mean that it did not,
        and Uncertain that it may have.
        """
        # `RAFT X` and `RAFT.X` are the same command, but COMMAND INFO knows only one spelling.
        if real := respelled((name, *words)):
            name, words = real[0], tuple(real[1:])
        kind = self._cluster.kind_of(name)
        if kind is None:
            kind = self._cluster.learn(name, self._run(("COMMAND", "INFO", name), READ, timeout))
        return self._run((name, *words), kind, timeout)

    def __getitem__[M: Machine](self, machine: type[M]) -> M:
        """The commands of a machine: `client[Orders].add("a", "pen", 3)`."""
        calls = self._calls.get(machine)
        if calls is None:
            calls = self._calls[machine] = self._calls_of(machine)
        return calls

    def _calls_of[M: Machine](self, machine: type[M]) -> M:
        """Build a machine's proxy. It expects futures, so we give it ones that are already done."""

        def send(words: list[Any], kind: CommandKind) -> Future:
            return CompletedFuture(words, self._run(words, kind, None), False)

        # A node's proxy gets a function that raises for an unknown machine. A client cannot know
        # which machines exist, so it passes one that accepts every class.
        return Waiting(lambda kind: None, call_sender(machine, send))[machine]

    def snapshot[M: Machine](
        self, machine: type[M], *others: type[Machine]
    ) -> AbstractContextManager[M]:
        """A read-only copy of a machine in this process: `with client.snapshot(Desk) as desk`.

        It has the machine's fields, indexes and reads, and every write acknowledged so far.
        `others` are the machines that those reads use. It costs the cluster what a backup does, and
        needs the same permission.
        """
        return snapshot_through(self, machine, others)

    def groups(self) -> list[int]:
        """The numbers of the cluster's groups; empty if it is not divided into groups."""
        self._run(("RAFT.CLOCK",), READ, None)  # forces a handshake, which reveals any groups
        if not self._cluster.map.is_sharded:
            return []
        return [group["group"] for group in self._run(GROUPS, READ, None)]

    def stay(self) -> None:
        """Stop failing over: send all further commands, and retries, to the current member.

        Use it for commands that must reach the same node, such as CONFIG SET and then CONFIG GET.
        To get failover back, create a new client.
        """
        # With `stays_home`, keys are ignored in routing: every command goes to the group for
        # commands without keys, even if its key belongs to another group.
        self._cluster.map.stays_home = True

        self._only = self._cluster.group("", None).current

    def close(self) -> None:
        """End all sessions and connections. Writes in flight may still take effect."""
        # A forked child that has sent nothing holds only its parent's sockets. Shutting those down
        # would break them for the parent too.
        if self._is_closed or self._pid != os.getpid():
            return

        with contextlib.suppress(OSError, RaftException):  # sessions also expire on their own
            for group, farewell in self._cluster.end_session_commands():
                connection = self._get_connection((group, COMMANDS), CONNECT_SECONDS)
                try:
                    connection.set_timeout(CONNECT_SECONDS)
                    connection.send(farewell)
                    connection.receive(1)
                finally:
                    self._drop(connection)

        # Wake the threads that wait for replies. They close their own connections, and we close the
        # idle ones.
        self._is_closed = True
        for connection in list(self._connections):
            connection.interrupt()
        for idle in list(self._idle.values()):
            while idle:
                self._drop(idle.pop())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # One command

    def _run(self, words: Any, kind: CommandKind, timeout: float | None) -> Any:
        if self._pid != os.getpid():
            self._reset_after_fork()

        seconds = self.timeout if timeout is None else timeout
        operation = ClusterOperation(self._cluster, words, kind, time.monotonic(), seconds)
        try:
            while not self._is_closed:
                value, is_lost = self._attempt(operation)
                if not isinstance(value, BaseException):
                    return value
                time.sleep(operation.pause_after(value, time.monotonic(), is_lost))
            raise operation.closed()
        finally:
            operation.end()  # frees a write's session for the next write

    def _attempt(self, operation: ClusterOperation) -> tuple[Any, bool]:
        """Make one attempt. Returns its answer or error, and whether its connection was lost.

        "Lost" tells the operation that the command may have run. A failure to connect does not
        count, since the command was not sent.
        """
        try:
            group = operation.route()
        except RaftException as error:
            return error, False

        key = group, operation.lane
        if self._only is not None:
            operation.member = self._only
        try:
            connection = self._get_connection(key, operation.connect_seconds(time.monotonic()))
        except (OSError, RaftException) as error:
            _raise_if_signalled(error)
            return operation.not_connected(error), False

        operation.member = connection.member
        try:
            operation.enter(connection.cluster)
            now = time.monotonic()

            left_seconds = operation.left(now)
            connection.set_timeout(
                left_seconds if operation.is_slow else min(self.silence, left_seconds)
            )
            connection.send(operation.frame(now))
            if operation.lane == LEADER:
                self._await_leader(group, connection, now + min(self.silence, left_seconds))
            reply = self._receive(group, connection, operation)
        except OSError as error:
            self._drop(connection)
            _raise_if_signalled(error)
            return error, True
        except CommandError as error:  # it is too large, or cannot be encoded
            self._drop(connection)
            return error, False
        except BaseException:
            self._drop(connection)
            raise

        if self._is_closed:
            self._drop(connection)
        else:
            self._idle[key].append(connection)

            # Now and then, one caller repeats the handshake, so that we learn of new members.
            for address in group.claim_refresh(connection.member, now):
                seconds = min(REFRESH_WAIT_SECONDS, operation.left(time.monotonic()))
                self._check_member(group, address, seconds)
        return operation.read(reply), False

    def _await_leader(
        self, group: ClusterState, connection: ServerConnection, until: float
    ) -> None:
        """Wait for the leader's reply. Raises TimeoutError at `until`, or once it is replaced.

        A hung leader is replaced long before `silence` is over, whereas a slow write must be left
        to finish. The current member knows which it is.
        """
        while True:
            left = until - time.monotonic()
            if connection.has_input(min(LEADER_WAIT_SECONDS, max(left, 0.0))):
                return
            now = time.monotonic()
            if now >= until:
                raise TimeoutError("timed out")
            if now - group.leader.heard_at >= LEADER_WAIT_SECONDS:  # or another thread has asked
                self._check_member(group, group.current, min(LEADER_WAIT_SECONDS, until - now))
            if group.leader.address != connection.member and not connection.has_input(0):
                raise TimeoutError("it is silent, and no longer known as the leader")

    def _receive(
        self, group: ClusterState, connection: ServerConnection, operation: ClusterOperation
    ) -> Any:
        """Wait for one reply. Raises TimeoutError if the node is silent for too long.

        A blocking command such as BLPOP may rightly be silent for hours. So we check its node on a
        second connection, and restart the command's timeout for as long as the node serves.
        """
        while True:
            try:
                return connection.receive(1)[0]
            except TimeoutError as error:
                _raise_if_signalled(error)
                if not (
                    operation.kind.waits
                    and self._check_member(group, connection.member, self.silence)
                ):
                    raise
                operation.restart_timeout(time.monotonic())

    # Connections

    def _get_connection(self, key: PoolKey, seconds: float) -> ServerConnection:
        """Borrow a connection to the lane's member. Stale ones in the pool are closed."""
        group, lane = key
        member = self._only or group.member_for(lane)
        idle = self._idle[key]
        while idle:
            try:
                connection = idle.pop()
            except IndexError:  # another thread was faster
                break
            # An idle connection expects no reply. If it is readable, the node has closed it or is
            # about to.
            if (
                connection.member == member
                and group.may_reuse(connection.cluster)
                and not connection.has_input(0)
            ):
                return connection
            self._drop(connection)
        return self._connect(key, member, seconds)

    def _connect(self, key: PoolKey, member: Address, seconds: float) -> ServerConnection:
        """Open a connection and do the handshake. Raises OSError or RaftException."""
        group, lane = key
        connection = ServerConnection(member, min(CONNECT_SECONDS, seconds), self._cluster.context)
        self._connections.add(connection)
        try:
            connection.set_timeout(min(self.silence, seconds))
            handshake, count = group.handshake(lane)
            sent = time.monotonic()
            connection.send(handshake)
            replies = connection.receive(count)
            received = time.monotonic()

            # If the handshake does not show that this is our cluster, other nodes must be asked.
            connection.cluster = group.recognize(member, replies) or investigate(
                group, member, replies
            )
            group.finish_handshake(member, replies, sent, received)
            if lane != COMMANDS:
                connection.expect_packed()
        except BaseException:
            self._drop(connection)
            raise
        return connection

    def _check_member(self, group: ClusterState, member: Address, seconds: float) -> bool:
        """Return whether a node serves, by a handshake that also refreshes the list of members."""
        try:
            self._drop(self._connect((group, COMMANDS), member, seconds))
        except (OSError, RaftException) as error:
            _raise_if_signalled(error)
            return False
        return True

    def _drop(self, connection: ServerConnection) -> None:
        self._connections.discard(connection)
        connection.close()

    def _reset_after_fork(self) -> None:
        """After a fork, close our copies of the parent's sockets. They stay open in the parent.

        Sessions need no reset here, because their pool drops those of another process.
        """
        for connection in self._connections:
            connection.close()
        self._connections, self._idle = set(), defaultdict(list)
        self._pid = os.getpid()


def snapshot_through[M: Machine](
    client: BaseClient, machine: type[M], others: Iterable[type[Machine]]
) -> AbstractContextManager[M]:
    """Download a backup, and load a read-only copy of `machine` from it, for either client.

    A download must stay with one node, while the caller's client must remain free to fail over. So
    we use a temporary client with the same settings.
    """
    own = Client.__new__(Client)
    own.timeout = client.timeout
    own.silence = client.silence
    own._cluster = client._cluster.with_new_sessions()
    own._cluster.map = GroupMap(0)  # in a sharded cluster, group 0 has the machines
    own._set_up()
    with own, ProgressLine(sys.stderr) as progress, spooled(fetch(own, progress)) as path:
        progress.clear()
        return read_copy(path, machine, others)
