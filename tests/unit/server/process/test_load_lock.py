"""A node's first snapshot is written only by the process that has locked the folder."""

import os
from contextlib import contextmanager

import pytest

from pyraft_fast import Node
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.codes import PLAIN
from pyraft_fast.errors import StartError


def new_node(tmp_path, owner=None):
    node = Node("1", "127.0.0.1:0", folder=tmp_path / "node")
    if owner is not None:
        path = str(tmp_path / owner)
        write_snapshot(path, Meta(9, 40, 1, 1, b"", {}, 1), [("owner", PLAIN, owner, None)])
        assert node.load(path)
    return node


@contextmanager
def locked_and_unchanged(folder):
    lock = lock_folder(str(folder), "1")
    try:
        before = {path: path.read_bytes() for path in folder.iterdir()}
        yield
        assert {path: path.read_bytes() for path in folder.iterdir()} == before
    finally:
        os.close(lock)


def test_a_backup_waits_for_the_lock(tmp_path):
    new_node(tmp_path, "ann")
    with locked_and_unchanged(tmp_path / "node"):
        second = new_node(tmp_path, "bob")
    with second:
        assert second.request("get", "owner") == "bob"


@pytest.mark.long
def test_initial_values_do_not_replace_the_backup_of_a_running_node(tmp_path):
    new_node(tmp_path, "ann")
    second = new_node(tmp_path)
    second.data["owner"] = "bob"
    with locked_and_unchanged(tmp_path / "node"), pytest.raises(StartError, match="in use"):
        second.start()
