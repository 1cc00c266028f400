"""One batch in shared memory that grows until it is taken."""

import os
import random
import select
import struct
from collections.abc import Iterator
from typing import Any

import pytest

from pyraft_fast._base.limits import BATCH_COMMANDS_MAX, MAILBOX_BYTES
from pyraft_fast._native._mailbox import ADDED, ADDED_WAKE, NOT_ADDED, Mailbox
from pyraft_fast.errors import InvariantError
from tests.support.samples import IS_LONG
from tests.support.sealed_memory import SEALS, memory_file

SIZE = 64
CONTROL_BYTES = 4096
STATE_AT, COUNT_AT, LENGTH_AT = 128, 152, 160
FULL, ADDING = 1, 2
NOTES_PUT_AT, NOTE_LENGTH_AT = 256, 393  # of the outgoing queue, and of its first note
NOTES, NOTE_BYTES = 8, 182
SECONDS_MAX = 60


@pytest.fixture
def ends() -> Iterator[tuple[Mailbox, Mailbox]]:
    giver = Mailbox.create(SIZE)
    taker = Mailbox.attach(giver.fd)
    yield giver, taker
    giver.close()
    taker.close()


def batch_in(mailbox: Mailbox) -> tuple[int, int, int, bytes] | None:
    payload = mailbox.take()
    return None if payload is None else (mailbox.start, mailbox.number, mailbox.count, payload)


def write_word(mailbox: Mailbox, at: int, value: int, size: int = 8) -> None:
    assert os.pwrite(mailbox.fd, value.to_bytes(size, "little"), at) == size


