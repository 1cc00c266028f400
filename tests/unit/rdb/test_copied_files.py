"""Importing files in the forms that users have them in. A damaged file writes nothing."""

import bz2
import gzip
import os
from compression import zstd
from pathlib import Path

import pytest

from pyraft_fast._commands.data.once import ANSWERS, SESSIONS
from pyraft_fast._native._rdb import crc64
from pyraft_fast._native._resp import encode_command
from pyraft_fast._storage.snapshot import MAGIC, Meta, write_snapshot
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._tools.data.files import AOF_BASE
from pyraft_fast.errors import RaftException
from tests.unit.commands.fake_node import START_MS
from tests.unit.rdb.files import named
from tests.unit.rdb.local import LocalTarget

SECONDS = (START_MS // 1000 + 9).to_bytes(4, "little")
BODY = b"\xfe\x00" + named("a") + b"\xfe\x02\xfd" + SECONDS + named(MAGIC)


def rdb(body: bytes, head: bytes = b"REDIS0011") -> bytes:
    whole = head + body + b"\xff"
    return whole + crc64(whole).to_bytes(8, "little")


def commands(lines: str) -> bytes:
    return b"".join(encode_command(line.split()) for line in lines.split(";"))


def streamed(data: bytes, window_log: int) -> bytes:
    """As from a pipe into `zstd --long`, which cannot know that a small window would do."""
    packer = zstd.ZstdCompressor(options={zstd.CompressionParameter.window_log: window_log})
    return packer.compress(data) + packer.flush()


GOOD = {
    "plain": rdb(BODY),
    "before checksums": b"REDIS0004" + BODY + b"\xff",
    "rdbchecksum no": rdb(BODY)[:-8] + bytes(8),
    "gzip": gzip.compress(rdb(BODY)),
    "zstd": zstd.compress(rdb(BODY)),
    "zstd --long=30": streamed(rdb(BODY), 30),
    "pzstd, with a skippable frame": b"P*M\x18\x04\0\0\0size" + zstd.compress(rdb(BODY)),
    "end marker": rdb(BODY) + b"0f" * 20,
    "version 15": rdb(BODY, b"REDIS0015"),
    "aof": b"#TS:1\r\n" + commands("set a v;select 2")
    + encode_command(["set", MAGIC, "v", "pxat", START_MS + 9000]),
    "preamble": rdb(BODY.replace(named("a"), named("b"))) + commands("rename b a"),
}  # fmt: skip
BAD = {
    "checksum is wrong": rdb(BODY)[:-1] + b"x",
    "ends early": rdb(BODY)[:-12],
    "unknown type 99": rdb(BODY + named("z", b"\x63")),
    "unknown data follow": rdb(BODY) * 2,
    "database 16": rdb(BODY + b"\xfe\x10" + named("z")),
    "damaged gzip": gzip.compress(rdb(BODY))[:-3],
    "with zstd: .* ended": zstd.compress(rdb(BODY))[:-3],
    "with zstd: Unable": zstd.compress(rdb(BODY)) + b"more bytes",
    "bzip2 archive": bz2.compress(rdb(BODY)),
    "is empty": b"",
    "not an RDB file": b"hello",
    "damaged after offset 27": commands("set a 1") + b"*1\r\n$2\r\nabc\r\n" + commands("set b 1"),
}


@pytest.mark.parametrize("kind", GOOD)
def test_all_kinds_of_files_give_the_same_keys(tmp_path: Path, kind: str) -> None:
    target = LocalTarget().load(tmp_path / "data", GOOD[kind])
    assert (target.run("get", "a"), target.client(2).command("pttl", MAGIC)) == ("v", 9000)
    assert (target.taken, target.refusals, target.warnings) == (2, {}, [])


def test_a_file_may_come_through_a_pipe() -> None:
    reader, writer = os.pipe()
    with open(writer, "wb") as file:
        file.write(GOOD["gzip"])
    with open(reader):
        assert LocalTarget().load(Path(f"/dev/fd/{reader}")).taken == 2


@pytest.mark.parametrize("message", BAD)
def test_a_bad_file_writes_nothing(tmp_path: Path, message: str) -> None:
    target = LocalTarget()
    with pytest.raises(RaftException, match=message):
        target.load(tmp_path / "data", BAD[message])
    assert target.sent == []


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    folder = tmp_path / "appendonlydir"
    folder.mkdir()
    (folder / "a.2.base.rdb").write_bytes(rdb(AOF_BASE + BODY))
    (folder / "a.9.incr.aof").write_bytes(commands("append a 9;select 2"))
    (folder / "a.10.incr.aof.gz").write_bytes(gzip.compress(commands("append a 10")))
    (folder / "a.manifest").write_text(
        "file a.2.base.rdb seq 2 type b\nfile a.1.base.rdb seq 1 type h\n"
        'file "a.9.incr.aof" seq 9 type i\nfile a.10.incr.aof seq 10 type i startoffset 5\n'
    )
    return folder


@pytest.mark.parametrize("name", ["..", ".", "a.manifest", "a.2.base.rdb", "a.9.incr.aof"])
def test_any_part_of_an_aof_stands_for_all_of_it(folder: Path, name: str) -> None:
    assert LocalTarget().load(folder / name).run("get", "a") == "v910"


def test_a_part_that_zstd_has_packed_belongs_to_its_aof(folder: Path) -> None:
    plain, packed = folder / "a.9.incr.aof", folder / "a.9.incr.aof.zst"
    packed.write_bytes(zstd.compress(plain.read_bytes()))
    plain.unlink()
    assert LocalTarget().load(packed).run("get", "a") == "v910"


def test_missing_parts_of_an_aof_are_reported(folder: Path) -> None:
    (folder / "a.10.incr.aof.gz").rename(folder / "away")
    with pytest.raises(RaftException, match=r"a\.10\.incr\.aof is missing"):
        LocalTarget().load(folder)
    (folder / "away").rename(folder / "a.10.incr.aof")
    (folder / "a.manifest").unlink()
    assert LocalTarget().load(folder).run("get", "a") == "v910"
    with pytest.raises(RaftException, match="incomplete"):  # only the last part may be cut off
        LocalTarget().load(folder / "a.9.incr.aof", commands("set a 1")[:-1])
    alone = (folder / "a.2.base.rdb").rename(folder / "dump.rdb")
    assert "only the base" in LocalTarget().load(alone).refusals[0, "(increments)"]
    with pytest.raises(RaftException, match="other parts are missing"):
        LocalTarget().load(folder / "a.9.incr.aof")


def test_a_truncated_transaction_is_dropped_with_a_warning(tmp_path: Path) -> None:
    tail = commands("multi;incr n;exec")
    for size in range(1, len(tail)):
        target = LocalTarget().load(tmp_path / "aof", commands("incr n") + tail[:size])
        assert (target.run("get", "n"), len(target.warnings)) == ("1", 1)


def test_an_aof_is_replayed_apart_from_the_cluster(tmp_path: Path) -> None:
    target = LocalTarget()
    target.run("set", "mine", "1")
    log = commands(
        "flushall;incr n;pexpireat n 5;incr n;persist n;set old 1 pxat 5;"
        "xadd s 1-1 f v;pexpireat s 5;xgroup create s g 0;"
        f"xclaim s g ann 0 1-1 time {START_MS - 70} retrycount 3 force justid;persist s"
    )
    target.load(tmp_path / "aof", log + encode_command(["eval", "redis.call('incr','n')", 0]))
    target.load(tmp_path / "aof")
    assert target.run("mget", "mine", "n", "old") == ["1", "3", None]
    assert target.run("xpending", "s", "g", "-", "+", "9") == [["1-1", "ann", 70, 3]]


def test_newer_commands_are_rewritten_or_reported(tmp_path: Path) -> None:
    log = commands(
        "HSETEX h KEEPTTL FIELDS 2 a 2.5 b 1;hgetdel h FIELDS 1 b;set k w ifeq v;msetex 2 x 1 y 2;"
        "xadd s IDMP p 1 MAXLEN = 5 1-1 f v;xadd s 2-1 f v;xdelex s IDS 1 2-1;"
        "hset f a 1 b 2;HPEXPIREAT f 9 FIELDS 1 a;HPEXPIREAT f 4000000000000 FIELDS 1 b;"
        "xadd e 1-1 a 1;XACKDEL e g IDS 1 1-1;xadd e 2-1 b 1;rename e moved"
    )
    target = LocalTarget()
    target.node.store.agree(Agreement(LEVEL))
    target.load(tmp_path / "aof", log)
    assert target.run("mget", "k", "x", "y") == ["w", "1", "2"]
    assert (target.run("hvals", "h"), target.run("xlen", "s")) == (["2.5"], 1)
    assert list(target.refusals) == [(0, "(XACKDEL)"), (0, "moved")]
    assert not target.run("exists", "e", "moved")
    assert target.run("hpexpiretime", "f", "fields", "2", "a", "b") == [-2, 4000000000000]


def test_a_backup_gives_its_keys_and_lists_the_rest(tmp_path: Path) -> None:
    node, path = LocalTarget().node, tmp_path / "a.backup"
    node.run("set", "k", "v", "px", "5")
    node.run("acl", "setuser", "bob", "on")
    for name in (SESSIONS, ANSWERS, "orders.orders"):
        node.store.databases.enter(name).data["x"] = "1"
    write_snapshot(str(path), Meta(1, 1, 1, START_MS, b"", {}, 0), iter(node.store.dump_items()))
    whole = path.read_bytes()
    target = LocalTarget().load(path, gzip.compress(whole))
    assert (target.taken, target.run("pttl", "k")) == (1, 5)
    assert target.refusals == {
        (0, "(acl:users)"): "only `restore` brings back users",
        (0, "(orders.orders)"): "only `restore` brings back the state of machines",
    }
    with pytest.raises(RaftException, match=r"a\.backup is damaged"):
        target.load(path, gzip.compress(whole[:-5]))
