"""The serving loop's connection to the consensus process: the pipe, the ring and the mailbox.

Messages are sent at once, or queued in order while the pipe is full. Incoming messages become
events. When the pipe closes, the process counts as dead.
"""

import asyncio
import contextlib
import socket
from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc import pipe
from pyraft_fast._ipc.notes import REPORT_PREFIX
from pyraft_fast._ipc.os_threads import has_greenlets
from pyraft_fast._ipc.system import OS, System
from pyraft_fast._native._mailbox import ADDED_WAKE, NOT_ADDED
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.consensus import ConsensusEvents, ConsensusRequest, Shortcut
from pyraft_fast._server.link.link import Spawn
from pyraft_fast.errors import ProtocolError

logger = get_logger(__name__)

REAP_SECONDS: Final = 0.1  # a process that closed its pipe is about to be gone
BACKLOG_PARTS_MAX: Final = 10_000  # beyond this, read requests and notes are dropped
PARTS_MAX: Final = 64  # of one write
REQUESTS: Final[dict[str, Any]] = {
    "change": pipe.ChangeRequest, "transfer": pipe.TransferRequest, "status": pipe.StatusRequest,
    "leave": pipe.Leave, "entries": pipe.EntriesRequest,
    "cut": pipe.CutRequest, "drop": pipe.DropRequest,
}  # fmt: skip


def spawner(settings: Settings, listener: socket.socket, lock_fd: int) -> Spawn:
    """Return a function that starts, or restarts, the node's consensus process."""
    return lambda loop, events: ConsensusChild(settings, listener.fileno(), lock_fd, loop, events)


