"""The serving side knows whether the consensus process has read everything in its pipe."""

import os
import socket
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._base.limits import MAILBOX_BYTES
from pyraft_fast._ipc import pipe
from pyraft_fast._ipc.notes import REPORT_PREFIX
from pyraft_fast._ipc.ring import Ring, make_wakeup
from pyraft_fast._ipc.system import System
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._server.link.child import ConsensusChild

RING_BYTES = 4096
BATCH = bytes(MAILBOX_BYTES + 1)  # too large for the mailbox
REPORT = REPORT_PREFIX + b"sums"


class Ends:
    """A pipe and a ring, with the test acting as the consensus process."""

    def __init__(self) -> None:
        ours, self.theirs = socket.socketpair()
        ours.setblocking(False)
        self.theirs.setblocking(False)
        self.ring = Ring.create(RING_BYTES)
        self.writers: list[Callable[[], None]] = []
        self.readers: dict[int, Callable[[], None]] = {}
        self.events: list[object] = []
        self.mailbox = Mailbox.create()
        self.wakeup = make_wakeup()
        started = SimpleNamespace(
            pipe=ours,
            ring=self.ring,
            mailbox=self.mailbox,
            to_serving=0,
            to_consensus=self.wakeup,
        )
        system = System(start_child=lambda *_, **__: started, clear=lambda _: None)
        loop: Any = SimpleNamespace(
            add_reader=self.readers.__setitem__,
            add_writer=lambda _, callback: self.writers.append(callback),
            remove_writer=lambda _: self.writers.clear(),
        )
        settings: Any = SimpleNamespace(ring_bytes=RING_BYTES, for_consensus=dict)
        events: Any = SimpleNamespace(
            records=lambda: self.events.append("records"),
            report=lambda nid, note: self.events.append((nid, note)),
            note=lambda nid, note: self.events.append((nid, note)),
        )
        self.serving = ConsensusChild(settings, 0, 0, loop, events, system)

    def is_woken(self) -> bool:
        """Whether a wakeup has come since the last check."""
        try:
            return os.eventfd_read(self.wakeup) > 0
        except BlockingIOError:
            return False

    def read(self) -> int:
        """Drain the pipe, and report that through the ring."""
        count = 0
        while True:
            try:
                count += len(self.theirs.recv(1 << 20))
            except BlockingIOError:
                self.ring.add_received(count)
                return count


@pytest.fixture
def ends() -> Iterator[Ends]:
    made = Ends()
    yield made
    made.serving._pipe.close()
    made.theirs.close()
    made.ring.close()
    made.mailbox.close()
    os.close(made.wakeup)


def test_the_pipe_is_behind_until_sent_messages_are_read(ends: Ends) -> None:
    assert ends.serving.is_behind()  # the settings
    for _ in range(3):
        assert ends.read()
        assert not ends.serving.is_behind()
        ends.serving.applied(1)
        assert ends.serving.is_behind()


def test_a_full_pipe_is_behind_until_its_rest_is_read_too(ends: Ends) -> None:
    while not ends.writers:
        ends.serving.propose(1, 1, 1, BATCH)
    ends.serving.propose(1, 2, 1, BATCH)
    while ends.writers:
        assert ends.read()
        assert ends.serving.is_behind()
        ends.writers[0]()
    assert ends.serving.is_behind()
    assert ends.read()
    assert not ends.serving.is_behind()


def test_a_batch_in_the_mailbox_causes_one_notification(ends: Ends) -> None:
    ends.read()
    assert ends.serving.propose(1, 1, 1, b"one")
    assert ends.is_woken()
    assert ends.serving.add(1, b"two")
    assert (ends.mailbox.take(), ends.mailbox.count) == (b"onetwo", 2)
    assert not ends.serving.add(1, b"three")
    assert ends.serving.propose(1, 2, 1, b"three")
    assert not ends.is_woken()  # the reader has not yet found the mailbox empty
    assert ends.read() == 0


def test_a_read_takes_the_mailbox_unless_it_is_taken_or_a_message_is_unread(ends: Ends) -> None:
    ends.serving.read(1, False)  # behind the settings
    assert (ends.mailbox.take_read(), ends.is_woken()) == (0, False)
    ends.read()
    ends.serving.read(2, True)
    assert ends.is_woken()
    assert not ends.serving.is_behind()
    ends.serving.read(3, False)
    assert ends.serving.is_behind()
    assert ends.mailbox.take_read() == 2 * 2 + 1


def test_no_batch_passes_by_a_larger_one_in_the_pipe(ends: Ends) -> None:
    ends.read()
    assert ends.serving.propose(1, 1, 1, b"one")
    assert not ends.serving.propose(1, 2, 1, b"two")  # the mailbox is full
    assert ends.mailbox.take() == b"one"
    assert not ends.serving.propose(1, 3, 1, b"three")  # two is in the pipe
    assert ends.read() > 0
    assert ends.mailbox.take() is None
    assert ends.serving.propose(1, 4, 1, b"four")


def test_no_batch_passes_by_an_advance_of_the_clock(ends: Ends) -> None:
    ends.read()
    ends.serving.clock(False, 5000)
    assert not ends.serving.propose(1, 1, 0, b"")
    assert ends.mailbox.take() is None


def test_no_batch_passes_by_one_that_the_pipe_has_no_room_for(ends: Ends) -> None:
    while not ends.writers:
        assert not ends.serving.propose(1, 1, 1, BATCH)
    while ends.writers:
        assert not ends.serving.propose(1, 2, 1, b"small")
        ends.read()
        ends.writers[0]()
    assert not ends.serving.propose(1, 2, 1, b"small")
    ends.read()
    assert ends.serving.propose(1, 3, 1, b"small")


def test_a_report_takes_the_mailbox_and_passes_no_note_in_the_pipe(ends: Ends) -> None:
    ends.read()
    ends.serving.send_note("2", REPORT, 7)
    assert ends.is_woken() and not ends.serving.is_behind()
    ends.serving.send_note("", b"a testimony")
    ends.serving.send_note("3", REPORT)
    assert ends.mailbox.take_outgoing() == ("2", REPORT, 7)
    assert ends.mailbox.take_outgoing() is None
    notes = pipe.Note("", b"a testimony"), pipe.Note("3", REPORT)
    assert ends.theirs.recv(1000) == b"".join(map(pipe.encode, notes))


def test_a_long_report_takes_the_pipe(ends: Ends) -> None:
    ends.read()
    ends.serving.send_note("2", REPORT + bytes(1000), 7)
    assert ends.theirs.recv(2000) == pipe.encode(pipe.Note("2", REPORT + bytes(1000), 7))


def test_reports_are_delivered_before_records_and_later_notes(ends: Ends) -> None:
    ends.mailbox.put_incoming("2", REPORT)
    ends.readers[0]()
    ends.mailbox.put_incoming("3", REPORT)
    ends.theirs.send(pipe.encode(pipe.NoteFrom("3", b"a testimony")))
    ends.readers[ends.serving._pipe.fileno()]()
    assert ends.events == [("2", REPORT), "records", ("3", REPORT), ("3", b"a testimony")]
