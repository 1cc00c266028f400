"""The consensus process's end of the pipe: batches keep their order, however they arrive."""

from types import SimpleNamespace
from typing import Any

from msgspec.structs import astuple

from pyraft_fast._consensus.parent import UNREAD_BYTES_MAX, ParentPipe
from pyraft_fast._consensus.serving_side import BatchIntake
from pyraft_fast._consensus.transport.proposals import Proposal
from pyraft_fast._ipc import pipe
from pyraft_fast._native._mailbox import NOT_ADDED, Mailbox


def feed(parent: ParentPipe, message: pipe.Message) -> None:
    data = pipe.encode(message)
    parent.get_buffer(-1)[: len(data)] = data
    parent.buffer_updated(len(data))


def test_no_batch_in_the_mailbox_passes_one_that_was_just_read_from_the_pipe() -> None:
    """The serving side may fill the mailbox as soon as it learns that the pipe has been read."""
    giver = Mailbox.create(64)
    taker = Mailbox.attach(giver.fd)
    taken: list[Proposal] = []
    intake = BatchIntake(taker, 5, taken.append)
    served: Any = SimpleNamespace(handle=lambda message: intake.propose(*astuple(message)))
    given = heard = 0

    def receive(count: int) -> None:
        nonlocal heard
        heard += count
        if heard == given:
            assert giver.put(1, 2, 1, b"small") != NOT_ADDED

    parent = ParentPipe(lambda _: served, lambda: None, str, receive)
    start, large = pipe.Start({}), pipe.Propose(1, 1, 1, b"large" * 100)
    given = len(pipe.encode(start)) + len(pipe.encode(large))
    feed(parent, start)
    feed(parent, large)
    intake.take()
    assert [(each.batch, each.payload) for each in taken] == [(1, large.payload), (2, b"small")]
    giver.close()
    taker.close()


def test_notes_are_lost_while_the_serving_process_reads_nothing() -> None:
    """With digests of all entries, every turn of every other node sends one, maybe for hours."""
    sent: list[bytes] = []
    transport: Any = SimpleNamespace(
        write=sent.append, get_write_buffer_size=lambda: sum(map(len, sent))
    )
    served: Any = None
    parent = ParentPipe(lambda _: served, lambda: None, str, lambda _: None)
    parent.connection_made(transport)
    note = bytes(10_000)
    for _ in range(1000):
        parent.note("2", note)
    assert UNREAD_BYTES_MAX < len(b"".join(sent)) <= UNREAD_BYTES_MAX + 2 * len(note)
    parent.resend()
    assert sent[-1] == pipe.encode(pipe.Resend())
    sent.clear()
    parent.note("2", note)
    assert sent == [pipe.encode(pipe.NoteFrom("2", note))]
