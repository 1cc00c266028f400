"""The pipe to the serving process: incoming messages become calls, and calls become messages.

If the serving process dies (the pipe closes, or our parent changes), this process exits at once. No
cleanup is needed, because the log on disk is always consistent.
"""

import asyncio
import logging
import os
import sys
import traceback
from collections.abc import Callable
from typing import Final, NoReturn, Protocol, cast

from pyraft_fast._base.limits import MIB, PENDING_BYTES_MAX
from pyraft_fast._consensus.transport.proposals import Proposal, new_proposal
from pyraft_fast._ipc import pipe
from pyraft_fast.errors import ConfigError, ProtocolError, RaftException, StartError

ORPHAN_SECONDS: Final = 0.5  # between checks of the parent's pid
UNREAD_BYTES_MAX: Final = 1 * MIB  # beyond this backlog in the pipe, notes are dropped
EXIT_ORPHAN: Final = 3
EXIT_CONFIG: Final = 2  # this and the next are for the node, not for this process
EXIT_FAILURE: Final = 1


class PipeHost(Protocol):
    """The node, as the pipe sees it."""

    def handle(self, message: pipe.ToConsensus) -> None: ...

    def show_term(self, term: int) -> None: ...

    def serving_died(self) -> None: ...


class ParentPipe(asyncio.BufferedProtocol):
    """This process's end of the pipe.

    `on_start` receives the settings from the first message, and returns the object that handles the
    rest. `on_shutdown` is called for the last message. `describe` summarizes the state for a fatal
    error. `on_received` tells the serving process how many bytes have been read and processed.
    """

    def __init__(
        self,
        on_start: Callable[[dict[str, object]], PipeHost],
        on_shutdown: Callable[[], None],
        describe: Callable[[], str],
        on_received: Callable[[int], None],
        exit: Callable[[int], NoReturn] = os._exit,
    ) -> None:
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
        if not isinstance(message, pipe.ToConsensus):
            raise ProtocolError(f"{type(message).__name__} is not for this process")
        if isinstance(message, pipe.Start):
            if served is not None:
                raise ProtocolError("the serving side starts twice")
            self._served = self._on_start(message.settings)
        elif served is None:
            raise ProtocolError(f"{type(message).__name__} came before START")
        else:
            served.handle(message)
            if isinstance(message, pipe.Shutdown):
                self._on_shutdown()

    # Messages to the serving process

    def send(self, message: pipe.Message) -> None:
        """Send a message, however many are still unread."""
        if self._transport is not None:
            self._transport.write(pipe.encode(message))

    def role(
        self, role: str, term: int, leader_nid: str, leader_addr: str, serving_ok: bool
    ) -> None:
        """Report the node's current role."""
        if self._served is not None:
            self._served.show_term(term)
        self.send(pipe.RoleStatus(role, term, leader_nid, leader_addr, serving_ok))

    def resend(self) -> None:
        """Request all pending batches again, in order, because some may have been lost."""
        self.send(pipe.Resend())

    def compute(self, one: Proposal) -> None:
        """Pass a batch to the write pipeline, which proposes it again. It may be lost."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() <= PENDING_BYTES_MAX:
            fields = one.incarnation, one.start, one.batch, one.count, one.code, one.payload
            self.send(pipe.BatchToExecute(*fields, one.traces))

    def want_snapshot(self) -> None:
        """Request a new snapshot."""
        self.send(pipe.SnapshotRequest())

    def note(self, nid: str, note: bytes) -> None:
        """Deliver a note from member `nid`."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() <= UNREAD_BYTES_MAX:
            self.send(pipe.NoteFrom(nid, note))

    def done(self, request_id: int, result: object) -> None:
        """Answer a request with its value or its error."""
        if isinstance(result, RaftException):
            self.send(pipe.RequestResult(request_id, None, result.code, str(result)))
        else:
            self.send(pipe.RequestResult(request_id, result, "", ""))

    def log(self, level: int, text: str) -> None:
        """Log a message through the serving process."""
        self.send(pipe.LogLine(level, text))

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
        self.send(pipe.Fatal(status, text))
        if self._transport is None or self._transport.get_write_buffer_size():
            sys.stderr.write(f"pyraft-fast: {text}\n")  # the pipe is full


def proposal_of(one: pipe.BatchToExecute | pipe.ExecutedBatch) -> Proposal:
    """The batch in a message, on its way to or from the write pipeline."""
    proposal = new_proposal(one.incarnation, one.start, one.batch, one.count, one.payload)
    if isinstance(one, pipe.ExecutedBatch):
        proposal.time_ms = one.time_ms
    else:
        proposal.code, proposal.traces = one.schema_checksum, one.traces
    return proposal


def _where(error: BaseException) -> str:
    """File and line of each call that led to `error`."""
    steps = [
        f"{os.path.basename(frame.f_code.co_filename)}:{line} {frame.f_code.co_name}"
        for frame, line in traceback.walk_tb(error.__traceback__)
    ]
    return f"{type(error).__name__} at {' > '.join(steps[-8:])}"


async def watch_parent(parent_pid: int) -> None:
    """Return when another process has become this one's parent."""
    while os.getppid() == parent_pid:
        await asyncio.sleep(ORPHAN_SECONDS)
