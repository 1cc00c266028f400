"""WATCH, and the EXEC that depends on it.

This node cannot check a watch when EXEC arrives, because a write from another node may still get
into the log ahead of the transaction. So the check is made when the transaction is applied.

WATCH logs its keys under an id that is unique in the cluster. EXEC logs that id and the
transaction's writes as one command. Each node then checks that the watch is intact, and runs all of
the writes or none (`_store.watches`). Reads between them run only on this node.

UNWATCH and DISCARD are answered at once. Once a second, this node proposes an entry that removes
its unused watches, including those from before a restart.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyraft_fast._base.limits import WATCH_BYTES_MAX
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.dispatch.table import nowhere
from pyraft_fast._server.machine_writes.routing import INSIDE_BITS
from pyraft_fast._store.store import Context
from pyraft_fast._store.targets import NOWHERE, SYSTEM_TARGET, database_of
from pyraft_fast._store.watches import EXEC, UNWATCH, WATCH, Watch, WatchEntry, cost_of
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NIL_ARRAY

if TYPE_CHECKING:
    from pyraft_fast._server.clients.connections.connection import Connection
    from pyraft_fast._server.clients.features.transactions import Transaction
    from pyraft_fast._server.clients.front import Front
    from pyraft_fast._store.words import Words


class ClientWatches:
    """The watches of this node's clients. Loop thread only."""

    def __init__(self, front: Front, applier: Applier, runs_replicated: Callable[[], bool]) -> None:
        self._front = front
        self._applier = applier
        self._databases = front.host.store.databases
        watches = front.host.store.watches
        watches.attach_node(execute=self._execute, runs_replicated=runs_replicated)
        self.by_client: dict[Connection, WatchEntry] = {}
        self._waiting: dict[Watch, Transaction] = {}  # their EXEC is in flight
        self._number = 0

    def replay_with(self, applier: Applier) -> None:
        """Use the applier of a tool in place of the node's."""
        self._applier = applier

    # Clients

    def watch(self, client: Connection, keys: list[str]) -> None:
        """Propose a watch; the client is answered when it is applied. Raises RaftException."""
        if client.target == NOWHERE:
            raise nowhere()
        known = self.by_client.get(client)
        nbytes = cost_of(keys) + (0 if known is None else known.nbytes)
        if nbytes > WATCH_BYTES_MAX:
            raise CommandError(f"a client can watch at most {WATCH_BYTES_MAX:,} bytes of keys")

        proposer = self._front.proposer
        if known is None:
            known = self._new()

        number = database_of(client.target)
        is_new = number not in known.databases
        words = [WATCH, list(known.watch), keys, is_new]
        if number:
            words.append(number)
        proposer.write(client, words, SYSTEM_TARGET)
        databases = (*known.databases, number) if is_new else known.databases
        self.by_client[client] = WatchEntry(known.watch, nbytes, databases)

    def _new(self) -> WatchEntry:
        """A watch with a new id, and no bytes or databases yet. Our session makes the id unique."""
        self._number += 1
        watch = Watch(self._applier.incarnation, self._front.proposer.start, self._number)
        return WatchEntry(watch, 0, ())

    def leave(self, client: Connection) -> WatchEntry | None:
        """Remove and return a client's watch."""
        return self.by_client.pop(client, None)

    def propose(self, transaction: Transaction, watched: WatchEntry | None) -> Watch:
        """Log a transaction that runs only if its watch is intact and its slot is still here.

        Returns the watch's id, or a new id if `watched` is None. Raises CommandError. The words are

            EXEC  [*id, slot, is_watched]  writes  *databases

        Defaults are left out: `slot` and `is_watched` if they are None and True, a write's leading
        target if it is 0, and the watched databases if there is only database 0.
        """
        condition = [transaction.slot, watched is not None]
        if condition == [None, True]:  # the default
            condition = []
        watched = watched or self._new()
        writes = [
            [command.target, *words] if command.target else words
            for command, words in transaction.commands
            if command.write
        ]
        databases = () if watched.databases == (0,) else watched.databases
        words = [EXEC, [*watched.watch, *condition], writes, *databases]

        self._front.proposer.write(transaction, words, SYSTEM_TARGET)
        self._waiting[watched.watch] = transaction
        return watched.watch

    def forget(self, watch: Watch) -> None:
        """Forget a transaction that has been answered with an error."""
        self._waiting.pop(watch, None)

    def second_passed(self) -> None:
        """Propose removing this node's unused watches."""
        clients, proposer = self._front.clients, self._front.proposer
        for client in [client for client in self.by_client if client.id not in clients]:
            del self.by_client[client]

        # A watch whose EXEC is in flight counts as unused. That is safe, because this node's writes
        # are applied in order, so the UNWATCH comes after that EXEC.
        used = {watched.watch for watched in self.by_client.values()}
        incarnation = self._applier.incarnation
        known = [store.watches.of(incarnation) for store in self._databases.all()]
        unused = {watch for watches in known for watch in watches} - used
        if (
            unused
            and proposer.serving
            and not (proposer.flow.is_full or self._front.gate.unavailable())
        ):
            words = [UNWATCH, list(map(list, sorted(unused)))]
            proposer.write(Call(words, SYSTEM_TARGET, Future(words)), words, SYSTEM_TARGET)

    # The log

    def _execute(self, node: Context, words: Words) -> object:
        """Apply the command that `propose` has logged. This runs on every node.

        Returns nil if the watch is broken, and otherwise an empty list. The real answers go
        straight into the `Transaction`, which only the client's node has.
        """
        _, name, writes, *databases = words
        watch = Watch(*name[:3])
        slot, is_watched = name[3:] or (None, True)
        transaction = self._waiting.pop(watch, None)

        known = [self._databases.enter(number).watches for number in databases or (0,)]
        is_whole = all(watches.is_intact(watch) for watches in known)
        for watches in known:
            watches.end(watch)
        if slot is not None:
            # This raises a redirection if the slot has moved to another group.
            self._front.dispatch_table.router.check(slot)
        if is_watched and not is_whole:
            return NIL_ARRAY

        # The nodes compare digests of each command's changes. End that of EXEC here, since each
        # write gets its own.
        store, applier = node.store, self._applier
        store.tracker.digest.end(EXEC, store.data, store.deadlines)
        # A write's position is that of the EXEC in its entry, with its own number in the high bits.
        place = applier.position
        if transaction is None:
            for number, write in enumerate(writes, 1):
                self._run(write, place | number << INSIDE_BITS)
            return []

        # The client is ours, so its reads run too. The writes keep the positions that they have on
        # the other nodes, or they would draw different random numbers.
        left = enumerate(writes, 1)
        for command, asked in transaction.commands:
            if command.write:
                number, write = next(left)
                answer = self._run(write, place | number << INSIDE_BITS)
            else:
                answer = applier.read_at(place, command, node, asked)
            transaction.encode(answer, command)
        return []

    def _run(self, words: Words, position: int) -> object:
        """Run one write of the transaction. Its position seeds its random numbers."""
        target, words = (words[0], words[1:]) if isinstance(words[0], int) else (0, words)
        return self._applier.write_at(position, target, words)