def test_the_reader_takes_all_that_was_added(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    assert giver.put(3, 7, 1, b"one ") == ADDED_WAKE  # the taker has not looked yet
    assert giver.add(2, b"two three ") == ADDED
    assert giver.add(0, b"") == ADDED
    assert batch_in(taker) == (3, 7, 3, b"one two three ")
    assert giver.add(1, b"late") == NOT_ADDED
    assert taker.take() is None
    assert giver.put(3, 8, 1, bytearray(b"late")) == ADDED_WAKE
    assert batch_in(taker) == (3, 8, 1, b"late")


def test_a_reader_that_has_not_found_the_mailbox_empty_needs_no_wakeup(
    ends: tuple[Mailbox, Mailbox],
) -> None:
    giver, taker = ends
    giver.put(1, 1, 1, b"a")
    assert taker.take() is not None
    assert giver.put(1, 2, 1, b"b") == ADDED
    assert taker.take() is not None
    assert taker.take() is None
    assert giver.put(1, 3, 1, b"c") == ADDED_WAKE
    assert giver.add(1, b"d") == ADDED


def test_one_request_for_a_read_waits_beside_the_batch(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    assert taker.take_read() == 0
    giver.put(1, 1, 1, b"a")
    assert giver.put_read(2**63)
    assert not giver.put_read(5)
    assert (taker.take_read(), taker.take_read()) == (2**63, 0)
    assert giver.put_read(5)
    assert batch_in(taker) == (1, 1, 1, b"a")
    assert taker.take_read() == 5


def test_notes_come_out_in_order_in_each_direction(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    for count in (1, NOTES, 3, NOTES):
        notes = [(f"é{number}", bytes([number]) * number) for number in range(count)]
        assert all(giver.put_outgoing(*note, 2**64 - 1) for note in notes)
        assert giver.take_incoming() is None
        assert all(taker.put_incoming(*note) for note in notes)
        assert [*iter(taker.take_outgoing, None)] == [(*note, 2**64 - 1) for note in notes]
        assert [*iter(giver.take_incoming, None)] == [(*note, 0) for note in notes]


def test_a_note_without_room_is_refused(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    longest = b"x" * (NOTE_BYTES - 1)
    assert not giver.put_outgoing("é", longest, 0)
    assert all(giver.put_outgoing("2", longest, number) for number in range(NOTES))
    assert not giver.put_outgoing("", b"", 0)
    assert taker.take_outgoing() == ("2", longest, 0)
    assert giver.put_outgoing("", b"", 0)


@pytest.mark.parametrize(("at", "value"), [(NOTES_PUT_AT, NOTES + 1), (NOTE_LENGTH_AT, NOTE_BYTES)])
def test_a_corrupt_note_is_not_taken(ends: tuple[Mailbox, Mailbox], at: int, value: int) -> None:
    giver, taker = ends
    giver.put_outgoing("2", b"note", 0)
    write_word(giver, at, value, 1)
    with pytest.raises(InvariantError):
        taker.take_outgoing()


def test_nothing_is_put_over_what_lies_there(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    giver.put(1, 1, 1, b"first")
    assert giver.put(1, 2, 1, b"second") == NOT_ADDED
    assert batch_in(taker) == (1, 1, 1, b"first")


def test_an_oversized_batch_is_refused(ends: tuple[Mailbox, Mailbox]) -> None:
    giver, taker = ends
    assert giver.put(1, 1, 1, bytes(SIZE + 1)) == NOT_ADDED
    assert giver.put(1, 1, 1, bytes(SIZE - 1)) == ADDED_WAKE
    assert giver.add(1, b"ab") == NOT_ADDED
    assert giver.add(1, b"a") == ADDED
    assert batch_in(taker) == (1, 1, 2, bytes(SIZE - 1) + b"a")
    giver.put(1, 2, BATCH_COMMANDS_MAX, b"x")
    assert giver.add(1, b"y") == NOT_ADDED


def test_a_reader_that_arrives_during_an_addition_needs_a_wakeup(
    ends: tuple[Mailbox, Mailbox],
) -> None:
    giver, taker = ends
    giver.put(1, 1, 1, b"a")
    write_word(giver, STATE_AT, ADDING, 4)
    assert taker.take() is None
    write_word(giver, STATE_AT, FULL, 4)
    assert giver.add(1, b"b") == ADDED_WAKE
    assert batch_in(taker) == (1, 1, 2, b"ab")


@pytest.mark.parametrize(
    ("at", "value"),
    [(LENGTH_AT, SIZE + 1), (LENGTH_AT, 2**64 - 1), (COUNT_AT, BATCH_COMMANDS_MAX + 1)],
)
def test_a_corrupt_batch_is_not_taken(ends: tuple[Mailbox, Mailbox], at: int, value: int) -> None:
    giver, taker = ends
    giver.put(1, 1, 1, b"a")
    write_word(giver, at, value)
    with pytest.raises(InvariantError, match="commands of"):
        taker.take()


def test_a_mailbox_has_the_default_size() -> None:
    mailbox = Mailbox.create()
    assert mailbox.size == MAILBOX_BYTES
    mailbox.close()


def test_a_forgotten_mailbox_leaves_nothing() -> None:
    open_before = len(os.listdir("/proc/self/fd"))
    mailbox = Mailbox.create(SIZE)
    del mailbox
    assert len(os.listdir("/proc/self/fd")) == open_before


def test_a_mailbox_is_made_or_attached() -> None:
    with pytest.raises(TypeError, match="create"):
        Mailbox()
    with pytest.raises(InvariantError, match="0 bytes"):
        Mailbox.create(0)


@pytest.mark.parametrize("call", ["take", "add", "put"])
def test_a_closed_mailbox_refuses(call: str) -> None:
    mailbox = Mailbox.create(SIZE)
    mailbox.close()
    mailbox.close()
    assert mailbox.fd == -1
    arguments: dict[str, tuple[Any, ...]] = {"add": (1, b"a"), "put": (1, 1, 1, b"a")}
    with pytest.raises(InvariantError, match="closed"):
        getattr(mailbox, call)(*arguments.get(call, ()))


@pytest.mark.parametrize("length", [0, CONTROL_BYTES, CONTROL_BYTES + SIZE])
@pytest.mark.parametrize("sealed", [True, False])
def test_only_a_mailbox_can_be_attached(length: int, sealed: bool) -> None:
    fd = memory_file(b"", length, SEALS if sealed else 0)
    try:
        open_before = len(os.listdir("/proc/self/fd"))
        with pytest.raises(InvariantError, match="no slot"):
            Mailbox.attach(fd)
        assert len(os.listdir("/proc/self/fd")) == open_before
    finally:
        os.close(fd)


def give(mailbox: Mailbox, pipe: int, commands: int) -> None:
    """Run in a separate process: put consecutive numbers into numbered batches."""
    rng = random.Random(5)
    batch = sent = 0
    while sent < commands:
        count = min(rng.randrange(1, 6), commands - sent)
        payload = struct.pack(f"<{count}Q", *range(sent, sent + count))
        added = mailbox.add(count, payload) if rng.random() < 0.7 else NOT_ADDED
        if added == NOT_ADDED:
            added = mailbox.put(1, batch + 1, count, payload)
            batch += added != NOT_ADDED
        if added != NOT_ADDED:
            sent += count
        if added == ADDED_WAKE:
            os.write(pipe, b"!")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_two_processes_lose_nothing_and_nobody_sleeps_beside_a_batch() -> None:
    giver = Mailbox.create(400)
    taker = Mailbox.attach(giver.fd)
    told, tell = os.pipe()
    commands = 300_000 if IS_LONG else 60_000
    child = os.fork()
    if child == 0:
        try:
            give(giver, tell, commands)
        finally:
            os._exit(0)
    os.close(tell)
    try:
        following = batches = largest = 0
        while following < commands:
            taken = batch_in(taker)
            if taken is None:
                assert select.select([told], [], [], SECONDS_MAX)[0], "not told of a batch"
                os.read(told, 1)
                continue
            start, number, count, payload = taken
            batches += 1
            assert (start, number, len(payload)) == (1, batches, 8 * count)
            assert struct.unpack(f"<{count}Q", payload) == (*range(following, following + count),)
            following += count
            largest = max(largest, count)
        assert taker.take() is None
        assert largest > 5  # something grew
    finally:
        os.waitpid(child, 0)
        os.close(told)
        giver.close()
        taker.close()
