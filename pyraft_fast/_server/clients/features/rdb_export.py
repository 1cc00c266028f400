"""SYNC and REPLCONF: enough of a replica's handshake for `redis-cli --rdb`.

A forked child encodes the data into a pipe, and the loop sends the bytes as fast as the client
reads them. The length is not known in advance, so the file is framed as in Redis' diskless
replication: `$EOF:<marker>`, the file, and the marker again. If the child fails, the marker is
missing and the client reports an error. No stream of writes follows, so replicas are turned away.

The protocol has no place for a warning. So the child first looks for keys that Redis cannot hold,
and for machines with data. It sends an error in place of the file if it finds any.
"""

import os
import secrets
import threading
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import BinaryIO, Final, cast

from pyraft_fast._base.limits import BACKUPS_MAX, KIB
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.groups import not_in_groups
from pyraft_fast._native._resp import encode
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._rdb.files import Entry, Key, write_file
from pyraft_fast._runtime.fork import detach
from pyraft_fast._runtime.forked_child import ForkedChild, open_pipe
from pyraft_fast._server.clients.connections.connection import Connection, connections_of
from pyraft_fast._server.clients.connections.parked import ParkedReply
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.snapshots.backups import IDLE_SECONDS
from pyraft_fast._server.snapshots.machine_stores import machines_with_data
from pyraft_fast._server.snapshots.stall_watch import StallWatch
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Reply, Words, option
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.protocol._answers import RawReply
from pyraft_fast.protocol.replies import NO_REPLY, Status

logger = get_logger(__name__)

COMMANDS: Final = Commands("server")
PIECE_BYTES: Final = 64 * KIB
KEYS_SHOWN: Final = 5
POLL_SECONDS: Final = 0.01  # while the client is not reading
# A child without progress for this long is taken to hang. That must be longer than IDLE_SECONDS,
# for which a client may stop reading, because the child makes no progress then either.
STALL_SECONDS: Final = IDLE_SECONDS + 10


@COMMANDS.connection(
    "REPLCONF [option value ...]", "3.0.0", "Prepares a connection for SYNC.", acl=ADMIN
)
def replconf(connection: Connection, words: Words) -> Reply:
    if all(option(word) in ("CAPA", "RDB-ONLY") for word in words[1::2]):
        return Status("OK")
    # Other options come from a real replica. We close its connection, because it would ignore a
    # mere error, and then fetch all data over and over.
    return {"quit_after_send": CommandError("replication is not supported, only redis-cli --rdb")}


@COMMANDS.connection(
    "SYNC",
    "1.0.0",
    "Sends the keys as an RDB file, and closes the connection.",
    acl=ADMIN,
    has_any_key=True,
    group_refusal=not_in_groups,
)
def sync(connection: Connection, words: Words) -> Export:
    clients = connections_of(connection.front).values()
    if sum(isinstance(client.state.parked, Export) for client in clients) >= BACKUPS_MAX:
        raise TryAgain(f"this node is already sending {BACKUPS_MAX} RDB files")
    return Export(connection)


