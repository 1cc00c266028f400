"""Slots go only where they are safe, and all that belongs to them goes along."""

from pathlib import Path

import pytest

from pyraft_fast._commands.data.once import HASHES, Once
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._server.groups.backups import BackupParts, refuse_part
from pyraft_fast._server.groups.slots import ALL
from pyraft_fast._storage.snapshot import read_items, verify_snapshot
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import LIBRARY, SCRIPT
from pyraft_fast._store.rules import HASHED_REPEATS
from pyraft_fast.errors import CommandError, Forgotten
from tests.e2e.groups.moves import UPPER, Group
from tests.e2e.groups.moves import moving as moving

Groups = tuple[Group, Group]
LOWER = ALL - UPPER


def finish(source: Group, target: Group) -> None:
    source.log("freeze", 1)
    target.log("put", "g0", 1, 1, source.changes(), True)
    source.log("finish", 1, True, "", False)


@pytest.mark.parametrize("number", [0, 1, 2], ids=["itself", "leaving", "unknown"])
def test_slots_move_only_to_another_group_that_stays(moving: Groups, number: int) -> None:
    source, _ = moving
    source.log("unregister", "g1", False)
    with pytest.raises(CommandError, match="another group that is not being removed"):
        source.log("plan", [(number, LOWER)])


def test_a_queued_move_fails_if_its_target_is_leaving(moving: Groups) -> None:
    source, target = moving
    source.log("plan", [(1, LOWER)])
    finish(source, target)
    source.log("unregister", "g1", False)
    assert source.log("export") == 0
    assert source.state.history[0].message == "the target was removed"


def test_cancelling_ends_the_queued_moves_too(moving: Groups) -> None:
    source, _ = moving
    source.log("plan", [(1, LOWER)])
    source.log("cancel")
    assert [move.phase for move in source.state.history] == ["cancelled"] * 2
    assert source.log("export") == 0


@pytest.mark.parametrize("key", [("a", 1), 7, b"a"])
def test_a_key_that_is_not_text_keeps_its_type(moving: Groups, key: object) -> None:
    source, target = moving
    source.store.data[key] = "value"
    source.router.touched.touch(key)
    finish(source, target)
    assert target.store.data[key] == "value"


def write_with(command_hash: int) -> NumberedWrite:
    return NumberedWrite("session", 1, 900_000, command_hash)


def move_session(moving: Groups, command_hash: int, level: int = LEVEL) -> Once:
    """Move a session whose write was answered with 42, and return the target's sessions."""
    source, target = moving
    target.store.agree(Agreement(level))
    Once(source.store, lambda *_: None).record(write_with(command_hash), 42)
    source.router.touched.sessions["session"] = None
    finish(source, target)
    return Once(target.store, lambda *_: None)


@pytest.mark.parametrize("stored_hash", [0, 5], ids=["before the upgrade", "hashed"])
def test_a_retry_gets_its_answer_from_the_target(moving: Groups, stored_hash: int) -> None:
    assert move_session(moving, stored_hash).find(write_with(5)).data == b":42\r\n"


@pytest.mark.parametrize("other_hash", [4, 6])
def test_another_command_does_not_get_that_answer(moving: Groups, other_hash: int) -> None:
    once = move_session(moving, 5)
    with pytest.raises(Forgotten, match="was another command"):
        once.find(write_with(other_hash))


def test_a_target_stores_no_hash_while_it_may_have_older_nodes(moving: Groups) -> None:
    move_session(moving, 5, level=HASHED_REPEATS - 1)
    assert not moving[1].store.databases.enter(HASHES).data


def test_a_backup_has_all_keys_and_scripts_and_the_rest_once(
    moving: Groups, tmp_path: Path
) -> None:
    source, target = moving
    finish(source, target)
    parts = BackupParts()
    source.run("xadd {b}stream 1-1 field value")
    target.run("xadd {a}stream 1-1 field value")
    for number, group in enumerate(moving):
        group.store.load_item(f"script {number}", SCRIPT, "return 1", None)
        group.store.load_item("library", LIBRARY, ["code", []], None)
        group.store.databases.enter("machine").put(f"field {number}", 1)
        parts.add(group.save(tmp_path / str(number)))
    path = str(tmp_path / "backup")
    parts.merge(path)

    restored = refuse_part(path, read_items(path))
    names = [item.key for item in restored if item.value is not None]
    keys = ["a", "b", "{a}stream", "{b}stream"]
    assert sorted(names) == sorted([*keys, "script 0", "script 1", "library", "field 0"])
    assert verify_snapshot(path).keys == len(keys)
