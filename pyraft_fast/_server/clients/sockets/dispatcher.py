"""Reads one client's commands, and takes each through the gate to the part that runs it.

    data_received ─► pump ─► _take_commands ─► _offer, for each command:

    a write             joins the open batch, if `client.budget` has room for its expected reply
    a read or a no-op   joins the client's run of reads; a read right behind a write piggybacks
    a blocking pop      joins the open batch too if it has something to pop, but holds back the rest
    after MULTI         is queued in `client.transaction`
    any other           runs here: `at_once`, or alone when all earlier ones are answered

A command that has to wait stays in the input, and `client.state` gets the reason. The
connection calls `pump` again when that may have ended; see `connection_state`. Loop thread only.
"""

from asyncio import Transport
from typing import Any

from pyraft_fast._calling.packed_calls import unpack_call
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.envelope import inner_command, inner_name, is_wrapped
from pyraft_fast._commands.gate import WAIT
from pyraft_fast._commands.pins import mark_as_text
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._commands.table import http_error, is_http
from pyraft_fast._server.bounds import SWEEP_SECONDS, bounds
from pyraft_fast._server.clients.connections.connection import Connection, first_attempt
from pyraft_fast._server.clients.connections.connection_state import GATE, NOTHING, WaitReason
from pyraft_fast._server.clients.features import debugger, monitor, subscriptions, transactions
from pyraft_fast._server.clients.features.fills import FILLS, Fill
from pyraft_fast._server.clients.features.long_reads import in_steps
from pyraft_fast._server.clients.features.transactions import Transaction, exec_words
from pyraft_fast._server.clients.window import Window
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.rounds import ReadGroup
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, ProtocolError, RaftException, fatal_errors, mark_fatal


