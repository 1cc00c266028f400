"""Reads one client's commands, and takes each through the gate to the part that runs it.

It stops taking commands when its `Window` is full, too much output is unread, a command must wait
for earlier ones, or the node is overloaded. The `Connection` gets the answers.

    data_received ─► pump ─► _dispatch, which parses a chunk ─► run, for each command:

    a write             joins the open batch, if `client.budget` has room for its expected reply
    a read or a no-op   is queued for a round; a read right behind a write piggybacks instead
    after MULTI         is queued in `client.transaction`
    any other           runs here: `at_once`, or alone when all earlier ones are answered

If a command has to wait, for any reason, the rest of its chunk goes back into the list
`input.held`. The flag `input.is_held` says that the reason is the gate or, for EXEC, a full
proposer. The front then retries later. `input.has_more` says that the parser may have further
commands. The parser first returns all valid commands, keeps an error in `failure`, and raises it on
the next request.

`client.answered` counts the replies that were delivered, and `client.waiting` those still due.
`client.writing_paused` is set while too much output is unread. A `group` here is a `ReadGroup`.

Loop thread only. The connection must call `pump` again when waiting commands may go on.
"""

from __future__ import annotations

from asyncio import Transport
from typing import Any

from pyraft_fast._calling.packed_calls import unpack_call
from pyraft_fast._commands.gate import WAIT
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._commands.table import http_error, is_http
from pyraft_fast._commands.words import Words
from pyraft_fast._server.bounds import SWEEP_SECONDS, bounds
from pyraft_fast._server.clients import monitor, subscriptions, transactions
from pyraft_fast._server.clients.connection import Connection
from pyraft_fast._server.clients.long_reads import in_steps
from pyraft_fast._server.clients.transactions import Transaction, exec_words
from pyraft_fast._server.clients.window import Window
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.rounds import ReadGroup
from pyraft_fast.errors import CommandError, ProtocolError, RaftException, fatal_errors, mark_fatal

TAKE_MAX = 1024  # commands taken from the parser at a time


