"""`pyraft-fast purge` reaches every member, and names those that it does not."""

import io
import threading
from pathlib import Path

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.command_line import command
from tests.e2e.groups.nodes import KEYS, groups

SECRET = "ann@example.org"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def holders(folder: Path) -> set[Path]:
    """The folders that have the secret in a file."""
    files = (path for path in folder.rglob("*") if path.is_file() and path.suffix != ".tmp")
    return {path.parent for path in files if SECRET.encode() in path.read_bytes()}


@pytest.mark.long
def test_purge_asks_first_and_names_a_member_that_is_down(tmp_path: Path, monkeypatch) -> None:
    cluster = Cluster(tmp_path, 3)
    try:
        leader = cluster.start().leader()
        client, down = leader.client(), cluster.follower()
        client.set("email", SECRET)
        eventually(lambda: len(holders(tmp_path)) == 3)
        down.stop()
        client.delete("email")

        for typed in io.StringIO("yes\n"), Terminal("y\n"):
            monkeypatch.setattr("sys.stdin", typed)
            status, text = command("purge", leader.addr)
            assert status == 1 and "nothing was changed" in text and down.addr in text
        assert len(holders(tmp_path)) == 3

        monkeypatch.setattr("sys.stdin", Terminal("yes\n"))
        status, text = command("purge", leader.addr)
        assert status == 1 and f"command again:\n  node {down.nid} at {down.addr}: " in text
        assert holders(tmp_path) == {down.folder}

        eventually(down.start().is_ready)
        status, text = command("purge", leader.addr, "--yes")
        assert (status, holders(tmp_path)) == (0, set()), text
    finally:
        cluster.cleanup()


@pytest.mark.long
def test_purge_reaches_all_groups_while_they_take_writes(tmp_path: Path) -> None:
    with groups(tmp_path, 2, size=2) as cluster:
        cluster.move(KEYS[0])
        with cluster.client() as client:
            for key in KEYS:
                client.set(key, SECRET)
            eventually(lambda: len(holders(tmp_path)) == 4)
            for key in KEYS:
                client.delete(key)

        is_over, counts = threading.Event(), []

        def count() -> None:
            with cluster.client() as client:
                while not is_over.is_set():
                    counts.append(client.incr(KEYS[0]))

        writer = threading.Thread(target=count)
        writer.start()
        try:
            status, text = command("purge", cluster[0].addr, "--yes")
            assert writer.is_alive()
        finally:
            is_over.set()
            writer.join()
        assert (status, text.count("is purged"), holders(tmp_path)) == (0, 4, set()), text
        assert counts == [*range(1, len(counts) + 1)]


@pytest.mark.long
def test_purge_fails_for_an_answer_that_stays_until_its_client_is_closed(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1)
    try:
        (node,) = cluster.start().nodes
        node.client().set("email", SECRET)
        with Client(node.addr, timeout=3600) as client:
            client.command("getdel", "email")
            status, text = command("purge", node.addr, "--yes")
            assert status == 1 and "close those clients" in text
            assert holders(tmp_path)
        status, text = command("purge", node.addr, "--yes")
        assert (status, holders(tmp_path)) == (0, set()), text
    finally:
        cluster.cleanup()
