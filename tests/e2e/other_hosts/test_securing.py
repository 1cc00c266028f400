"""A cluster of the last release is upgraded and then secured, by the changelog's steps alone."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from pyraft_fast.client import Client
from pyraft_fast.errors import RaftException
from tests import ROOT
from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, eventually
from tests.e2e.counter import Counter
from tests.e2e.other_hosts.network import Host, network
from tests.e2e.other_hosts.strangers import ways_in
from tests.e2e.released import CURRENT, released
from tests.support.certificates import Authority

pytestmark = pytest.mark.timeout(600)  # the release may have to be built first

PASSWORD = "the-password-of-clients"
FIRST, LAST = (
    flags.split()
    for flags in re.findall(r"^ +[13]\. .*?`(--.*?)`", (ROOT / "CHANGELOG.md").read_text(), re.M)[
        :2
    ]
)


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[list[Host]]:
    (tmp_path / "secret").write_text("0123456789abcdef" * 4)
    (tmp_path / "password").write_text(PASSWORD)
    released(LEVEL_MIN)  # its build may need the real network
    with network(3) as made:
        yield made


@pytest.fixture
def old(tmp_path: Path, hosts: list[Host]) -> Iterator[Cluster]:
    made = Cluster(tmp_path, 3)
    for host, node in zip(hosts, made.nodes, strict=True):
        host.take(node).python, node.env = released(LEVEL_MIN)
    yield made
    made.cleanup()


def found(made: Cluster, *flags: str, **login: object) -> None:
    """Start the nodes as the README does, where the first one names no other."""
    for node in made.nodes:
        node.start(*PATIENT, *flags, *([] if node.nid == "1" else ["-e", made.nodes[0].addr]))
    with Client(made.nodes[0].addr, **login) as client:
        eventually(
            lambda: "raft_voters:1,2,3" in client.command("INFO", "raft"),
            what=made.tails,
            ignoring=(RaftException,),
        )


def roll(made: Cluster, counter: Counter, *flags: str, **login: object) -> None:
    """Restart node by node, into this release and with other flags."""
    for node in made.nodes:
        assert node.stop() == 0
        node.python, node.env = CURRENT
        node.start(*PATIENT, *flags, *([] if node.nid == "1" else ["-e", made.nodes[0].addr]))
        eventually(lambda node=node: is_ready(node, login), what=made.tails)
        counter.await_progress()


def is_ready(node: Node, login: dict[str, object]) -> bool:
    with node.client(**login) as client:
        return client.info("raft")["raft_ready"] == 1


def test_an_open_cluster_is_upgraded_and_closed_while_it_serves(
    old: Cluster, hosts: list[Host]
) -> None:
    found(old, "--insecure")
    assert (5011, "node") in ways_in(hosts[0])
    counter = Counter(old.nodes, "before")
    try:
        roll(old, counter, *FIRST)
        counter.stop()
        assert counter.has_ended_well
        counter = Counter(old.nodes, "after", user="default", password=PASSWORD)
        counter.await_progress()
        roll(old, counter, *LAST, password=PASSWORD)
    finally:
        counter.stop()
    assert counter.has_ended_well
    with old.nodes[0].client(password=PASSWORD) as client:
        assert eventually(lambda: client.execute_command("RAFT.UPGRADE")) == LEVEL
    assert [ways_in(host) for host in hosts] == [set()] * 3


def test_a_node_of_an_open_cluster_does_not_start_without_those_steps(old: Cluster) -> None:
    found(old, "--insecure")
    for node in old.nodes[:2]:  # the first knows of the others only from its files
        assert node.stop() == 0
        node.python, node.env = CURRENT
        flags = [flag for flag in node.flags if flag != "--insecure"]
        assert node.start(*flags).process.wait(WAIT_SECONDS) != 0
        assert "is on another host, which needs a cluster secret" in node.text()
        node.start(*node.flags, "--insecure")
        old.wait_ready()


def test_a_cluster_with_tls_is_upgraded_while_it_serves(old: Cluster, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node", hosts=[node.host for node in old.nodes])
    flags = [*LAST, "--tls-port", "5010", "--tls-cert-file", cert, "--tls-key-file", key]
    flags += ["--tls-ca-cert-file", str(authority.file), "--tls-auth-clients", "no"]
    ours = {"password": PASSWORD, "tls": str(authority.file)}
    theirs = {"password": PASSWORD, "ssl": True, "ssl_ca_certs": str(authority.file)}
    found(old, *flags, **ours)
    counter = Counter(old.nodes, "count", **ours)
    try:
        roll(old, counter, *flags, **theirs)
    finally:
        counter.stop()
    assert counter.has_ended_well