class Export(ParkedReply):
    """One transfer. It starts after a linearizable read, so it has every acknowledged write."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(("sync",))
        self.otherwise = NO_REPLY
        self._connection = connection
        self._loop = connection.front.loop
        self._child: ForkedChild[BinaryIO] | None = None
        self._watch: StallWatch | None = None

        # Only the wait for current data matters here, not the answer of the read.
        read = Call(["raft.clock"], 0, Future())
        read.read_mode = connection.front.read_queue.strict  # linearizable
        read.future.add_serving_callback(lambda done: self._loop.call_soon(self._start, done.value))
        connection.front.calls.submit(read)
        connection.front.flush_soon()

    def _start(self, read: object) -> None:
        """Fork the child that writes the file, unless the read failed or the client has left."""
        front = self._connection.front
        error = read if isinstance(read, RaftException) else front.gate.unavailable()
        if error is not None or self.done():
            self.set(error)
            return

        settings = cast(AdminHost, front.host).settings
        write = partial(_write, front.host.store, settings.export_format, settings.export_partial)
        try:
            with front.host.data_lock:
                self._child = ForkedChild(write, open_pipe(PIECE_BYTES))
        except OSError as failure:
            self.leave(TryAgain(f"cannot start the transfer: {failure.strerror}"))
        else:
            pipe = self._child.channel.fileno()
            self._loop.add_reader(pipe, self._forward, pipe)
            self._watch = StallWatch(self._loop, self._child.pid, STALL_SECONDS, self._give_up)

    def _give_up(self) -> None:
        logger.warning("an RDB transfer was ended because its process hung; request it again")
        self.leave(NO_REPLY)

    def _forward(self, pipe: int) -> None:
        """Send the next piece. If the client is behind, stop reading, which stalls the child."""
        if self._watch is not None:
            self._watch.note_progress()
        piece = os.read(pipe, PIECE_BYTES)
        self._connection.emit(RawReply(piece))
        if not piece:
            self.leave(NO_REPLY)
        elif self._connection.crowded() and not self.done():
            self._loop.remove_reader(pipe)
            self._resume(pipe, self._loop.time() + IDLE_SECONDS)

    def _resume(self, pipe: int, deadline: float) -> None:
        """Poll until the client has read enough to go on, or disconnect it at `deadline`."""
        if self.done():
            return
        if not self._connection.state.is_behind:
            self._loop.add_reader(pipe, self._forward, pipe)
        elif self._loop.time() < deadline:
            self._loop.call_later(POLL_SECONDS, self._resume, pipe, deadline)
        else:
            self._connection.cut()

    def leave(self, answer: object) -> None:
        """End the transfer, whether or not it is complete, and close the connection."""
        # Once the file has begun, the client would take any reply for a part of it. `set` returns
        # False if the transfer has ended before.
        if not self.set(answer if self._child is None else NO_REPLY):
            return

        if self._watch is not None:
            self._watch.cancel()
        if self._child is not None:
            self._loop.remove_reader(self._child.channel.fileno())
            # Closing waits for the child to exit. For a large process, that would block the loop.
            threading.Thread(target=self._child.close, daemon=True).start()

        self._connection.close()


def _entries(store: Store) -> Iterator[Entry]:
    return rdb_entries(
        store.dump_items(),
        store.shift_ms,  # converts deadlines from the log's clock to the wall clock
        # A program's key 7 is exported as "7", unless this finds that name taken.
        lambda number, key: key in store.databases.enter(number).data,
    )


def _refusal(store: Store) -> CommandError | None:
    """The error that names some of the data that Redis cannot hold, if there are any."""
    unfit = (key for key in _entries(store) if isinstance(key, Key) and key.trouble)
    examples = [
        f"{key.name!a:.100} in database {key.database} ({key.trouble})"
        for key in islice(unfit, KEYS_SHOWN)
    ]
    lacking = [f"some keys, such as {', '.join(examples)}"] if examples else []
    if machines := machines_with_data(store):
        lacking.append(f"the data of machines ({', '.join(sorted(machines))})")
    if not lacking:
        return None
    return CommandError(
        f"Redis cannot hold {', nor '.join(lacking)}. `pyraft-fast backup` saves everything. To "
        "export only the rest, send CONFIG SET export-partial yes to this node"
    )


def _write(store: Store, form: str, is_partial: bool, file: BinaryIO) -> int:
    """In the child: write the framed file or a refusal to the pipe, and return the exit status.

    If the node dies, the next write fails, which ends the child too.
    """
    detach(file.fileno())  # close all other inherited files
    if not is_partial and (refusal := _refusal(store)):
        file.write(encode(refusal, 2))
        file.flush()
        return 0

    supported = (one for one in _entries(store) if not (isinstance(one, Key) and one.trouble))
    marker = secrets.token_hex(20).encode()  # Redis expects 40 characters
    file.write(b"$EOF:%s\r\n" % marker)
    # Redis and Valkey read the same format, unless some hash fields have a time to live.
    must_choose = any(database.fields.deadlines_ms() for database in store.databases.selectable())
    file.writelines(write_file(supported, must_choose and form == "valkey"))
    file.write(marker)
    file.flush()
    return 0
