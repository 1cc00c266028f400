"""What programs written for pyraft do, beyond its manual."""

import argparse
import copy
import json
import re
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._node.arguments import from_flags
from pyraft_fast._node.command_line import add_default_flags
from pyraft_fast._server import callbacks
from pyraft_fast._server.process.check import report
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import ConfigError, RaftException, StartError
from tests.e2e.cluster import WAIT_SECONDS, eventually, free_port

pytestmark = pytest.mark.smoke
META = {"id": "1", "term": 11, "index": 30, "state": "l", "ensemble": {"1": "127.0.0.1:5010"}}


def make(folder: Path, nid: str = "1", **settings: Any) -> RaftNode:
    return RaftNode(nid, f"127.0.0.1:{free_port()}", folder=folder, fsync="never", **settings)


def look(node: RaftNode, words: list[str]) -> str:
    value = node.data[words[1]]
    return f"{isinstance(value, list)} {json.dumps(value)}"


def push(node: RaftNode, words: list[str]) -> str:
    node.data.get(words[1]).append(words[2])
    return look(node, words)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RaftNode]:
    made = make(tmp_path_factory.mktemp("node"))
    made.worker.handler["look"] = [look, "r", 1, 1]
    made.worker.handler["push"] = [push, "we", 2, 2]
    made.worker.handler["poke"] = [lambda node, words: node.data.update(poked="1"), "a", 0, 0]
    with made:
        yield made


def test_lists_are_lists_to_handlers_and_threads(node: RaftNode) -> None:
    node.propose(["rpush", "jobs", "a"])
    node.propose(["expire", "jobs", 1000])
    assert node.propose(["look", "jobs"]) == 'True ["a"]'
    assert '"jobs": ["a"]' in json.dumps(node.data)
    assert node.propose(["push", "jobs", "b"]) == 'True ["a", "b"]'
    assert node.propose(["lpop", "jobs"]) == "a"
    assert json.dumps(node.data["jobs"]) == '["b"]'
    assert node.propose(["ttl", "jobs"]) > 0
    own = copy.deepcopy(node.data["jobs"])
    own.append("mine")


def kind(node: RaftNode, words: list[str]) -> str:
    return type(node.data[words[1]]).__name__


def test_nodes_agree_on_which_lists_are_plain(cluster: Any) -> None:
    cluster.handlers.update(kind=[kind, "we", 1, 1], push=[push, "we", 2, 2])
    cluster.command("rpush", "long", *["a"] * 10_001)
    assert cluster.command("kind", "long") == "RedisList"
    for _ in range(2):
        cluster.command("lpop", "long", 2)
        cluster.restart()
        assert cluster.command("push", "long", "b").startswith("True")


def test_below_level_5_handlers_see_what_older_nodes_see(tmp_path: Path) -> None:
    node = make(tmp_path)
    node.get_handler_func("rpush")(node, ["rpush", "jobs", "a"])
    for level, name in ((4, "RedisList"), (5, "list")):
        node.store.agree(Agreement(level=level))
        assert writing(kind, node.store)(node, ["kind", "jobs"]) == name


def test_the_log_level_may_be_in_capitals() -> None:
    add_default_flags(parser := argparse.ArgumentParser())
    assert from_flags(parser.parse_args(["-loglevel", "DEBUG"])).loglevel == "debug"


def test_data_change_only_through_the_log(node: RaftNode) -> None:
    node.propose(["rpush", "kept", "a"])
    changes = (
        lambda: node.data.update(kept="x"), lambda: node.data.pop("kept"), node.data.clear,
        lambda: node.data["kept"].append("b"), lambda: node.set_ttl("kept", 2e9),
    )  # fmt: skip
    for change in changes:
        with pytest.raises(RuntimeError, match=r"nodes would differ.*node\.request_async\('h?set'"):
            change()
    with pytest.raises(RaftException, match="nodes would differ"):
        node.propose(["poke"])
    assert node.propose(["lrange", "kept", 0, -1]) == ["a"]
    assert node.request("set", "kept", "x") and node.data["kept"] == "x"


def test_a_telnet_line_may_hold_json(node: RaftNode) -> None:
    with socket.create_connection(("127.0.0.1", node.port)) as line, line.makefile("rb") as file:
        line.sendall(b'tmk tree {"x":"1"}\r\ntget tree x\r\nset "a {"b"}\r\n')
        assert file.read().startswith(b"+OK\r\n$1\r\n1\r\n-ERR Protocol error: unbalanced quotes")


def test_callbacks_go_on_beside_an_on_start_that_never_returns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(callbacks, "ON_START_SECONDS", 0.01)
    node, leads, is_over = make(tmp_path), threading.Event(), threading.Event()

    def lead(node: RaftNode) -> None:
        with node.peer_lock:
            node.state = "l"
            node.state = "f"
        leads.set()

    node.worker.handler.update(on_start=lambda _: is_over.wait(), on_leader=lead)
    node.do_leader = lambda: None
    with node:
        assert leads.wait(WAIT_SECONDS) and node.state == "l"
        node.shutdown_flag = True
        assert node.join(WAIT_SECONDS)
    is_over.set()
    assert caplog.text.count("ignored node.state") == 1
    assert "on_start is still running" in caplog.text
    assert "nothing calls do_leader" in caplog.text


