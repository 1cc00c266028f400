"""No replay changes acknowledged data in silence: neither a restore, nor a single node's start."""

import subprocess
import sys

import pytest

from pyraft_fast._tools.data.archiver import Archiver
from pyraft_fast.client import Client
from tests.e2e.cluster import WAIT_SECONDS, eventually
from tests.e2e.command_line import command

PROGRAM = """
import os, sys
from pyraft_fast import raft
from pyraft_fast.ready import Config

sys.dont_write_bytecode = True
sys.path.append(os.path.join(os.path.dirname(__file__), "site-packages"))

@raft.write_handler
def bill(node, account: raft.Key, hours: int):
    import tariffs
    return node.call("incrby", account, tariffs.cents(hours))

raise SystemExit(raft.make_default_node(handlers=[bill], machines=[Config]).run())
"""
TARIFFS = "import os\ndef cents(hours): return hours * int(os.environ.get('RATE', 1))"
DIFFERS = "'bill' has another outcome"


@pytest.fixture
def shop(nodes, tmp_path):
    (tmp_path / "shop.py").write_text(PROGRAM)
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages/tariffs.py").write_text(TARIFFS)
    node = nodes("1", program=[str(tmp_path / "shop.py")])
    node.env["RATE"] = "80"
    eventually(node.start().is_ready, what=node.text)
    assert bill(node) == 80
    node.client().save()
    return node


def bill(node):
    return node.client().execute_command("BILL", "ann", 1)


def restore(shop, source, *flags):
    target = shop.folder.with_name("restored")
    return command("restore", source, "--dir", target, "--program", shop.program[0], *flags)


@pytest.mark.parametrize("source", ["folder", "archive"])
def test_a_restore_needs_the_settings_of_the_service(shop, source, tmp_path, monkeypatch):
    (tmp_path / "archive").mkdir()
    with Client(shop.addr) as client:
        archiver = Archiver(client, str(tmp_path / "archive"), 3600, print)
        archiver.step()
        assert bill(shop) == 160
        archiver.step()
    for _ in range(4):  # the log outlasts these snapshots, and so must the outcomes
        shop.client().incr("later")
        shop.client().save()
    moment = (
        tmp_path / "archive" if source == "archive" else shop.folder,
        f"--before-index={archiver.last + 1}",
    )

    status, said = restore(shop, *moment)
    assert status == 1 and DIFFERS in said and "--accept-changes" in said
    status, said = restore(shop, *moment, "--accept-changes")
    assert status == 0 and DIFFERS in said
    monkeypatch.setenv("RATE", "80")
    status, said = restore(shop, *moment)
    assert status == 0 and "outcome" not in said


def test_a_restore_that_cannot_be_checked_needs_consent(shop):
    bill(shop)
    shop.kill()
    for path in shop.folder.glob("*.outcomes*"):
        path.unlink()
    status, said = restore(shop, shop.folder)
    assert status == 1 and "lack the outcomes of 1 of the entries" in said
    assert restore(shop, shop.folder, "--accept-changes")[0] == 0


def test_a_single_node_takes_other_results_only_when_told_to(shop, tmp_path):
    bill(shop)
    shop.kill()
    (tmp_path / "site-packages/tariffs.py").write_text(f"{TARIFFS} + 1")
    for _ in range(2):  # a service manager tries again
        assert shop.start().process.wait(WAIT_SECONDS) != 0
    assert "has another outcome" in shop.text() and "--accept-changes" in shop.text()

    (tmp_path / "site-packages/tariffs.py").write_text(TARIFFS)
    assert shop.start(env={"RATE": "5"}).process.wait(WAIT_SECONDS) != 0
    eventually(shop.start("--accept-changes", env={"RATE": "5"}).is_ready, what=shop.text)
    assert shop.client().get("ann") == "85"
    assert "accepting the new results" in shop.text()

    shop.kill()
    shop.flags = []
    eventually(shop.start(env={"RATE": "7"}).is_ready, what=shop.text)
    assert shop.client().get("ann") == "85", "the accepted entry has not run again"


def test_a_backup_is_counted_like_a_status_and_restored_from_a_pipe(shop, tmp_path):
    with Client(shop.addr) as client:
        client.command("CONFIG.SET", "colour", "red")
    path = tmp_path / "today.backup"
    assert command("backup", shop.addr, path)[0] == 0
    for words in (["status", shop.addr], ["backup", "--check", path]):
        assert "1 key, 2 items of machines" in command(*words)[1]
    restore = [sys.executable, "-m", "pyraft_fast", "restore", "-", "-i", "1", "--dir", tmp_path]
    said = subprocess.check_output(restore, input=path.read_bytes())
    assert b"The versions of config jump ahead" in said
