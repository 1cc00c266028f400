"""The types of RDB versions from 13 on."""

from pathlib import Path

import pytest

from pyraft_fast._native._rdb import encode_elements
from pyraft_fast._rdb.payload import restore_value
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.rules import ANY_RDB_VERSION, LATER_RDB_FORMS
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import CommandError, StorageError
from tests.support.twins.rdb_twin import encode_listpack
from tests.unit.commands.dumps import sealed
from tests.unit.rdb.files import entries, named
from tests.unit.rdb.local import LocalTarget

# Replies of Redis 8.8.0 to DUMP, after XNACK, XADD IDMP and ARSET.
NACKED = bytes.fromhex(
    "1b01100000000000000001000000000000000128280000000f000201000101018166020001020100010001817602"
    "04010201010100018177020401ff0202010101000002010167020102020000000000000001000000000000000100"
    "000000000000000100000000000000020000000000000001ae660caba2010000010103616e6eae660caba2010000"
    "ae660caba20100000100000000000000020000000000000001010000000000000001000000000000000140644064"
    "0000000e0026bc5750d4cf6550"
)
IDEMPOTENT = bytes.fromhex(
    "1b0110000001a2ab0c66af00000000000000001d1d0000000a0001010001010181660200010201000100018176"
    "020401ff0181000001a2ab0c66af0081000001a2ab0c66af00000001004064406401017001036f6e6581000001"
    "a2ab0c66af0001000e0069040c682c9a63d3"
)
ARRAY = bytes.fromhex(
    "1c040100000301780101010000000000000002020000000000000c40030017617665727976657279766572796c"
    "6f6e67737472696e670e00b6ca03872fd1a81d"
)
FIELDS, VALUES = b"\x02\x01a\x01b", b"\x01x\x01y"
HASH = ("hash", {"a": "x", "b": "y"})


def packed(*parts: object) -> bytes:
    return encode_elements([text(encode_listpack(list(parts)))])


def test_import_converts_new_streams_and_reports_arrays() -> None:
    target = LocalTarget()
    for key, payload in {"s": NACKED, "i": IDEMPOTENT, "a": ARRAY}.items():
        target.put_payload(0, key, 0, payload)
    target.flush()
    assert target.run("xrange", "i", "-", "+") == [["1798166046383-0", ("f", "v")]]
    assert target.run("xpending", "s", "g")[3] == [["", "1"], ["ann", "1"]]
    assert target.run("xautoclaim", "s", "g", "bob", "60000", "0", "justid")[1] == ["1-1"]
    assert "array" in target.refusals[0, "a"]


@pytest.mark.parametrize(
    ("payload", "error"),
    [(text(IDEMPOTENT), "version or checksum"), (sealed(b"\x1a" + IDEMPOTENT[1:-10], 13), "Bad")],
    ids=["14", "13"],
)
def test_restore_accepts_them_only_once_all_nodes_do(payload: str, error: str) -> None:
    node = LocalTarget().node
    with pytest.raises(CommandError, match=error):
        node.run("restore", "s", "0", payload)
    node.store.agree(Agreement(level=3))
    node.run("restore", "s", "0", payload)
    assert node.run("xlen", "s") == 1


def test_template_hashes_become_plain_hashes() -> None:
    for body in (
        b"\x1d\x00" + packed("a", "b") + packed(0, "x", "y"),
        b"\x1f\x01" + FIELDS + VALUES,
    ):
        assert restore_value(raw(sealed(body, 15))) == HASH
    body = b"\xf2\x07" + FIELDS + named("skipped", ARRAY[:-10]) + b"\xf3\x01META\x02\x09\x00"
    body += named("p", b"\x1e" + packed(7, "x", "y")) + named("q", b"\x20\x07" + VALUES)
    assert [key.value for key in entries(body + b"\xff", b"REDIS0015")[1:]] == [HASH, HASH]


STRING = b"\x00\x05hello"
PATH_HASH = b"\x17\x02" + b"\x02/a\x02\x01f\x01v\x01g\x01w" + b"\x02/b\x01\x01f\x01v"
# Redis' hash with one field. In Valkey 10, its type is that of a set.
TYPE_24 = b"\x18" + bytes(8) + b"\x01\x00\x01a\x01x"


@pytest.mark.parametrize("head", [b"VALKEY081", b"VALKEY099", b"REDIS0016"])
def test_a_file_of_a_future_version_is_read(head: bytes) -> None:
    (key,) = entries(named("k", STRING) + b"\xff", head)
    assert key.value == ("string", "hello")


