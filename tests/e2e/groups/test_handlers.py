"""A program with handlers runs on several groups."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
import redis

from pyraft_fast._native._routing import slot_of
from pyraft_fast.client import Client
from pyraft_fast.errors import NoPerm
from tests.e2e.cluster import Node, eventually
from tests.e2e.groups.handler_node import USES, WALKS, record_of
from tests.e2e.groups.nodes import KEYS, Groups, ask, free_ports

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """One host with two groups. "b" and "c" are in group 0, and "a" is in group 1."""
    folder = tmp_path_factory.mktemp("handlers")
    host = Node("1", folder / "host", free_ports(4), ("-m", "tests.e2e.groups.handler_node"))
    made = Groups(folder, 1, (), {})
    for node in (host, Node("1", folder / "sibling", host.port + 2)):
        made.groups.append(SimpleNamespace(running=[node].copy, tails=host.text))
    try:
        host.start("--groups", "2")
        made.wait_for_map(2)
        yield made
        host.process.terminate()
        assert host.process.wait(60) == 0
        assert "Traceback" not in host.text()
    finally:
        host.cleanup()


def test_cluster_clients_find_the_group_of_a_handler(made):
    with made.client() as theirs, Client(made[0].addr) as ours:
        for key in KEYS:
            assert theirs.execute_command("CHARGE", key, 2) == 2
            assert ours.command("CHARGE", key, 3) == 5
            assert theirs.execute_command("DELAY", f"jobs:{key}", 0, "job") == 1
            assert ours.command("BACKLOG", f"jobs:{key}") == 1
            assert ours.command("CLAIM", f"jobs:{key}") == ["job"]
        assert ours.command("QUOTA.CHARGE", "a", 4) == 4
        assert theirs.get("greeting") == "hello"
    assert set(map(made.owner, KEYS)) == {0, 1}
    with pytest.raises(redis.exceptions.AskError):
        made.ask(1, "QUOTA.CHARGE", "a", 4)


def test_a_users_keys_hold_in_a_group(tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("0123456789abcdef" * 4)
    secret.chmod(0o600)
    host = Node("1", tmp_path / "host", free_ports(4), ("-m", "tests.e2e.groups.handler_node"))
    try:
        host.start("--groups", "2", "--cluster-secret-file", str(secret))
        eventually(lambda: ask(host, "MSET", "{b}own", 1, "{b}other", 2))
        eventually(lambda: ask(host, "ACL", "SETUSER", "shop", "on", ">word", "~{b}own*", "+@all"))
        with host.client(username="shop", password="word") as shop:
            send = shop.execute_command
            assert send("CLUSTER", "GETKEYSINSLOT", slot_of("b"), 1) == ["{b}own"]
            assert shop.keys() == list(shop.scan_iter()) == [shop.randomkey()] == ["{b}own"]
            with pytest.raises(redis.exceptions.NoPermissionError):
                send("USE", "{b}own1", "get", "{b}other")
        with Client(host.addr, user="shop", password="word") as shop:  # it sends RAFT.ONCE
            assert shop.command("CHARGE", "{b}own", 2) == 3
            for how in USES:
                with pytest.raises(NoPerm):
                    shop.command("USE", "{b}own1", how, "{b}other")
    finally:
        host.cleanup()


def test_a_transaction_of_handlers_needs_one_slot(made):
    with made[0].client() as client:
        transaction = client.pipeline().execute_command("CHARGE", "{b}1", 1)
        assert transaction.execute_command("SHOW", "{b}1").execute() == [1, "1"]
        transaction.execute_command("CHARGE", "{b}1", 1).execute_command("CHARGE", "{c}1", 1)
        with pytest.raises(redis.exceptions.ClusterCrossSlotError):
            transaction.execute()
        assert client.get("{b}1") == "1"


@pytest.mark.parametrize("database", [0, 3])
def test_a_handler_stays_in_its_slot(made, database):
    with made[0].client(db=database) as client:
        client.rpush("c", "old")
        client.expire("c", 5000)
        for how, other in itertools.product(USES | WALKS, ["c", "{c}missing", "a"]):
            with pytest.raises(redis.exceptions.ClusterCrossSlotError):
                client.execute_command("USE", "b", how, other)
        assert client.lrange("c", 0, -1) == ["old"] and client.ttl("c") > 500
        assert not client.exists("{c}missing")
        for how in USES:
            client.rpush("{b}:list", "old")
            assert client.execute_command("USE", "b", how, "{b}:list") == "OK"
        with pytest.raises(redis.exceptions.ClusterCrossSlotError, match="uses 'c'"):
            client.execute_command("WAIT_FOR", "b", "c")


@pytest.mark.parametrize("database", [0, 3])
def test_a_wrapper_of_a_built_in_command_stays_in_its_slot(made, database):
    with made[0].client(db=database) as client:
        with pytest.raises(redis.exceptions.ClusterCrossSlotError):
            client.getset("{b}:wrapped", "{c}:calls")
        assert client.getset("{b}:wrapped", "{b}:calls") is None
    assert made.ask(0, "GETDEL", "{b}:calls") == "1"


@pytest.mark.parametrize("size", [0, 3, 12_000])
def test_a_record_moves_with_its_types_and_its_deadline(made, size):
    with Client(made[0].addr) as client:
        client.command("KEEP", size, "record")
        made.move("record")
        assert client.command("SHOW", "record") == repr(record_of(size))
        assert 400 < client.command("TTL", "record") < 600


def test_a_key_does_not_inherit_a_deadline_that_a_handler_has_left_behind(made):
    made.ask(made.owner("late"), "USE", "late", "set_ttl", "late")
    made.ask(made.move("late"), "SET", "late", 1)
    assert made.ask(made.move("late"), "TTL", "late") == -1


def test_a_blocked_handler_follows_its_slot(made):
    source = made[made.owner("queue")]
    with Client(made[0].addr) as client, ThreadPoolExecutor() as pool:
        ours = pool.submit(client.command, "TAKE", "queue")
        plain = pool.submit(ask, source, "TAKE", "queue")
        eventually(lambda: "blocked_clients:2" in ask(source, "INFO", "clients"))
        made.ask(made.move("queue"), "RPUSH", "queue", "job")
        assert ours.result(20) == "job"
        assert plain.exception(20).slot_id == slot_of("queue")


def test_the_budget_of_scripts_holds_in_all_groups(made):
    made.ask(1, "CONFIG", "SET", "raft-script-steps", 200_000)
    made.ask(0, "FUNCTION", "FLUSH")  # another version of the shared state
    for group in (0, 1):
        with pytest.raises(redis.ResponseError, match="steps"):
            made.ask(group, "EVAL", "for i = 1, 1e6 do end", 0)
