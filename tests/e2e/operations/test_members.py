"""Node flags and addresses, and the blocking calls that add and remove a member."""

import argparse
import json
import logging
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast import raft
from pyraft_fast._config import address
from pyraft_fast._storage.names import segment_name
from pyraft_fast.node import RaftNode
from tests.e2e.cluster import Node, eventually, free_port

# Flags


@pytest.fixture
def handlers_kept() -> Iterator[None]:
    """Undo the logging setup that parse_default_args does."""
    logger = logging.getLogger("pyraft_fast")
    before, level = list(logger.handlers), logger.level
    yield
    for handler in set(logger.handlers) - set(before):
        handler.close()
    logger.handlers[:] = before
    logger.setLevel(level)


@pytest.mark.usefixtures("handlers_kept")
def test_a_program_adds_flags_of_its_own(tmp_path: Path) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0)
    argv = ["-a", "127.0.0.1:5010", "-e", "b/127.0.0.1:5020,127.0.0.1:5030", "--every", "0.5"]
    args = raft.parse_default_args(parser, [*argv, "-loglevel", "warning", "-o"])
    assert (args.every, args.nid, args.addr) == (0.5, "127.0.0.1:5010", "127.0.0.1:5010")
    assert args.ensemble_map["b"] == "127.0.0.1:5020"
    assert list(args.ensemble_map.values()) == ["127.0.0.1:5020", "127.0.0.1:5030"]
    assert args.overwrite_peer is True
    node = RaftNode(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))
    assert node.overwrite_peer is True
    assert node.ensemble == args.ensemble_map
    other = raft.make_default_node(
        argparse.ArgumentParser(),
        ["-a", ":5010", "-i", "HOSTNAME", "-logfile", str(tmp_path / "log"), "-loglevel", "error"],
    )
    assert other.nid == socket.gethostname()
    assert other.addr.endswith(":5010")
    assert not other.addr.startswith(":")
    assert other.args.load is None


@pytest.mark.usefixtures("handlers_kept")
@pytest.mark.parametrize(
    "flags",
    [
        ["-a", "nonsense"],
        ["-a", "127.0.0.1:65535"],
        ["-a", "127.0.0.1:5010", "-loglevel", "loud"],
        ["-a", "127.0.0.1:5010", "-e", "a/127.0.0.1"],
        ["-a", "127.0.0.1:5010", "-i", "two words"],
    ],
)
def test_flags_that_cannot_be_used_end_with_status_2(
    flags: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as caught:
        raft.parse_default_args(argparse.ArgumentParser(), flags)
    assert caught.value.code == 2
    assert "error:" in capsys.readouterr().err


def test_the_host_name_can_serve_as_the_node_id(nodes: Callable[..., Node]) -> None:
    node = nodes("1")
    node.start("-i", "HOSTNAME")
    eventually(lambda: node.client().set("key", "value"), what=node.text)
    assert node.info()["raft_node_id"] == socket.gethostname()


@pytest.mark.usefixtures("handlers_kept")
def test_a_node_with_only_a_port_keeps_its_id_when_its_address_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The node keeps its files even if the machine gets a new address."""

    def parse(*flags: str) -> argparse.Namespace:
        return raft.parse_default_args(argparse.ArgumentParser(), ["--dir", str(tmp_path), *flags])

    monkeypatch.setattr(address, "own_host", lambda: "10.0.0.7")
    args = parse("-a", ":5010")
    assert (args.addr, args.nid) == ("10.0.0.7:5010", "10.0.0.7:5010")
    (tmp_path / segment_name("127.0.1.1:5010", 1)).touch()
    args = parse("-a", ":5010")
    assert (args.addr, args.nid) == ("10.0.0.7:5010", "127.0.1.1:5010")
    assert not caplog.text
    monkeypatch.setattr(address, "own_host", lambda: "127.0.1.1")
    parse("-a", ":5010")
    assert "for this host alone" in caplog.text
    caplog.clear()
    parse("-a", "127.0.1.1:5010")
    assert not caplog.text


def test_bind_and_advertised_address_differ(nodes: Callable[..., Node]) -> None:
    node, other = nodes("1"), nodes("2")
    node.start("--bind", "0.0.0.0")
    with redis.Redis(host="127.0.0.2", port=node.port, decode_responses=True) as client:
        eventually(lambda: client.set("key", "value"), what=node.text)
    assert node.info()["raft_leader_addr"] == node.addr
    other.start("-e", node.addr, "--bind", "0.0.0.0")
    with redis.Redis(host="127.0.0.2", port=other.port, decode_responses=True) as client:
        eventually(lambda: client.get("key") == "value", what=other.text)
    eventually(lambda: members(node) == {"2": other.addr}, what=node.text)


# Members


def members(node: Node) -> dict[str, str]:
    """The peers' addresses, according to this node."""
    with node.client() as client:
        known = json.loads(client.execute_command("raft", "info"))
    return {nid: peer["addr"] for nid, peer in known["peers"].items()}


def test_a_program_calls_add_node_and_del_node(tmp_path: Path) -> None:
    ports = free_port(), free_port()
    one = RaftNode("1", f"127.0.0.1:{ports[0]}", folder=str(tmp_path / "1"))
    nowhere = f"127.0.0.1:{free_port()}"
    two = RaftNode("2", f"127.0.0.1:{ports[1]}", {"9": nowhere}, folder=str(tmp_path / "2"))
    try:
        one.start()
        assert one.request("set", "key", "value") is True
        assert one.add_node("2", two.addr) is False, "it does not run yet"
        two.start()
        assert one.add_node("2", two.addr) is True
        eventually(lambda: one.engine.status.fetch_info()["voters"] == ["1", "2"])
        assert two.request("get", "key") == "value"
        assert list(one.peers) == ["2"]
        assert one.del_node("nobody") is False
        assert one.del_node("2") is True
        eventually(lambda: not one.peers)
        assert one.request("set", "key", "alone") is True
        eventually(lambda: two.engine.status.role == "removed" or two.shutdown_flag)
    finally:
        one.shutdown()
        two.shutdown()
        assert one.join(60)
        assert two.join(60)