def test_a_path_hash_is_skipped_by_name() -> None:
    skipped, kept = entries(named("p", PATH_HASH) + named("k", STRING) + b"\xff", b"VALKEY081")
    assert "path hash" in skipped.trouble
    assert (kept.value, kept.trouble) == (("string", "hello"), "")


def test_a_type_of_valkey_is_not_taken_for_that_of_redis() -> None:
    body = named("k", TYPE_24) + b"\xff"
    assert entries(body, b"REDIS0016")[0].value == ("hash", {"a": "x"})
    with pytest.raises(CommandError, match="unknown type 24 of Valkey"):
        entries(body, b"VALKEY082")


def test_import_takes_the_known_types_of_a_future_version_and_names_the_others() -> None:
    target = LocalTarget()
    for key, body in {"s": STRING, "p": PATH_HASH, "set": TYPE_24}.items():
        target.put_payload(0, key, 0, raw(sealed(body, 82)))
    target.flush()
    assert target.run("get", "s") == "hello"
    assert "path hash" in target.refusals[0, "p"]
    assert "unknown type 24" in target.refusals[0, "set"]


@pytest.mark.parametrize(
    "words", [("restore", "s", "0", sealed(STRING, 81)), ("function", "restore", sealed(b"", 81))]
)
def test_a_future_version_is_restored_only_once_all_nodes_can(words: tuple[str, ...]) -> None:
    node = LocalTarget().node
    node.store.agree(Agreement(level=ANY_RDB_VERSION - 1))
    with pytest.raises(CommandError, match="version or checksum"):
        node.run(*words)
    node.store.agree(Agreement(level=ANY_RDB_VERSION))
    assert node.run(*words) == "OK"


def list_with(size: int, length_field: bytes) -> bytes:
    """A list whose first element takes `size` bytes in its listpack, followed by "Y"."""
    elements = b"\xf0" + (size - 5).to_bytes(4, "little") + b"x" * (size - 5) + length_field
    elements += b"\x81Y\x02\xff"
    listpack = (6 + len(elements)).to_bytes(4, "little") + b"\x02\x00" + elements
    return b"\x12\x01\x02" + encode_elements([text(listpack)])


@pytest.mark.parametrize("start", [b"", b"\x00"], ids=["short", "long"])
@pytest.mark.parametrize(("size", "rest"), [(16383, b"\xff"), (2097151, b"\xff\xff")])
def test_both_forms_of_a_length_field_are_read(size: int, rest: bytes, start: bytes) -> None:
    body = list_with(size, start + (b"\xff" if start else b"\x7f") + rest)
    (key,) = entries(named("k", body) + b"\xff", piece=1 << 22)
    assert key.value == ("list", ["x" * (size - 5), "Y"])


@pytest.mark.parametrize(
    ("level", "second", "error"),
    [(LATER_RDB_FORMS - 1, "89", "Bad data format$"), (LATER_RDB_FORMS, "Y", "rate limiter")],
)
def test_an_old_restore_is_replayed_as_it_ran(level: int, second: str, error: str) -> None:
    node = LocalTarget().node
    node.store.agree(Agreement(level=level))
    node.run("restore", "k", "0", sealed(list_with(16383, b"\x7f\xff"), 14))
    assert node.run("lindex", "k", "1") == second
    with pytest.raises(CommandError, match=error):
        node.run("restore", "other", "0", sealed(b"\x24\x01", 17))


def test_the_types_of_redis_8_12_are_skipped_by_name() -> None:
    end_ms = (4 * 10**12).to_bytes(8, "little")
    values = {
        "bitmap": b"\x21\x00\x08" + bytes(8),
        "members expire": b"\x22" + end_ms + packed("a", 4 * 10**12),
        "set whose": b"\x23" + end_ms + b"\x02\x01\x01a\x00\x01b",
        "rate limiter": b"\x24\x81" + end_ms,
    }
    body = b"".join(map(named, values, values.values())) + b"\xf1" + named("blessed", STRING)
    *skipped, kept = entries(body + b"\xff", b"REDIS0017")
    assert [key.name for key in skipped if key.name in key.trouble] == [*values]
    assert (kept.value, kept.trouble) == (("string", "hello"), "")


def test_a_file_that_valkey_has_compressed_is_refused_with_advice(tmp_path: Path) -> None:
    with pytest.raises(StorageError, match="import redis://"):
        LocalTarget().load(tmp_path / "dump.rdb", b"VCS\x01\x01\x00\x01\x04\x22\x4d\x18")
