"""The users and steps of docs/security.md do the manual's jobs, with groups as without."""

import contextlib
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, connect, eventually
from tests.e2e.command_line import command
from tests.e2e.counter import Counter
from tests.e2e.hosts import OLD, Hosts
from tests.e2e.released import released
from tests.support.manual import DOCS

pytestmark = pytest.mark.timeout(600)  # a release may have to be built first

PAGE = (DOCS / "security.md").read_text()
USERS = {
    name: shlex.split(rules)
    for name, rules in re.findall(r"(?m)^\$ redis-cli -p 5010 acl setuser (\w+) (.*)", PAGE)
}
FIRST, LAST = (flags.split() for flags in re.findall(r"`(--cluster-secret-file .*?)`", PAGE))
SECRET = LAST[:2]
NEW = "the-new-password"


@pytest.fixture(params=[1, 2], ids=["plain", "groups"])
def hosts(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Hosts]:
    made = Hosts(tmp_path, request.param)
    yield made
    made.cleanup()


@contextlib.contextmanager
def counting(hosts: Hosts, prefix: str, **login: object) -> Iterator[list[Counter]]:
    """Count in a key of each group. No call may fail."""
    counters = [Counter(hosts.nodes, f"{prefix}{{{tag}}}", **login) for tag in "ab"]
    try:
        yield counters
    finally:
        for counter in counters:
            counter.stop()
    assert all(counter.has_ended_well for counter in counters)


def test_the_operator_can_do_every_job(hosts: Hosts, tmp_path: Path) -> None:
    for node in hosts.nodes:
        hosts.begin(node, *SECRET)
    hosts.await_health()
    with Client(hosts.address) as client:
        client.command("ORDERS.ADD", "pen")
    with connect(hosts.ports[-1]) as client:
        for name, rules in USERS.items():
            client.execute_command("ACL SETUSER", name, *rules)
        client.execute_command("ACL SETUSER clerk on >word +@orders -orders.add ~orders")
        with pytest.raises(redis.ResponseError, match="Unknown command"):
            client.execute_command("ACL SETUSER clerk -orders.mistyped")
        client.execute_command("ACL SETUSER default off")
    (tmp_path / "login").write_text("PASSWORD")
    login = "--user", "operator", "--password-file", tmp_path / "login"

    hosts.await_health("--user", "dashboard", *login[2:])
    jobs = [
        ["status", hosts.address],
        ["versions", hosts.address],
        ["backup", hosts.address, tmp_path / "today.backup"],
        ["state", "orders", "orders", "-a", hosts.address],
        ["sql", hosts.address, "select count(*) from orders"],
        ["repair", "set", "orders", "orders", "1", '{"item": "ink"}', "-a", hosts.address, "--yes"],
        *[["rebalance", hosts.address, "--remove", "1"]] * (hosts.groups > 1),
    ]
    for words in jobs:
        status, text = command(*words, *login)
        assert status == 0, (words, text)
    with hosts.nodes[0].client(username="operator", password="PASSWORD") as client:
        for line in (
            *("CONFIG SET loglevel notice", "CLIENT KILL USER default", "SLOWLOG GET 5", "SAVE"),
            *("RAFT LOG 1 2", "RAFT.TIMERS", "RAFT.REPAIR CLEAR", "RAFT.UPGRADE", "ACL LOG"),
            *("RAFT TRANSFER 2", "RAFT NODE REMOVE 3 ALL", "RAFT SHUTDOWN ALL"),
        ):
            eventually(lambda line=line: [client.execute_command(*line.split())], what=line)


def test_the_operator_can_purge(hosts: Hosts, tmp_path: Path) -> None:
    for node in hosts.nodes:
        hosts.begin(node, *SECRET)
    hosts.await_health()
    for port in hosts.ports[: hosts.groups]:
        with connect(port) as client:
            client.script_load("return 'ann@example.org'")
    with hosts.nodes[0].client() as client:
        client.execute_command("ACL SETUSER operator", *USERS["operator"])
    status, text = command("purge", f"redis://operator:PASSWORD@{hosts.address}", "--yes")
    assert status == 0, text
    files = [path for path in tmp_path.glob("n?/**") if path.is_file()]
    assert files and not [path for path in files if b"ann@example.org" in path.read_bytes()]


@pytest.mark.parametrize("hosts", [2], indirect=True)
def test_a_cluster_of_0_12_is_upgraded_secured_and_given_a_new_password(
    hosts: Hosts, tmp_path: Path
) -> None:
    old = released(12)
    for node in hosts.nodes:
        hosts.begin(node, *SECRET, release=old)  # its groups need a secret to have users
    hosts.await_health()
    with hosts.nodes[0].client() as client:
        client.execute_command("ACL SETUSER shop", *USERS["shop"])

    with counting(hosts, "shop:", user="shop", password="PASSWORD") as shops:
        with counting(hosts, "open") as counters:
            hosts.roll(shops + counters, *SECRET)
        with counting(hosts, "old", user="default", password=OLD) as counters:
            hosts.roll(shops + counters, *LAST)
            assert hosts.accepting(NEW) == []
            (tmp_path / "password").write_text(f"{OLD}\nalso {NEW}\n")
            eventually(lambda: hosts.accepting(NEW) == hosts.accepting(OLD) == hosts.ports)
        with counting(hosts, "new", password=NEW) as counters:
            (tmp_path / "password").write_text(NEW)
            eventually(lambda: hosts.accepting(OLD) == [])
            for counter in shops + counters:
                counter.await_progress()
    assert hosts.accepting(NEW) == hosts.ports

    # The data say nothing about the password, so a drill needs none.
    backup, drill = tmp_path / "today.backup", Node("drill", tmp_path / "drill")
    assert command("backup", f"redis://:{NEW}@{hosts.address}", backup)[0] == 0
    hosts.nodes.append(drill.start("-l", str(backup), "--drill"))
    assert (
        int(eventually(lambda: drill.client().get("shop:{a}"), what=drill.text)) == shops[0].count
    )


def test_an_open_cluster_is_secured_while_it_serves(hosts: Hosts) -> None:
    for node in hosts.nodes:
        hosts.begin(node)
    hosts.await_health()
    with counting(hosts, "open") as counters:
        hosts.roll(counters, *FIRST)
    with counting(hosts, "closed", user="default", password=OLD) as counters:
        hosts.roll(counters, *LAST)
    assert (hosts.accepting(OLD), hosts.accepting(NEW)) == (hosts.ports, [])