class ConsensusChild:
    """Implements `consensus.Consensus` with a real process. Loop thread only."""

    def __init__(
        self,
        settings: Settings,
        listen_fd: int,
        lock_fd: int,
        loop: asyncio.AbstractEventLoop,
        events: ConsensusEvents,
        system: System = OS,
    ) -> None:
        self._loop = loop
        self._events = events
        self._child = system.start_child(listen_fd, lock_fd, ring_bytes=settings.ring_bytes)
        self._pipe = self._child.pipe
        self._wake = partial(system.wake, self._child.to_consensus)
        self._clear = partial(system.clear, self._child.to_serving)
        self._on_records, self._on_report = events.records, events.report
        ring, mailbox = self._child.ring, self._child.mailbox
        self._ring, self._mailbox = ring, mailbox
        self.take, self.sleep, self.lease = ring.take, ring.sleep, ring.posted
        shortcut = Shortcut(mailbox.put, self._wake)
        self.shortcut = None if has_greenlets() else shortcut  # they must not hold a thread's lock
        self._given_bytes = 0  # total written or queued for the pipe
        # End of the last batch in the pipe; the mailbox must not overtake it.
        self._proposed_bytes = 0
        self._decoder = pipe.Decoder()
        self._backlog: deque[bytes | memoryview] = deque()
        self._open = True
        loop.add_reader(self._pipe.fileno(), self._readable)
        loop.add_reader(self._child.to_serving, self._on_wakeup)
        self._send(pipe.Start(settings.for_consensus()))

    @property
    def pid(self) -> int:
        return self._child.pid

    # Sending

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        may_pass = self._ring.received() >= self._proposed_bytes
        if may_pass and self._is_added(self._mailbox.put(start, batch, count, payload)):
            return True
        self._write(pipe.propose_head(start, batch, count, len(payload)), payload)
        self._proposed_bytes = self._given_bytes
        return False

    def pass_on(self, *batches: pipe.BatchToExecute | pipe.ExecutedBatch) -> None:
        self._write(b"".join([pipe.encode(batch) for batch in batches]))
        self._proposed_bytes = self._given_bytes

    def add(self, count: int, payload: bytes) -> bool:
        return self._is_added(self._mailbox.add(count, payload))

    def _is_added(self, added: int) -> bool:
        """Interpret the mailbox's result, and wake consensus if it asked for that."""
        if added == ADDED_WAKE:
            self._wake()
        return added != NOT_ADDED

    def is_behind(self) -> bool:
        return self._open and self._ring.received() != self._given_bytes

    def read(self, context: int, by_lease: bool) -> None:
        if self._open and not self.is_behind() and self._mailbox.put_read(2 * context + by_lease):
            self._wake()
        elif len(self._backlog) < BACKLOG_PARTS_MAX:
            self._send(pipe.ReadRequest(context, by_lease))

    def applied(self, index: int) -> None:
        self._send(pipe.AppliedIndex(index))

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        self._send(pipe.SnapshotTaken(path, index, term))

    def fetch(self, index: int, nid: str) -> None:
        self._send(pipe.Fetch(index, nid))

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        self._send(pipe.ClockUpdate(follows_wall, advance_ms))
        if advance_ms:  # the next batch must get the new time, or paused TTLs lose the downtime
            self._proposed_bytes = self._given_bytes

    def set_has_waiters(self, has_waiters: bool) -> None:
        self._send(pipe.HasWaiters(has_waiters))

    def rename_log(self) -> None:
        self._send(pipe.RenameLog())

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        self._send(REQUESTS[request.name](request_id, *request.fields))

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        may_pass = note.startswith(REPORT_PREFIX) and self._open and not self.is_behind()
        if may_pass and self._mailbox.put_outgoing(nid, note, awaited):
            self._wake()
        elif len(self._backlog) < BACKLOG_PARTS_MAX:
            self._send(pipe.Note(nid, note, awaited))

    def shutdown(self) -> None:
        self._send(pipe.Shutdown())

    def _send(self, message: pipe.Message) -> None:
        self._write(pipe.encode(message))

    def _write(self, head: bytes, body: bytes = b"") -> None:
        if not self._open:
            return
        parts = (head, body) if body else (head,)  # a tick has no payload
        given = len(head) + len(body)
        self._given_bytes += given
        sent = 0 if self._backlog else self._try_send(parts)
        if sent < given:
            if not self._backlog:
                self._loop.add_writer(self._pipe.fileno(), self._writable)
            self._backlog.extend(parts)
            self._forget(sent)

    def _writable(self) -> None:
        """Send the next part of the backlog. The loop calls again while the pipe has room."""
        self._forget(self._try_send(list(islice(self._backlog, PARTS_MAX))))
        if not self._backlog:
            self._loop.remove_writer(self._pipe.fileno())

    def _try_send(self, parts: Sequence[bytes | memoryview]) -> int:
        try:
            return self._pipe.sendmsg(parts)
        except OSError:  # the pipe is full, or the process is gone and `_readable` will notice
            return 0

    def _forget(self, sent: int) -> None:
        """Drop the first `sent` bytes of the backlog."""
        while sent > 0:
            part = self._backlog.popleft()
            if sent < len(part):
                self._backlog.appendleft(memoryview(part)[sent:])
            sent -= len(part)

    # Receiving

    def _readable(self) -> None:
        """Read until nothing is left. After an error on the socket, uvloop calls only once."""
        while self._open:
            try:
                count = self._pipe.recv_into(self._decoder.get_buffer())
            except BlockingIOError:
                return
            except OSError:
                count = 0
            if count:
                self._decoder.buffer_updated(count)
                self._receive_all()
            else:
                self._gone()

    def _receive_all(self) -> None:
        try:
            for message in self._decoder.messages():
                self._receive(message)
                if not self._open:
                    return
        except ProtocolError as error:
            logger.error("the consensus process sent a malformed message: %s", error)
            self._child.kill()
            self._gone()

    def _receive(self, message: pipe.Message) -> None:
        events = self._events
        if isinstance(message, pipe.BatchToExecute):
            events.compute(message)
        elif isinstance(message, pipe.RoleStatus):
            events.role(message)
        elif isinstance(message, pipe.RequestResult):
            events.done(message.request_id, message.value, message.error_code, message.error_text)
        elif isinstance(message, pipe.Resend):
            events.resend()
        elif isinstance(message, pipe.NoteFrom):
            self._take_reports()  # they may be older
            events.note(message.nid, message.note)
        elif isinstance(message, pipe.LogLine):
            events.log(message.level, message.text)
        elif isinstance(message, pipe.SnapshotRequest):
            events.snapshot()
        elif isinstance(message, pipe.Fatal):
            events.fatal(message.exit_status, message.text)
        elif isinstance(message, pipe.Ready):
            events.ready(message)
        else:
            raise ProtocolError(f"a {type(message).__name__} message goes the other way")

    def _gone(self) -> None:
        """Report once that the process has ended."""
        if not self._open:
            return
        self._stop_listening()
        with contextlib.suppress(TimeoutError):
            self._child.wait(REAP_SECONDS)
        if self._child.poll() == pipe.EXIT_FATAL:  # this counts only if its message was lost
            self._events.fatal(1, "the consensus process has failed; see its standard error")
        self._events.ended(self._child.how())

    def _on_wakeup(self) -> None:
        self._clear()
        self._take_reports()  # first, because replies wait for them, and applying may take long
        self._on_records()

    def _take_reports(self) -> None:
        while self._open and (report := self._mailbox.take_incoming()) is not None:
            self._on_report(report[0], report[1])

    def release(self) -> None:
        if self._ring.release():  # consensus waits for space
            self._wake()

    # Closing

    def _stop_listening(self) -> None:
        if self._open:
            self._open = False
            self._loop.remove_reader(self._pipe.fileno())
            self._loop.remove_writer(self._pipe.fileno())
            self._loop.remove_reader(self._child.to_serving)
            self._backlog.clear()

    def kill(self) -> None:
        self._stop_listening()
        self._child.kill()

    def close(self) -> None:
        self._stop_listening()
        self._child.close()
