"""Messages on the wire survive a round trip, and inconsistent ones are refused."""

from collections.abc import Sequence

import pytest

from pyraft_fast._native._wire import Entry, Frame, FrameReader, decode_message, encode_message
from pyraft_fast._raft.messages import Message, MessageKind, merge_acks
from pyraft_fast.errors import ProtocolError
from tests.unit.raft.single import entries_of, entry, message

FIELDS = (
    "kind", "sender", "to", "term", "index", "log_term", "commit", "flag", "hint", "context",
    "clock_ms", "incarnation", "to_incarnation", "membership",
)  # fmt: skip


def received(fields: object, entries: Sequence[Entry] = ()) -> Message:
    body = b"".join(entry.record for entry in entries)
    return decode_message("1", 11, "2", Frame(4, fields, memoryview(body)))


def test_every_field_survives_the_wire() -> None:
    sent = Message(
        MessageKind.APPEND, "1", "2", 9, 4, 3, 2, True, 7, 8, 99, entries_of((3, 9), 5), 11, 12
    )
    reader = FrameReader(1 << 20)
    reader.feed(b"".join(encode_message(sent)))
    (frame,) = reader.frames()
    for got in (
        decode_message("1", 11, "2", frame),
        received(frame.header, sent.entries),
    ):
        for name in FIELDS:
            assert getattr(got, name) == getattr(sent, name), name
        assert [e.record for e in got.entries] == [e.record for e in sent.entries]


@pytest.mark.parametrize(
    "fields",
    [
        None,
        [],
        [1] * 9,
        [1] * 11,
        [1, -1, 0, 0, 0, 0, 0, 0, 0, 0],
        [1, 2**64, 0, 0, 0, 0, 0, 0, 0, 0],
        [1, 2**63, 0, 0, 0, 0, 0, 0, 0, 0],
        [1, "1", 0, 0, 0, 0, 0, 0, 0, 0],
        [1, True, 0, 0, 0, 0, 0, 0, 0, 0],
        [0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        [99, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        [int(MessageKind.SNAPSHOT), 1, 0, 0, 0, 0, 0, 0, 0, 0],
    ],
)
def test_fields_that_no_message_has_are_refused(fields: object) -> None:
    with pytest.raises(ProtocolError):
        received(fields)


@pytest.mark.parametrize(
    "entries",
    [
        entries_of((3,), 6),  # after a gap
        [entry(5, 3), entry(5, 3)],
        [entry(5, 2)],  # below the term before it
        [entry(5, 10)],  # above the leader's term
        [entry(5, 4), entry(6, 3)],
    ],
)
def test_entries_that_cannot_follow_each_other_are_refused(entries: list[Entry]) -> None:
    with pytest.raises(ProtocolError, match="wrong place"):
        received([int(MessageKind.APPEND), 9, 4, 3, 0, 0, 0, 0, 0, 0], entries)


def test_only_an_append_carries_entries() -> None:
    with pytest.raises(ProtocolError, match="carries entries"):
        received([int(MessageKind.HEARTBEAT), 9, 4, 3, 0, 0, 0, 0, 0, 0], entries_of((3,), 5))


def test_a_message_shows_what_it_says() -> None:
    sent = Message(MessageKind.APPEND, "1", "2", 9, 4, 3, entries=entries_of((3, 9), 5))
    assert repr(sent) == "<APPEND 1->2 t9 index=4 log_term=3 entries=5..6>"


def reply(index: int, term: int = 3, flag: bool = True, sender: str = "2") -> Message:
    return message(MessageKind.APPEND_REPLY, sender, term, index=index, flag=flag)


def test_the_last_answer_stands_for_those_before_it() -> None:
    replies = [reply(5), reply(6), reply(7)]
    assert merge_acks(replies) == replies[2:]
    assert merge_acks(replies[:1]) == replies[:1]
    assert merge_acks([]) == []


@pytest.mark.parametrize(
    "later",
    [
        reply(4),
        reply(6, term=4),
        reply(6, flag=False),
        Message(MessageKind.APPEND_REPLY, "2", "3", 3, 6, flag=True, to_incarnation=1),
        message(MessageKind.HEARTBEAT_REPLY, "2", 3, index=6, flag=True),
    ],
    ids=["behind", "term", "refused", "leader", "kind"],
)
def test_no_answer_is_lost_that_says_something_else(later: Message) -> None:
    replies = [reply(5), later]
    assert merge_acks(replies) == replies
