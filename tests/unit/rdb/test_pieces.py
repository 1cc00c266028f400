"""Large collections are imported with many small commands, and appear all at once."""

from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.dump import value_of
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.payload import dump_value
from pyraft_fast._store.codes import freeze
from pyraft_fast._tools.data.pieces import PIECE_BYTES
from pyraft_fast.errors import CommandError, Uncertain
from tests.unit.commands.fake_node import START_MS
from tests.unit.rdb.local import LocalClient, LocalTarget

LONG = "x" * (PIECE_BYTES // 3)
VALUES: dict[str, Any] = {
    "list": [*map(str, range(21_000)), *[LONG] * 7, "end"],
    "set": [f"{LONG}{number}" for number in range(13)],
    "hash": {f"f{at}": "" for at in range(11_000)},
    "zset": [*(part for at in range(11_000) for part in (f"m{at}", at / 3)), "z", float("inf")],
}


@pytest.mark.parametrize("kind", VALUES)
def test_the_pieces_make_the_same_value(kind: str) -> None:
    target = LocalTarget()
    target.put_payload(0, "key", 0, dump_value((kind, VALUES[kind])))
    assert value_of(*freeze(target.node.data["key"])) == (kind, VALUES[kind])
    assert (target.run("keys", "*"), target.run("pttl", "key")) == (["key"], -1)
    assert max(map(len, target.sent)) <= thresholds.import_piece_words + 2
    assert max(sum(map(len, words)) for words in target.sent) < PIECE_BYTES + 100


@pytest.mark.parametrize(("end_ms", "ttl"), [(START_MS + 7, 7), (START_MS - 7, -2)])
def test_the_deadline_is_kept(end_ms: int, ttl: int) -> None:
    target = LocalTarget(replaces=True)
    target.run("set", "key", "old")
    target.put(0, "key", end_ms, ("hash", VALUES["hash"]))
    assert (target.run("pttl", "key"), target.refusals) == (ttl, {})


def large_stream(pending: int) -> Any:
    run = LocalTarget().run
    for number in range(1, 4500):
        run("xadd", "s", f"{number}-1", "f", str(number))
    run("xgroup", "create", "s", "g", "0")
    run("xreadgroup", "group", "g", "ann", "count", str(pending), "streams", "s", ">")
    run("xclaim", "s", "g", "bob", "0", "3-1", "idle", "900")
    run("xdel", "s", "2-1", "4499-1")
    return run


@pytest.mark.parametrize("pending", [5, 1500])
def test_a_stream_survives_repeated_and_reordered_batches(pending: int) -> None:
    source, target = large_stream(pending), LocalTarget()
    faults = [lambda batch: batch[:9] + batch] * 7 + [lambda batch: batch[9:] + batch[:9]]
    target.disturb = lambda batch: faults.pop()(batch) if faults else batch
    target.put_payload(0, "s", 0, source("dump", "s"))
    assert not faults
    for look in ("xrange s - +", "xinfo stream s", "xinfo groups s", "xpending s g - + 9999"):
        assert target.run(*look.split()) == source(*look.split())


def test_a_stream_from_a_snapshot_sends_its_pending_entries_in_pieces() -> None:
    source, target = large_stream(1500), LocalTarget()
    target.put(0, "s", 0, value_of(*freeze(source.__self__.data["s"])))
    pending = "xpending", "s", "g", "-", "+", "9999"
    assert target.run(*pending) == source(*pending)
    assert sum(words[0] == "XCLAIM" for words in target.sent) == 1499  # one entry was deleted


def test_an_interrupted_import_keeps_the_old_value_and_its_leftover_expires() -> None:
    def fail(batch: Any) -> Any:
        raise Uncertain("no member answers")

    target = LocalTarget()
    target.run("set", "s", "old")
    target.disturb = fail
    with pytest.raises(Uncertain):
        target.put_payload(0, "s", 0, large_stream(5)("dump", "s"))
    target.node.clock_ms += 3_600_000
    assert (target.run("keys", "*"), target.run("get", "s")) == (["s"], "old")


def test_a_refused_rename_is_reported_and_keeps_the_old_value(monkeypatch: Any) -> None:
    def refuse_rename(client: LocalClient, *words: Any) -> Any:
        if words[0] == "RENAME":
            raise CommandError("refused")
        return command(client, *words)

    target, command = LocalTarget(replaces=True), LocalClient.command
    monkeypatch.setattr(LocalClient, "command", refuse_rename)
    target.run("set", "key", "old")
    target.put(0, "key", START_MS + 7, ("hash", VALUES["hash"]))
    assert (target.run("get", "key"), target.refusals) == ("old", {(0, "key"): "refused"})


@pytest.mark.parametrize("end_ms", [START_MS - 1, START_MS + 1000])
def test_fields_get_their_deadlines_after_the_last_piece(end_ms: int) -> None:
    target, fields = LocalTarget(), VALUES["hash"]
    target.put(0, "key", 0, ("hash", ExpiringFields(fields.items(), dict.fromkeys(fields, end_ms))))
    assert not target.refusals
    left = target.run("hpttl", "key", "fields", "2", "f0", "f10999")
    assert left == [1000 if end_ms > START_MS else -2] * 2