class Dispatcher:
    """The asyncio protocol of a client's socket."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.input = connection.input
        self._front = connection.front
        self._window = Window(self._front.proposer, self._front.read_queue.steady_ns)
        self._throttled_at = 0.0  # when the window held back the next command, or 0
        self._exec_answer = 0  # `connection.answered` reaches this with the latest EXEC's reply

    # Called by the event loop. An exception in any of these halts the node.

    def connection_made(self, transport: Transport) -> None:
        with fatal_errors():
            self.connection.attach(transport, dispatch=self.pump)

    def connection_lost(self, exc: Exception | None) -> None:
        with fatal_errors():
            self.connection.detach()
            subscriptions.end(self.connection)

    def data_received(self, data: bytes) -> None:
        try:
            self._receive(data)
        except Exception as error:  # like `fatal_errors`, without the cost of a `with`
            mark_fatal(error)
            raise

    def _receive(self, data: bytes) -> None:
        self.input.parser.feed(data)
        front = self._front
        was_last = front.hear(self.connection.id)
        if not was_last:
            self.handle_input(len(data))
            return

        # The previous input came from this client too, so no other is likely to share its
        # batch or round. We send those right away, instead of at the end of the turn: `take_turn`
        # returns True if calling `end_turn` is now up to us. A *delegated* proposer is on loan to
        # the program's threads, and we leave it there.
        sends = not front.proposer.is_delegated and front.proposer.take_turn()
        asks = front.read_queue.take_turn()
        try:
            self.handle_input(len(data))
        finally:
            if sends:
                front.proposer.end_turn()
            if asks:
                front.read_queue.end_turn()

    def eof_received(self) -> bool:
        """The client sends no more (`printf ... | nc`), but its commands are still answered.

        A client that waits for a key counts as gone, as in Redis: nothing may be taken for it.
        """
        self.input.end()
        with fatal_errors():
            self.connection.flush()
        return True

    def pause_writing(self) -> None:
        self.connection.pause_writing()

    def resume_writing(self) -> None:
        with fatal_errors():
            self.connection.resume_writing()

    # Commands

    def handle_input(self, size: int) -> None:
        """Process `size` new bytes in the parser."""
        client = self.connection
        client.count_input(size)
        if client.writing_paused or client.blocked or client.closing:
            self._limit_input(size)
        self.pump()

    def _limit_input(self, size: int) -> None:
        """Bound the input that piles up while this client's commands cannot be dispatched.

        Above the limit, the client gets an error and is closed. It may read that error only after
        it has sent everything, so we keep receiving, and discard the bytes.
        """
        client = self.connection
        bytes_max = min(bounds.input_bytes_max, self._front.limits.input_bytes_max)
        if not client.closing and self.input.parser.pending > bytes_max:
            error = CommandError(
                f"more than {bytes_max:,} bytes of commands are waiting; this command "
                "and all after it were not executed: read the answers, or send shorter pipelines"
            )
            client.close_after_input()
            if client.parked is None:
                client.reply(error)
            else:
                client.parked.dismiss(error)

        if client.closing:
            self.input.discard(size)
        else:
            self.input.postpone()

    def pump(self) -> None:
        """Dispatch commands until one has to wait, and write the answers that are ready."""
        client = self.connection
        had_output = len(client.out) > 0
        if not (client.blocked or client.closing or client.writing_paused):
            try:
                self._dispatch()
            except ProtocolError as error:
                self._refuse_input(error)

        # A client that has sent EXEC is not waiting for OK and QUEUED, so they can leave with
        # EXEC's reply. Output from before this call may have answers that it does wait for.
        if client.answered < self._exec_answer and not had_output:
            client.flush_with_next_answer()
        else:
            client.flush()

    def _refuse_input(self, error: ProtocolError) -> None:
        """Answer invalid input, and close the connection.

        Clients read only once they have sent the whole command. So an argument that is too large
        is discarded first, or they would see a broken connection instead of the error. We do
        that only up to the limit on input. `refused_bytes` is its size, or 0 for other errors.
        """
        client = self.connection
        size = self.input.parser.refused_bytes
        if 0 < size <= bounds.input_bytes_max:
            client.reply(ProtocolError(f"{error}; {self._front.limits.size_advice()}"))
            # The argument and its line end are still to come, less the part that has arrived.
            client.close_after_input(size + len(b"\r\n") - self.input.parser.pending)
        else:
            client.reply(error)
            client.close()

    def _dispatch(self) -> None:
        """Parse and run commands in chunks, until none is left or the client has to wait.

        Raises ProtocolError when it reaches invalid input.
        """
        client = self.connection
        was_held = self.input.is_held
        if was_held:
            self.input.end_hold()
        throttled_at = self._throttled_at
        self._throttled_at = 0.0

        while True:
            commands = self.input.pop_held() if self.input.held else self._pull()
            if not commands:
                return
            taken = self.run(commands)

            # Time at the gate counts toward a command's timeout, and so does time behind a full
            # window during an outage. Otherwise the client would wait for two timeouts in a row.
            # This applies only if the gate's own deadline was still running, give or take one
            # retry. CLIENT PAUSE sets no deadline, so its time does not count.
            if (
                was_held
                and taken
                and self._front.loop.time() < client.caller.deadline + SWEEP_SECONDS
            ):
                self._front.reader.backdate(client.caller.waits_since)
            if throttled_at and self._front.proposer.is_stuck():
                self._front.reader.backdate(throttled_at)

            if client.closing:
                return
            if taken < len(commands):
                self.input.put_back(commands[taken:])
            if client.blocked or self.input.is_held or self._front.proposer.flow.is_full:
                return
            if self._throttled_at:
                if not client.waiting:  # its reads ran at once; the other clients come first now
                    self._front.loop.call_soon(self.pump)
                return

            if len(client.out) > bounds.output_bytes_pause:
                client.flush()
                if client.writing_paused:
                    return
            elif self.input.held:
                if client.waiting or client.writing_paused:
                    return  # earlier answers have to arrive, or be read, first
            elif not self.input.has_more and self.input.parser.failure is None:
                # All input is dispatched. A stopping node closes before more can arrive, unless a
                # command has partly arrived, or reading is paused and the socket may hold some.
                if (
                    self._front.is_parting
                    and self.input.is_reading
                    and not self.input.parser.pending
                ):
                    client.close()
                return

    def _pull(self) -> list[list[str]]:
        """Parse the next commands, up to the pipeline limit."""
        client = self.connection
        available = bounds.pipeline_commands_max - client.waiting - client.late.size
        commands = self.input.parse(min(available, TAKE_MAX))
        if self._front.translate is not None:  # it undoes `rename-command`
            self._front.translate(commands)
        return commands

    def run(self, commands: list[list[str]]) -> int:
        """Dispatch commands in order until one has to wait. Returns how many were dispatched."""
        client = self.connection
        front = self._front
        reader = front.reader
        proposer = front.proposer
        group: ReadGroup | None = None  # shared by consecutive reads
        taken = 0
        for words in commands:
            if self._window.is_full(client.answered, client.waiting):
                self._throttled_at = front.loop.time()
                break
            if client.is_packed and not (words := self._unpack(words)):
                taken += 1
                continue

            # Find the command, and ask the gate.
            added_bytes = proposer.added_bytes
            command = self._find(words[0])
            if (command is None or command.has_subcommands) and self._respell(words):
                command = self._find(words[0])
            verdict = front.gate.admit(
                client.caller, None if command is None else command.whole, words
            )
            if verdict is not None:
                if verdict is WAIT:
                    client.hold()
                    break
                # As in Redis, MULTI queues some commands with too many arguments, to fail at EXEC.
                if not transactions.is_checked_at_exec(client, command, words):
                    self._refuse(command, words, verdict)
                    taken += 1
                    if client.closing:
                        break
                    continue

            # A script runs on every node, and its calls must obey this user's rules and our renamed
            # commands there too. So `signed` wraps it with them. Monitors see it as it was sent.
            sent = words
            if client.caller.is_restricted or front.translate is not None:
                command, words = client.permissions.signed(client, command, words)
            command = self._variant_of(command, words)

            # Pass it on. `run_joined` runs the earlier reads that need no round, so that they are
            # out of the way before a write or a command that runs alone.
            if client.transaction is not None and isinstance(client.transaction, Transaction):
                transaction = client.transaction
                if transaction.has_writes:
                    group = reader.run_joined(client, group)
                if not transaction.accept(client, command, words):
                    break
                if client.transaction is not transaction:
                    group = self._end_transaction(transaction, group)
            elif client.transaction is not None:  # a RESP2 subscriber
                client.transaction.accept(client, command, words)
            elif command.read:
                group = self._read(command, words, group)
            elif (
                command.noop is not None
                and len(words) >= command.noop_least  # a call with fewer words is never a no-op
                and reader.is_noop(client, command, words)
            ):
                command.stats.calls += 1
                group = reader.join_noop(client, command, words, group)
            elif command.at_once:
                self._run_at_once(command, words)
            else:
                if group is not None:
                    group = reader.run_joined(client, group)
                if command.write and client.budget.admits(client, command, words):
                    self._write(command, words)
                elif command.write or client.waiting:
                    break  # earlier commands have to be answered first
                else:
                    client.run_alone(command, words)
            taken += 1
            self._window.add(command, proposer.added_bytes - added_bytes)
            self._report(command, sent)

            is_full = len(client.out) > bounds.output_bytes_pause or (
                command.write and proposer.flow.is_full
            )
            if is_full or client.closing or client.blocked:
                break

        front.stats.count_commands(taken)
        reader.run_joined(client, group)
        return taken

    def _end_transaction(
        self, transaction: Transaction, group: ReadGroup | None
    ) -> ReadGroup | None:
        """Queue an ended transaction if it runs as one read. Returns the next read's group."""
        if transaction.read is not None:
            group = self._read(transaction.read, exec_words(transaction), group)
        self._exec_answer = self.connection.answered + self.connection.waiting
        return group

    def _variant_of(self, command: BoundCommand, words: list[str]) -> BoundCommand:
        """Choose the form of a command that suits its arguments.

        For example, XREAD blocks only with BLOCK, and DUMP runs in steps only for a large value.
        """
        if command.waits_if is not None:
            return command.chosen_by(words)
        if (
            command.is_long is not None
            and self.connection.transaction is None
            and command.is_long(words)
        ):
            return in_steps(command, self.connection.read_mode, self._front.calls)
        return command

    def _report(self, command: BoundCommand, words: list[str]) -> None:
        """Tell client-side caching and the monitors of a dispatched command."""
        # With CLIENT TRACKING, a connection has a table of its own. `advance` ends CLIENT CACHING.
        if self.connection.dispatch_table is not self._front.dispatch_table:
            self.connection.dispatch_table.advance(command.name)
        if self._front.monitors and command.name != "monitor":
            monitor.show(self.connection, words)

    def _find(self, name: str) -> Any:
        """Return the command for the client's database, or for the one selected inside MULTI.

        Returns None for an unknown name.
        """
        client = self.connection
        if client.transaction is not None and isinstance(client.transaction, Transaction):
            transaction = client.transaction
            if transaction.target != client.target:
                return client.dispatch_table.find(name, transaction.target)
        command = client.known.get(name)
        return client.dispatch_table.find(name, client.target) if command is None else command

    def _respell(self, words: list[str]) -> bool:
        """Replace `RAFT X` or `RAFT.X` by its real spelling, in place. Returns whether it did."""
        real = respelled(words)
        # The other spelling must not bring back a command that `rename-command` has hidden.
        if real is None or real[0] in self._front.host.store.databases.users.renames:
            return False
        words[:] = real
        return True

    def _run_at_once(self, command: BoundCommand, words: list[str]) -> None:
        command.stats.calls += 1
        self.connection.reply(command.function(self.connection, words))

    def _unpack(self, words: list[str]) -> list[str]:
        """The words of a packed call, or none if it has been refused."""
        try:
            return unpack_call(words, self._command_of_call)
        except CommandError as error:
            self.connection.reply(error)
            return []

    def _command_of_call(self, name: str) -> Any:
        """Wrap `_find` for use as a callback, since it is a C function when compiled."""
        return self._find(name)

    def _refuse(self, command: BoundCommand | None, words: list[str], error: RaftException) -> None:
        """Answer a command with the gate's error, and apply the side effects of that refusal."""
        client = self.connection
        is_malformed = command is None or not command.least <= len(words) <= command.most
        if is_malformed and is_http(words):
            # The body of an HTTP request must not be run as commands.
            client.close()
            error = http_error()
        elif command is not None and command.name == "select" and words[1:] != ["0"]:
            client.deselect()  # its next commands must not run in database 0 by mistake

        error = transactions.refused(client, command, error)
        if client.dispatch_table is not self._front.dispatch_table:
            client.dispatch_table.advance(words[0].lower())

        if command is None:
            self._front.dispatch_table.unknown.refuse(error)
        else:
            command.whole.stats_for(words).refuse(error)
        client.reply(error)

    def _read(
        self, command: BoundCommand, words: Words, group: ReadGroup | None
    ) -> ReadGroup | None:
        """Let a read piggyback, or queue it for a round. Returns the next read's group."""
        client = self.connection
        front = self._front
        command.stats.calls += 1

        # After RPUSH has woken a blocked client, LLEN must not count the element that this client
        # gets. `promised` has the keys with such a pop in flight, and `follow` puts the read behind
        # the pop. A packed call is exempt, as its words are a machine's arguments and not keys. So
        # is a local read, which must not wait for other nodes.
        if front.promised and not (
            client.is_packed
            or front.promised.keys().isdisjoint(words)
            or client.caller.reads_locally
        ):
            front.proposer.follow(client)

        if front.proposer.may_piggyback(client):
            front.proposer.piggyback(client, command, words)
            return group
        return front.reader.join(client, command, words, group)

    def _write(self, command: BoundCommand, words: list[str]) -> None:
        client = self.connection
        stats = command.stats_for(words)
        stats.calls += 1
        try:
            self._front.proposer.write(client, words, command.target)
        except CommandError as error:
            client.reply(error)
