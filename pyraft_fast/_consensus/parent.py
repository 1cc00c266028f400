"""The pipe to the serving process: incoming messages become calls, and calls become messages.

If the serving process dies (the pipe closes, or our parent changes), this process exits at once. No
cleanup is needed, because the log on disk is always consistent.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Callable
from typing import Final, NoReturn, Protocol, cast

from pyraft_fast._consensus.transport.proposals import Proposal, new_proposal
from pyraft_fast._ipc import pipe
from pyraft_fast._limits import MIB, PENDING_BYTES_MAX
from pyraft_fast.errors import ConfigError, ProtocolError, RaftException, StartError

ORPHAN_SECONDS: Final = 0.5  # between checks of the parent's pid
UNREAD_BYTES_MAX: Final = 1 * MIB  # beyond this backlog in the pipe, notes are dropped
EXIT_ORPHAN: Final = 3
EXIT_CONFIG: Final = 2  # this and the next are for the node, not for this process
EXIT_FAILURE: Final = 1


class PipeHost(Protocol):
    """What the serving side may ask for; see node.Node."""

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> None: ...
    def pass_on(self, proposal: Proposal) -> None: ...
    def on_wakeup(self) -> None: ...
    def read(self, context: int, by_lease: bool) -> None: ...
    def applied(self, index: int) -> None: ...
    def snapshot_taken(self, path: str, index: int, term: int) -> None: ...
    def fetch(self, index: int, nid: str) -> None: ...
    def clock(self, follows_wall: bool, advance_ms: int) -> None: ...
    def set_has_waiters(self, has_waiters: bool) -> None: ...
    def change(self, request_id: int, op: str, nid: str, addr: str) -> None: ...
    def transfer(self, request_id: int, nid: str) -> None: ...
    def status(self, request_id: int) -> None: ...
    def entries(self, request_id: int, index: int) -> None: ...
    def leave(self, request_id: int, hands_over: bool) -> None: ...
    def digests(self, nid: str, note: bytes) -> None: ...
    def serving_died(self) -> None: ...


class ParentPipe(asyncio.BufferedProtocol):
    """This process's end of the pipe.

    `on_start` receives the settings from the first message, and returns the object that handles the
    rest. `on_shutdown` is called for the last message. `describe` summarizes the state for a fatal
    error. `on_received` tells the serving process how many bytes have been read and processed.
    """

    def __init__(
        self, on_start: Callable[[dict[str, object]], PipeHost], on_shutdown: Callable[[], None],
        describe: Callable[[], str], on_received: Callable[[int], None],
        exit: Callable[[int], NoReturn] = os._exit,
    ) -> None:  # fmt: skip
        self._exit = exit
        self._on_start = on_start
        self._on_shutdown = on_shutdown
        self._describe = describe
        self._on_received = on_received
        self._decoder = pipe.Decoder()
        self._transport: asyncio.Transport | None = None
        self._served: PipeHost | None = None

    # asyncio protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.orphaned()

    def eof_received(self) -> bool:
        self.orphaned()

    def orphaned(self) -> NoReturn:
        """Exit, because the serving process is gone."""
        try:
            if self._served is not None:
                self._served.serving_died()
        finally:
            self._exit(EXIT_ORPHAN)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._decoder.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        try:
            self._decoder.buffer_updated(nbytes)
            while (message := self._decoder.next_message()) is not None:
                self._dispatch(message)
        except Exception as error:
            self.fatal(error)
        self._on_received(nbytes)  # last, so that batches in the mailbox cannot overtake these

    def _dispatch(self, message: pipe.Message) -> None:
        served = self._served
        if isinstance(message, pipe.Start):
            if served is not None:
                raise ProtocolError("the serving side starts twice")
            self._served = self._on_start(message.settings)
        elif served is None:
            raise ProtocolError(f"{type(message).__name__} came before START")
        elif isinstance(message, pipe.Propose):
            served.propose(message.start, message.batch, message.count, message.payload)
        elif isinstance(message, (pipe.Uncomputed, pipe.Computed)):
            served.pass_on(_proposal_of(message))
        elif isinstance(message, pipe.ReadRequest):
            served.read(message.context, message.by_lease)
        elif isinstance(message, pipe.AppliedIndex):
            served.applied(message.index)
        elif isinstance(message, pipe.SnapshotTaken):
            served.snapshot_taken(message.path, message.index, message.term)
        elif isinstance(message, pipe.Fetch):
            served.fetch(message.index, message.nid)
        elif isinstance(message, pipe.ClockUpdate):
            served.clock(message.follows_wall, message.advance_ms)
        elif isinstance(message, pipe.HasWaiters):
            served.set_has_waiters(message.has_waiters)
        elif isinstance(message, pipe.Digests):
            served.digests(message.nid, message.note)
        elif isinstance(message, pipe.Shutdown):
            served.on_wakeup()  # empty the mailbox first
            self._on_shutdown()
        else:
            self._dispatch_request(served, message)

    def _dispatch_request(self, served: PipeHost, message: pipe.Message) -> None:
        if isinstance(message, pipe.ChangeRequest):
            served.change(message.request_id, message.op, message.nid, message.addr)
        elif isinstance(message, pipe.TransferRequest):
            served.transfer(message.request_id, message.nid)
        elif isinstance(message, pipe.StatusRequest):
            served.status(message.request_id)
        elif isinstance(message, pipe.EntriesRequest):
            served.entries(message.request_id, message.index)
        elif isinstance(message, pipe.Leave):
            served.on_wakeup()  # empty the mailbox first
            served.leave(message.request_id, message.hands_over)
        else:
            raise ProtocolError(f"{type(message).__name__} is not for this process")

    def _send(self, message: pipe.Message) -> None:
        if self._transport is not None:
            self._transport.write(pipe.encode(message))

    # Messages to the serving process

    def ready(self, info: dict[str, object]) -> None:
        """See node.Parent."""
        self._send(pipe.Ready(**info))  # type: ignore[arg-type]

    def role(
        self, role: str, term: int, leader_nid: str, leader_addr: str, serving_ok: bool
    ) -> None:
        """See serving_side.Serving."""
        self._send(pipe.RoleStatus(role, term, leader_nid, leader_addr, serving_ok))

    def resend(self) -> None:
        """See serving_side.Serving."""
        self._send(pipe.Resend())

    def compute(self, one: Proposal) -> None:
        """See serving_side.Serving."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() <= PENDING_BYTES_MAX:
            fields = one.incarnation, one.start, one.batch, one.count, one.code, one.payload
            self._send(pipe.Uncomputed(*fields))

    def want_snapshot(self) -> None:
        """See serving_side.Serving."""
        self._send(pipe.SnapshotRequest())

    def digests(self, nid: str, note: bytes) -> None:
        """See node.Parent."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() <= UNREAD_BYTES_MAX:
            self._send(pipe.DigestsFrom(nid, note))

    def done(self, request_id: int, value: object, code: str, text: str) -> None:
        """See node.Parent."""
        self._send(pipe.RequestResult(request_id, value, code, text))

    def log(self, level: int, text: str) -> None:
        """Log a message through the serving process."""
        self._send(pipe.LogLine(level, text))

    def fatal(self, error: BaseException) -> NoReturn:
        """Report why this process cannot continue, and exit without another turn of the loop.

        The error may have left entries in memory that were never written. One more turn could
        acknowledge them.
        """
        try:
            self._report(error)
        finally:
            self._exit(pipe.EXIT_FATAL)

    def _report(self, error: BaseException) -> None:
        status = EXIT_CONFIG if isinstance(error, ConfigError) else EXIT_FAILURE
        text = str(error)
        if not isinstance(error, RaftException):
            text = f"consensus stops: {type(error).__name__}: {error}"
            self.log(logging.ERROR, _where(error))
        if not isinstance(error, ConfigError | StartError):
            text = f"{text} [{self._describe()}]"
        self._send(pipe.Fatal(status, text))
        if self._transport is None or self._transport.get_write_buffer_size():
            sys.stderr.write(f"pyraft-fast: {text}\n")  # the pipe is full


def _proposal_of(one: pipe.Uncomputed | pipe.Computed) -> Proposal:
    proposal = new_proposal(one.incarnation, one.start, one.batch, one.count, one.payload)
    if isinstance(one, pipe.Computed):
        proposal.time_ms = one.time_ms
    else:
        proposal.code = one.code
    return proposal


def _where(error: BaseException) -> str:
    """File and line of each call that led to `error`."""
    steps: list[str] = []
    trace = error.__traceback__
    while trace is not None:
        code = trace.tb_frame.f_code
        steps.append(f"{os.path.basename(code.co_filename)}:{trace.tb_lineno} {code.co_name}")
        trace = trace.tb_next
    return f"{type(error).__name__} at {' > '.join(steps[-8:])}"


async def watch_parent(parent_pid: int) -> None:
    """Return when another process has become this one's parent."""
    while os.getppid() == parent_pid:
        await asyncio.sleep(ORPHAN_SECONDS)
