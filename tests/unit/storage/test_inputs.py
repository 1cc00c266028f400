"""Telling our files from those of other programs."""

from unittest import mock

import pytest

from pyraft_fast._server.process.restore import Backup, install_backup
from pyraft_fast._storage import dump, snapshot
from pyraft_fast._store.codes import freeze
from pyraft_fast._tools.data import files


@pytest.mark.parametrize("first", b"{*#")
def test_a_backup_is_one_whatever_character_its_length_begins_with(tmp_path, first: int) -> None:
    path = tmp_path / "backup"
    for size in range(600):
        meta = snapshot.Meta(7, 9, 2, 1000, b"x" * size, {}, 1)
        snapshot.write_snapshot(str(path), meta, [("key", *freeze("value"), None)])
        if path.read_bytes()[0] == first:
            break
    assert path.read_bytes()[0] == first
    assert install_backup(Backup(str(path)), str(tmp_path), "1")
    assert next(dump.lines(str(path))).startswith("snapshot")
    target = mock.MagicMock()
    files.copy_file(str(path), target, lambda *_: None, print)
    assert target.put.call_args.args[1] == "key"