class Dispatcher:
    """The asyncio protocol of a client's socket."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.input = connection.input
        self._state = connection.state
        self._front = connection.front
        self._window = Window(self._front.proposer, self._front.read_queue.steady_ns)
        self._throttled_at = 0.0  # when an attempt last ended with a wait
        self._unanswered_bytes = 0  # received since all commands were last answered
        self._exec_answer = 0  # `connection.answered` reaches this with the latest EXEC's reply

        self._handler_answer = 0  # the same for the latest handler or script that may write
        self._read_answer = 0  # the same for the latest read that runs the program's code
        self._read_serial = 0  # of the batch that was open when that read came
        self._earlier_read_answer = 0  # like `_read_answer`, before that batch
        self._waits = self._front.dispatch_table.waits
        self._waiters = self._waits.waiters
        self._awaited = self._waits.awaited
        self._starting = self._waits.starting
        self._fills: list[Fill] = []  # of the latest write or transaction

        # These last for one call of `pump`.
        self._is_pumping = False
        self._group: ReadGroup | None = None  # of the previous read, if the next may share it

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
            self.input.parser.feed(data)
            self.input_arrived(len(data))
        except Exception as error:  # like `fatal_errors`, without the cost of a `with`
            mark_fatal(error)
            raise

    def eof_received(self) -> bool:
        """Keep the socket open, since the commands that have arrived are still answered."""
        self._state.end_input()
        with fatal_errors():
            self.connection.flush()
        return True

    def pause_writing(self) -> None:
        self._state.fall_behind()

    def resume_writing(self) -> None:
        with fatal_errors():
            self.connection.resume_writing()

    # Input

    def input_arrived(self, size: int) -> None:
        """Process `size` new bytes in the parser."""
        client = self.connection
        self._front.begin_input(client.id)
        client.count_input(size)
        self._unanswered_bytes = self._unanswered_bytes + size if client.waiting else size
        if not self._state.may_dispatch():
            self._limit_input(size)
        self.pump()
        self._front.end_input()

    def _limit_input(self, size: int) -> None:
        """Bound the input that piles up while this client's commands cannot be dispatched."""
        client = self.connection
        bytes_max = min(bounds.input_bytes_max, self._front.limits.input_bytes_max)
        if not self._state.is_open:
            self._state.discarded(size)
            self.input.clear()
        elif self.input.parser.pending > bytes_max:
            error = CommandError(
                f"more than {bytes_max:,} bytes of commands are waiting; this command "
                "and all after it were not executed: read the answers, or send shorter pipelines"
            )
            client.close_after_input()
            if self._state.parked is None:
                client.reply(error)
            else:
                self._state.parked.dismiss(error)

    def _refuse_input(self, failure: str) -> None:
        """Answer invalid input, and close the connection.

        A command that is too large is received first, but only up to the limit on input.
        `refused_bytes` is the least that is left of it, or 0 for other errors.
        """
        client = self.connection
        size = self.input.parser.refused_bytes
        if 0 < size <= bounds.input_bytes_max:
            client.reply(ProtocolError(f"{failure}; {self._front.limits.size_advice()}"))
            client.close_after_input()
        else:
            client.reply(ProtocolError(failure))
            client.close()

    # Commands

    def pump(self) -> None:
        """Dispatch commands until one has to wait, and pass on the answers that are ready."""
        # An admin command may send commands of its own, whose replies wake this connection. The
        # command behind it in the pipeline must not start then.
        if self._is_pumping:
            return

        client = self.connection
        had_output = len(client.out) > 0
        if self._state.may_dispatch():
            self._is_pumping = True
            self._dispatch()
            self._is_pumping = False

        # A client that has sent EXEC is not waiting for OK and QUEUED, so they can leave with
        # EXEC's reply. Output from before this call may have answers that it does wait for.
        if client.answered < self._exec_answer and not had_output:
            client.flush_with_next_answer()
        else:
            client.flush_soon()

    def _dispatch(self) -> None:
        """Make one attempt at the commands that have arrived, and record how it has ended."""
        client = self.connection
        front = self._front
        state = self._state
        previous = state.wait
        state.retry()

        taken = self._take_commands()
        self._run_reads()
        self._group = None  # its round may be requested before the next input arrives
        front.stats.count_commands(taken)
        if taken and previous is not NOTHING:
            self._count_wait(previous)
        if state.wait is not NOTHING:
            self._throttled_at = front.loop.time()

        if not state.may_dispatch():
            return
        if state.wait is NOTHING:
            self._check_drained(taken)
        elif state.wait is GATE:
            front.hold(client)
            front.retry_later()
        elif state.wait is WaitReason.PROPOSER:
            front.hold(client)
        elif not client.waiting:
            # Its reads have run at once, so no answer will wake it. Other clients come first now.
            front.loop.call_soon(self.pump)

    def _take_commands(self) -> int:
        """Dispatch commands in order until one has to wait. Returns how many were dispatched."""
        client = self.connection
        state = self._state
        taken = 0
        while state.wait is NOTHING and state.may_dispatch():
            words = self.input.peek()
            if words is None:
                break
            wait = self._offer(words)
            if wait is not NOTHING:
                state.wait_for(wait)
                break
            self.input.advance()
            taken += 1

            if client.queued == bounds.run_reads_max:
                self._run_reads()
            if len(client.out) > bounds.output_bytes_pause:
                client.flush()
        return taken

    def _count_wait(self, reason: WaitReason) -> None:
        """Count the time that the commands have just waited here toward their timeout.

        Otherwise the client would wait for two timeouts in a row. At the gate, this applies only if
        its own deadline was still running, give or take one retry. CLIENT PAUSE sets no deadline,
        so its time does not count. Time behind a full window counts during an outage.
        """
        front = self._front
        caller = self.connection.caller
        if reason is GATE and front.loop.time() < caller.deadline + SWEEP_SECONDS:
            front.reader.backdate(caller.waits_since)
        elif reason is WaitReason.WINDOW and front.proposer.is_stuck():
            front.reader.backdate(self._throttled_at)

    def _check_drained(self, taken: int) -> None:
        """No whole command is left. Decide whether to take further input."""
        client = self.connection
        front = self._front
        parser = self.input.parser
        if parser.failure is not None:
            self._refuse_input(parser.failure)
        elif front.proposer.flow.is_full:
            self._state.wait_for(WaitReason.PROPOSER)
            front.hold(client)
        elif front.is_parting and taken and client.is_reading and not parser.pending:
            # A stopping node closes before more can arrive. It does not if a command has partly
            # arrived, or if reading is paused and the socket may hold some.
            client.close()
        elif client.waiting and self._unanswered_bytes > bounds.unanswered_bytes_max:
            self._state.wait_for(WaitReason.ANSWERS)

    def _offer(self, words: list[str]) -> WaitReason:
        """Start or refuse a command, or return what it has to wait for."""
        client = self.connection
        front = self._front
        if self._fills and client.transaction is None:
            self._serve_blocked_clients()
        if client.waiting + client.late.size >= bounds.pipeline_commands_max:
            return WaitReason.ANSWERS
        if self._window.is_full(client.answered, client.waiting):
            return WaitReason.WINDOW
        if client.is_packed and not (words := self._unpack(words)):
            return NOTHING

        command = self._find(words[0])
        if command is None or command.has_subcommands:
            if self._respell(words):
                command = self._find(words[0])
            elif command is not None and debugger.answer(client, command, words):
                return NOTHING
        if (
            command is not None
            and ((command.is_machine and "@" in words[0]) or command.whole.find_inner is not None)
            and not self.connection.is_packed
        ):
            mark_as_text(words)
        # Even the gate may run the program's code. For a read, the reader sees to this.
        if command is not None and not (command.read or command.is_quick):
            front.output.send()

        verdict = front.gate.admit(client.caller, None if command is None else command.whole, words)
        if verdict is not None:
            if verdict is WAIT:
                return GATE
            # As in Redis, MULTI queues some commands with too many arguments, to fail at EXEC.
            if not transactions.is_checked_at_exec(client, command, words):
                self._refuse(command, words, verdict)
                return NOTHING

        # A script runs on every node, and its calls must obey this user's rules and our renamed
        # commands there too. So `signed` adds them, as it does for handlers and for commands that
        # list keys. Monitors see a command as it was sent.
        sent = words
        if client.caller.is_restricted or front.translate is not None:
            command, words = client.permissions.signed(client, command, words)
        if command.waits_if is not None or command.is_long is not None:
            command = self._variant_of(command, words)

        added_bytes = front.proposer.added_bytes
        if command.runs_program and command.read:
            self._note_read()
        if client.transaction is None and command.read:
            self._read(command, words)
        elif command.write and (command.runs_program or self._waiters) and not client.is_packed:
            if (wait := self._start_in_order(command, words)) is not NOTHING:
                return wait
        elif (wait := self._start(command, words)) is not NOTHING:
            return wait
        self._window.add(command, front.proposer.added_bytes - added_bytes)

        # With CLIENT TRACKING, a connection has a table of its own. `advance` ends CLIENT CACHING.
        if client.dispatch_table is not front.dispatch_table:
            client.dispatch_table.advance(command.name)
        if front.monitors and command.name != "monitor":
            monitor.show(client, sent)
        return NOTHING

    def _start_in_order(self, command: BoundCommand, words: list[str]) -> WaitReason:
        """Like `_start`, for a write that may look at the time or serve blocked clients."""
        client = self.connection
        inner, inner_words = command, words
        if command.find_inner is not None and is_wrapped(words):
            inner = command.find_inner(inner_name(words)) or command
            inner_words = inner_command(words)

        if inner.is_machine:
            return WaitReason.ANSWERS if self._is_time_ahead() else self._start(command, words)
        if inner.runs_program:
            self._handler_answer = client.answered + client.waiting + 1

        wait = self._start(command, words)
        if wait is NOTHING and self._waiters and self._may_fill(inner, inner_words):
            self._fills += self._waits.fills_of(inner, inner_words)
        return wait

    def _note_read(self) -> None:
        """A read that may look at the time is about to start, or to join a transaction."""
        client = self.connection
        if self._read_serial != self._front.proposer.serial:
            self._read_serial = self._front.proposer.serial
            self._earlier_read_answer = self._read_answer
        self._read_answer = client.answered + client.waiting + 1

    def _is_time_ahead(self) -> bool:
        """Whether a command in flight could see a later time than a machine's write sent now.

        That write takes its time before it is logged, and other commands only afterwards. A read
        that shares its batch is safe, since the applier limits the time that it sees.
        """
        client = self.connection
        is_same_batch = self._read_serial == self._front.proposer.serial
        read_answer = self._earlier_read_answer if is_same_batch else self._read_answer
        return client.waiting > 0 and client.answered < max(self._handler_answer, read_answer)

    def _may_fill(self, command: BoundCommand, words: Words) -> bool:
        """Rule out most writes, without the cost of interpreted code."""
        if command.runs_program or command.name not in FILLS:
            return command.runs_program
        key = words[FILLS[command.name][0]]
        for keys in self._awaited.values():  # noqa: SIM110 - a cdef method cannot have a generator
            if key in keys:
                return True
        return False

    def _serve_blocked_clients(self) -> None:
        """Let the clients that the latest write may serve go ahead of the next command."""
        client = self.connection
        fills, self._fills = self._fills, []
        if client.noop_writes:
            self._front.proposer.propose_queued(client)
        if client.waiting:  # otherwise it has woken them itself
            self._waits.serve_ahead(fills)

    def _start(self, command: BoundCommand, words: list[str]) -> WaitReason:
        """Pass on an admitted command other than a plain read, or return what it waits for."""
        client = self.connection
        reader = self._front.reader
        if client.transaction is not None:
            if isinstance(client.transaction, Transaction):
                return self._add_to_transaction(client.transaction, command, words)
            client.transaction.accept(client, command, words)  # a RESP2 subscriber
        elif (
            command.noop is not None
            and len(words) >= command.noop_words_min  # a call with fewer words is never a no-op
            and reader.is_noop(client, command, words)
        ):
            command.stats.calls += 1
            self._group = reader.join_noop(client, command, words, self._group)
        elif command.at_once:
            command.stats.calls += 1
            client.reply(command.function(client, words), command)
        else:
            # Earlier reads that need no round get out of the way first. But no-ops join a write's
            # batch, so that both see the same time, and the same items have expired for them.
            if not (command.write and client.noop_writes):
                self._run_reads()
            if not self._state.may_dispatch():
                return WaitReason.ANSWERS  # the client has to read their replies
            if command.write and client.budget.admits(client, command, words):
                self._write(command, words)
            elif command.write or client.waiting:
                return WaitReason.ANSWERS
            elif self._finds_element(command, words):
                self._pop(command, words)
            else:
                client.run_alone(command, words)
        return NOTHING

    def _finds_element(self, command: BoundCommand, words: list[str]) -> bool:
        """Whether a command is a built-in blocking write that, by our data, need not wait."""
        whole = command.whole
        if whole is command or whole.noop is None or whole.runs_program:
            return False
        if self._starting:  # these callers came first, and have yet to try
            return False
        try:  # this is only a guess, so it needs neither the lock nor the exact time
            return whole.noop(self._front.host, words) is NotImplemented
        except RaftException:
            return False

    def _pop(self, command: BoundCommand, words: list[str]) -> None:
        client = self.connection
        command.stats.calls += 1
        attempt = first_attempt(client, command, words, command.name in FILLS)
        try:
            self._front.proposer.write(attempt, words, command.target)
        except CommandError as error:
            client.reply(error)
        else:
            client.block(attempt)

    def _add_to_transaction(
        self, transaction: Transaction, command: BoundCommand, words: list[str]
    ) -> WaitReason:
        """Offer a command to the client's transaction, which it may also end."""
        client = self.connection
        if transaction.has_writes:
            self._run_reads()
        if transaction.has_calls and self._is_time_ahead():  # a batch may have closed meanwhile
            return WaitReason.ANSWERS
        wait = transaction.accept(client, command, words)
        if client.transaction is not transaction:
            if transaction.read is not None:  # it runs as one read
                self._read(transaction.read, exec_words(transaction))
            self._exec_answer = client.answered + client.waiting
        return wait

    def _run_reads(self) -> None:
        """Run the reads that have needed no round.

        Their group is not shared any further, since a later read must check again that the data are
        current, for example that the lease still holds.
        """
        if self._group is not None and self._group.confirmed:
            self._group = None
        self.connection.run_reads()

    def _variant_of(self, command: BoundCommand, words: list[str]) -> BoundCommand:
        """Choose the form of a command that suits its arguments.

        For example, XREAD blocks only with BLOCK, and DUMP runs in steps only for a large value.
        """
        if command.waits_if is not None:
            return command.chosen_by(words)
        client = self.connection
        if command.is_long is not None and client.transaction is None and command.is_long(words):
            return in_steps(command, client.read_mode, self._front.calls)
        return command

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
        if real is None or real[0] in users_of(self._front.host.store).renames:
            return False
        words[:] = real
        return True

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
        is_malformed = command is None or not command.words_min <= len(words) <= command.words_max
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

    def _read(self, command: BoundCommand, words: Words) -> None:
        """Let a read piggyback, or add it to the client's run."""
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

        if front.proposer.may_piggyback(client) and client.budget.admits_read(command, words):
            front.proposer.piggyback(client, command, words)
        else:
            self._group = front.reader.join(client, command, words, self._group)

    def _write(self, command: BoundCommand, words: list[str]) -> None:
        client = self.connection
        stats = command.stats_for(words)
        stats.calls += 1
        try:
            self._front.proposer.write(client, words, command.target)
        except CommandError as error:
            client.reply(error)
        if self._front.proposer.flow.is_full:
            self._state.wait_for(WaitReason.PROPOSER)
