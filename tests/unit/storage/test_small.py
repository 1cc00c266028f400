"""Small files that are replaced as a whole."""

from pathlib import Path

import pytest

from pyraft_fast._storage.small_files import read_small, write_small


def test_a_small_file_holds_the_last_value_written(tmp_path: Path) -> None:
    path = str(tmp_path / "note")
    assert read_small(path) is None
    for value in ([1, {"a": [2, True]}], None, "text"):
        assert write_small(path, value)
        assert read_small(path) == value
    assert [one.name for one in tmp_path.iterdir()] == ["note"]


def test_a_damaged_small_file_reads_as_none(tmp_path: Path) -> None:
    path = tmp_path / "note"
    assert write_small(str(path), ["a", 5])
    whole = path.read_bytes()
    for damaged in [whole[:at] for at in range(len(whole))] + [whole[:-1] + b"\6", whole + b"x"]:
        path.write_bytes(damaged)
        assert read_small(str(path)) is None


def test_a_failed_write_is_reported_and_a_leftover_does_not_block_the_next(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert not write_small(str(tmp_path / "nowhere" / "note"), 1)
    (tmp_path / "note.tmp").write_text("left by a crash")
    assert write_small(str(tmp_path / "note"), 1)
