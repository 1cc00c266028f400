"""`RAFT X` and `RAFT.X` are one command, for every sender and for permissions."""

import json

import pytest
import redis

from pyraft_fast import Node
from pyraft_fast._commands.raft_spellings import WITH_DOT, WITH_SPACE, respelled
from pyraft_fast._commands.spec import SPECS
from pyraft_fast.client import Client
from tests.e2e.cluster import WAIT_SECONDS, connect, eventually, free_port
from tests.e2e.command_line import command
from tests.unit.client.ways import second_worker


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    made = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path_factory.mktemp("node"))
    made.is_shared = True
    with made:
        yield made


def test_every_command_is_in_the_help_and_nearly_all_have_both_spellings(node):
    dotted = {name.removeprefix("raft.") for name in SPECS if name.startswith("raft.")}
    spaced = {name.lower() for name in SPECS["raft"].subcommands}
    assert dotted ^ WITH_DOT == {"shutdown", "once", "as", "as_ro", "link"}
    assert spaced ^ WITH_SPACE == {"shutdown"}
    assert respelled(["RAFT", "SHUTDOWN"]) is respelled(["RAFT.SHUTDOWN"]) is None

    lines = [line.lower() for line in node.call("raft.help") if line.startswith("RAFT")]
    assert {line[len("raft ") :].split()[0].rstrip(":") for line in lines} == dotted | spaced
    assert not any(line.startswith("raft.shutdown") for line in lines)


def test_only_the_full_spelling_stops_all_nodes(nodes):
    node = nodes("1").start()
    eventually(lambda: node.client().set("key", 1))
    with pytest.raises(redis.ResponseError, match="or RAFT SHUTDOWN ALL for all"):
        node.client().execute_command("RAFT.SHUTDOWN")
    node.client().execute_command("RAFT", "SHUTDOWN", "ALL")
    assert node.process.wait(WAIT_SECONDS) == 0
    assert "ALL" not in command("log", node.folder)[1]


def test_every_sender_may_use_the_other_spelling(node):
    with connect(node.port) as plain, Client(node.addr) as ours, second_worker(node) as worker:
        retrying = node.retrying().sync
        for send in plain.execute_command, ours.command, node.call, worker.call, retrying.call:
            assert json.loads(send("Raft.Info"))["nid"] == "1"
            assert send("RAFT", "clock") > 0
            assert send("raft", "REPAIR", "CLEAR") == "OK"
        assert plain.pipeline().execute_command("RAFT", "CLOCK").execute()[0] > 0


@pytest.mark.parametrize(
    ("rules", "allowed", "denied"),
    [
        ("+raft", "RAFT.SNAPSHOT", "RAFT VERSIONS"),
        ("+raft.versions", "RAFT VERSIONS", "RAFT.LOG"),
        ("+@all -raft|log", "RAFT.INFO", "RAFT.LOG"),
    ],
)
def test_a_rule_covers_both_spellings(node, rules, allowed, denied):
    with connect(node.port) as admin, connect(node.port) as ann:
        admin.execute_command(f"ACL SETUSER ann reset on >secret allkeys {rules}")
        assert admin.execute_command(f"ACL DRYRUN ann {allowed}") == "OK"
        assert "no permissions" in admin.execute_command(f"ACL DRYRUN ann {denied}")
        ann.auth("secret", "ann")
        ann.execute_command(allowed)
        with pytest.raises(redis.exceptions.NoPermissionError):
            ann.execute_command(denied)


@pytest.mark.parametrize(("removed", "sent"), [("raft", "RAFT.INFO"), ("raft.clock", "RAFT CLOCK")])
def test_a_removed_command_has_no_other_spelling(nodes, tmp_path, removed, sent):
    (tmp_path / "node.conf").write_text(f'rename-command {removed} ""\n')
    node = nodes("1").start("--config", str(tmp_path / "node.conf"))
    eventually(node.is_ready, what=node.text)
    with node.client() as client, pytest.raises(redis.ResponseError, match="unknown"):
        client.execute_command(sent)
