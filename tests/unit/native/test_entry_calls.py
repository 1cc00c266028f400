"""The functions with which the leader looks at a batch that is in no record yet."""

import zlib

import pytest

from pyraft_fast._native._entry import (
    KIND_COMMANDS,
    Batch,
    arguments_crc,
    decode_commands,
    decode_record,
    has_payload,
    packb,
    seal,
)
from pyraft_fast.errors import CommandError, ProtocolError

COMMANDS = [
    ["shop.count"],
    ["shop.add", "pén", -40, 2**63, 1.5, None, True, b"\xff", [1, {"a": [2]}]],
    ["shop.add_all", *range(70_000)],
    ["shop.note", "x" * 3_000_000],
]


def payload_of(commands):
    batch = Batch()
    for target, words in enumerate(commands):
        batch.add(words, -target)
    return batch.take()


def record_of(payload, count):
    return seal(KIND_COMMANDS, 1, 1, 0, 0, 0, 0, count, payload)


@pytest.mark.parametrize("words", COMMANDS, ids=lambda words: words[0])
def test_the_checksum_of_a_call_is_the_one_that_all_releases_report(words):
    assert arguments_crc(words) == zlib.crc32(packb(words[1:]))


def test_the_checksum_refuses_what_the_log_refuses():
    with pytest.raises(CommandError, match="object cannot be put into the log"):
        arguments_crc(["shop.add", object()])


def test_a_payload_decodes_as_its_record_does():
    payload, count = payload_of(COMMANDS), len(COMMANDS)
    assert decode_commands(payload, count) == decode_record(record_of(payload, count))
    assert decode_commands(b"", 0) == []


@pytest.mark.parametrize(("cut", "count"), [(0, 1), (0, 3), (1, 2)])
def test_a_payload_must_have_the_announced_commands(cut, count):
    payload = payload_of(COMMANDS[:2])
    with pytest.raises(ProtocolError):
        decode_commands(payload[: len(payload) - cut], count)


def test_a_record_has_only_its_exact_payload():
    payload = payload_of(COMMANDS[:2])
    record = memoryview(record_of(payload, 2) + bytes(7))  # the ring pads its records
    assert has_payload(record, payload)
    for other in (payload[:-1], payload + b"\0", payload[:-1] + b"\3"):
        assert not has_payload(record, other)