@pytest.mark.long
def test_values_from_before_the_start_found_a_new_cluster_only(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    first = make(tmp_path)
    second = make(tmp_path, "2", ensemble={"1": first.addr})
    first.data["jobs"], second.data["jobs"] = ["first"], ["second"]
    with first, second:
        assert second.propose(["rpush", "jobs", "more"]) == 2
        eventually(lambda: first.del_node("2"))  # refused while it is being promoted
    again = RaftNode("1", first.addr, folder=tmp_path)
    again.data["jobs"] = []
    with again:
        assert again.data["jobs"] == ["first", "more"]
    assert "given with -l" not in caplog.text


def entry(index: int, *words: str) -> str:
    texts = (f"+{one}\r\n" if len(one) < 10 else f"${len(one)}\r\n{one}\r\n" for one in words)
    return f"*5\r\n:11\r\n:{index}\r\n+1700000001.5\r\n:0\r\n*{len(words)}\r\n{''.join(texts)}"


def pyrafts_folder(folder: Path, *entries: str) -> str:
    snapshot = folder / "raft_1_1700000000_30.dat"
    snapshot.write_text(repr({"ttl": {}, "jobs": ["a"], "_META_": META}))
    (folder / "raft_1_0000000030.log").write_bytes("".join(entries).encode())
    return str(snapshot)


def test_a_node_moves_into_pyrafts_folder_with_the_writes_since_the_snapshot(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    snapshot = pyrafts_folder(
        tmp_path,
        entry(30, "rpush", "jobs", "a"),
        entry(31, "push", "jobs", "très\r\nlongue"),
        entry(32, "incr", "jobs"),
        entry(33, "shutdown"),
        entry(34, "set", "torn", "x" * 20)[:-9],
    )
    address = f"127.0.0.1:{free_port()}"
    for is_first in (True, False):  # the flag stays in the command line
        node = RaftNode("1", address, folder=tmp_path)
        assert node.load(snapshot) == is_first
        node.worker.handler["push"] = [push, "we", 2, 2]
        with node:
            eventually(lambda node=node: node.data == {"jobs": ["a", "très\r\nlongue"]})
    assert caplog.text.count("of pyraft's log") == 1
    assert len([*(tmp_path / "pyraft-files").iterdir()]) == 2


def test_a_write_without_a_handler_stops_the_move_and_the_advice_helps(tmp_path: Path) -> None:
    snapshot = pyrafts_folder(tmp_path, entry(31, "push", "jobs", "b"))
    node = make(tmp_path)
    node.load(snapshot)
    with pytest.raises(StartError, match="is 'push', a command that this program lacks"):
        node.start()
    node = make(tmp_path)
    node.load(snapshot)
    node.worker.handler["push"] = [push, "we", 2, 2]
    with node:
        eventually(lambda: node.data == {"jobs": ["a", "b"]})


def test_a_write_whose_handler_breaks_stops_the_move(tmp_path: Path) -> None:
    snapshot = pyrafts_folder(tmp_path, entry(31, "push", "jobs", "b"))
    node = make(tmp_path)
    node.load(snapshot)
    node.worker.handler["push"] = [lambda node, words: node.lacking, "we", 2, 2]
    with pytest.raises(StartError, match="entry 31 of pyraft's log, 'push', raises AttributeError"):
        node.start()


@pytest.mark.long
def test_a_gap_in_pyrafts_log_is_named_and_the_advice_helps(tmp_path: Path) -> None:
    snapshot = pyrafts_folder(tmp_path, entry(32, "del", "jobs"))
    node = make(tmp_path)
    node.load(snapshot)
    with pytest.raises(StartError, match=r"pyraft's log \S+ cannot be read after entry 30"):
        node.start()
    (tmp_path / "pyraft-files" / "raft_1_0000000030.log").unlink()
    node = make(tmp_path)
    node.load(snapshot)
    with node:
        assert node.data == {"jobs": ["a"]}


def test_a_node_founds_no_empty_cluster_beside_pyrafts_snapshot_and_the_advice_helps(
    tmp_path: Path,
) -> None:
    pyrafts_folder(tmp_path, entry(31, "rpush", "jobs", "b"))
    (tmp_path / "raft_1_1699999999_9.dat").write_text(repr({"ttl": {}, "_META_": META}))
    with pytest.raises(ConfigError, match="has data of pyraft"):
        report(make(tmp_path).settings, [], None, None)
    for _ in range(2):  # a supervisor starts it again
        with pytest.raises(StartError, match="has data of pyraft") as refusal, make(tmp_path):
            pass
    (path,) = re.findall("`-l (.*?)`", str(refusal.value))
    node = make(tmp_path)
    node.load(path)
    with node:
        assert node.data == {"jobs": ["a", "b"]}
    assert report(make(tmp_path).settings, [], None, None)[-1].startswith("ok")


def test_a_node_with_pyrafts_snapshot_may_join_a_cluster(tmp_path: Path) -> None:
    pyrafts_folder(tmp_path, entry(31, "del", "jobs"))
    with make(tmp_path / "other", "2") as other:
        other.request("set", "seat", "ann")
        with make(tmp_path, ensemble={"2": other.addr}) as node:
            assert node.request("get", "seat") == "ann"


def test_a_star_import_of_common_brings_the_modules_that_pyrafts_did() -> None:
    names = __import__("pyraft_fast.common", fromlist=["__all__"])
    for name in ("logging", "os", "socket", "sys", "threading", "time"):
        assert name in names.__all__ and getattr(names, name).__name__ == name
