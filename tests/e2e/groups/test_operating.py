"""Starting, securing, growing and shrinking a cluster of groups."""

import json
import shutil
import signal
import socket
import urllib.request

import pytest
import redis

from pyraft_fast.client import Client
from pyraft_fast.errors import Moved
from tests.e2e.cluster import Node, alive, children_of, connect, eventually
from tests.e2e.faults import stopped
from tests.e2e.groups.nodes import KEYS, ask, free_ports, groups, tool
from tests.support.certificates import Authority

pytestmark = pytest.mark.process

PROGRAM = """
from pyraft_fast import Machine, raft, write

class Tally(Machine):
    total: int = 0

    @write
    def add(self, key: str) -> int:
        self.total += 1
        return self.total

raise SystemExit(raft.make_default_node(machines=[Tally]).run())
"""


def metrics(port):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as page:
        return page.read().decode()


@pytest.fixture
def secret(tmp_path):
    (tmp_path / "secret").write_text("0123456789abcdef")
    return "--cluster-secret-file", str(tmp_path / "secret")


def test_groups_flag_divides_an_existing_cluster(tmp_path):
    node, http = Node("1", tmp_path / "node", free_ports(4)).start(), free_ports(4)
    try:
        eventually(lambda: ask(node, "MSET", *sorted(KEYS * 2)))
        with Client(node.addr) as client:
            with pytest.raises(Moved):
                client.command("EVAL", f"return redis.error_reply('MOVED 1 {node.addr}')", 0)
            assert client.command("DBSIZE") == len(KEYS)
        node.stop()
        node.start("--groups", "2", "--http", f":{http}")
        eventually(lambda: len(ask(node, "CLUSTER", "SLOTS")) == 2, what=node.text)
        with redis.RedisCluster(node.host, node.port + 2, decode_responses=True) as client:
            assert client.mget_nonatomic(KEYS) == KEYS
        # If the serving loop stalls, the page shows the last figures that it got.
        eventually(lambda: 'pyraft_group_slots{group="1"} 8192' in metrics(http + 2))
        with urllib.request.urlopen(f"http://127.0.0.1:{http + 2}/status.json") as page:
            (move,) = json.load(page)["moves"]
        assert (move["source"], move["target"], move["slots"]) == (0, 1, 8192)
        backup = tmp_path / "backup"
        assert tool("backup", node.addr, backup).returncode == 0
        children = children_of(node.pid)
        assert node.stop() == 0 and len(children) == 2 and not any(map(alive, children))
        assert "Traceback" not in node.text() and "Task" not in node.text()
        assert "has become group 0" in node.text() and "][group 1][" in node.text()
        for file in node.folder.glob("raft_*"):
            file.unlink()
        assert node.start().process.wait(60) == 1 and "group 0 has none" in node.text()
        for words in (("restore", backup), ("-l", backup, "-a", node.addr)):
            assert "group of the old cluster" in tool(*words, "-i", 1, "--dir", node.folder).stderr
        (node.folder / "group-1").rename(tmp_path / "old")
        node.start("--groups", "2", "-l", str(backup))
        eventually(lambda: len(ask(node, "CLUSTER", "SLOTS")) == 2, what=node.text)
        with Client(node.addr) as client:
            assert [client.command("GET", key) for key in KEYS] == KEYS
    finally:
        node.cleanup()


def test_no_group_of_a_restored_host_joins_production(tmp_path):
    production = Node("1", tmp_path / "production", free_ports(4)).start("--groups", "2")
    drill, backup = Node("drill", tmp_path / "drill", free_ports(4)), tmp_path / "backup"
    try:
        eventually(lambda: len(ask(production, "CLUSTER", "SLOTS")) == 2, what=production.text)
        assert tool("backup", production.addr, backup).returncode == 0
        assert tool("restore", backup, "-i", "drill", "--dir", drill.folder).returncode == 0
        assert drill.start("--groups", "2", "-e", production.addr).process.wait(60) == 1
        assert "does not join it" in drill.text() and not (drill.folder / "group-1").exists()
        drill.start("--groups", "2")
        eventually(lambda: len(ask(drill, "CLUSTER", "SLOTS")) == 2, what=drill.text)
    finally:
        production.cleanup()
        drill.cleanup()


def test_acl_load_covers_the_machine_or_names_the_group_that_it_missed(tmp_path, secret):
    file, node = tmp_path / "users.acl", Node("1", tmp_path / "node", free_ports(4))

    def load(password):
        file.write_text(f"user default on >{password} ~* +@all\n")
        return client.execute_command("ACL", "LOAD")

    def is_valid(password):
        try:
            with redis.Redis(node.host, node.port + 2, password=password, retry=None) as other:
                return other.ping()
        except redis.AuthenticationError:
            return False

    file.write_text("user default on >first ~* +@all\n")
    node.start("--groups", "2", "--aclfile", str(file), *secret)
    try:
        eventually(lambda: len(ask(node, "CLUSTER", "SLOTS", password="first")) == 2)
        sibling = redis.Redis(node.host, node.port + 2, password="first").info()["process_id"]
        with node.client(password="first") as client:
            assert load("second") and is_valid("second") and not is_valid("first")
            missed = f"UNCERTAIN.*:{node.port + 2} "
            with stopped(sibling), pytest.raises(redis.ResponseError, match=missed):
                load("third")
            assert load("third") and is_valid("third") and not is_valid("second")
    finally:
        node.cleanup()


@pytest.mark.long
def test_leaders_are_spread_over_machines(tmp_path):
    nodes = [Node(str(n), tmp_path / str(n), free_ports(6)) for n in range(3)]

    def leaders():
        return [ranges[2][1] for ranges in ask(nodes[0], "CLUSTER", "SLOTS")]

    try:
        for node in nodes:
            node.start("--groups", "3", "-e", ",".join(f"{one.nid}/{one.addr}" for one in nodes))
        wanted = [node.port + 2 * number for number, node in enumerate(nodes)]
        eventually(lambda: leaders() == wanted, 120, nodes[0].text, 0.2)
        children = children_of(nodes[1].pid)
        nodes[1].kill()
        eventually(lambda: wanted[1] not in leaders() and not any(map(alive, children)))
        nodes[1].start()
        eventually(lambda: leaders() == wanted, 120, nodes[0].text, 0.2)
    finally:
        for node in nodes:
            node.cleanup()


def test_a_group_joins_a_program_and_leaves(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    with groups(tmp_path, 0) as made:
        made.add(program=[str(tmp_path / "program.py")])
        made.add()
        made.wait_for_map()
        with pytest.raises(redis.exceptions.AskError, match=made[0].addr):
            made.ask(1, "TALLY.ADD", "a")
        with Client(made[1].addr, group=1) as client:
            for key in KEYS:
                client.command("SET", key, key)
            assert "slots 8192-16383" in tool("rebalance", made[0].addr).stdout
            assert 0 < made.ask(1, "DBSIZE") == len(KEYS) - made.ask(0, "DBSIZE")
            assert [client.command("TALLY.ADD", key) for key in "ab"] == [1, 2]
            assert [client.command("GET", key) for key in KEYS] == KEYS
            done = tool("rebalance", made[0].addr, "--remove", 1)
            assert "has left" in done.stdout, done.stderr
            made[1].kill()
            assert [client.command("GET", key) for key in KEYS] == KEYS
        assert len(made.ask(0, "RAFT.GROUPS")) == 1


def test_no_group_stays_open(tmp_path, secret):
    with groups(tmp_path, 2, *secret) as made:
        with pytest.raises(redis.AuthenticationError, match="for nodes of this cluster"):
            made.ask(0, "RAFT.LINK", "CALL", "", "", "report", "")
        made.ask(1, "ACL", "SETUSER", "admin", "on", ">pw", "~*", "&*", "+@all")
        made.ask(1, "ACL", "SETUSER", "default", "off", "-@all")
        made.options = {"username": "admin", "password": "pw"}
        made[0].send(signal.SIGSTOP)
        late = made.add().nodes[0]
        with eventually(lambda: socket.create_connection((late.host, late.port), 20)) as early:
            eventually(lambda: not early.sendall(b"DBSIZE\r\n") and b"joined" in early.recv(999))
            made[0].send(signal.SIGCONT)
            made.wait_for_map()
            early.sendall(b"DBSIZE\r\n")
            assert early.recv(999).startswith(b"-NOAUTH")
        for number in range(3):
            with pytest.raises(redis.AuthenticationError):
                ask(made[number], "DBSIZE")
        made.move("a")
        late_id = made.ask(2, "CLUSTER", "MYID")
        late.kill()
        with pytest.raises(redis.exceptions.RedisError, match="nothing was changed"):
            made.ask(0, "ACL", "SETUSER", "new")
        made.ask(1, "CLUSTER", "FORGET", late_id)
        made.ask(0, "ACL", "SETUSER", "new")
        assert "new" in made.ask(1, "ACL", "USERS")
        made[0].kill()
        with Client(made[1].addr, user="admin", password="pw") as client:
            assert client.command("INCR", "foo") == 1


@pytest.mark.long
def test_a_group_without_the_password_does_not_join(tmp_path, secret):
    with groups(tmp_path, 0, *secret, password="pw") as made:
        made.add("--requirepass=pw")
        late = made.add().nodes[0]
        assert late.process.wait(60) == 2 and "group 0 has a password" in late.text()


@pytest.mark.long
def test_a_group_serves_nobody_until_it_has_joined(tmp_path, secret):
    (tmp_path / "other").write_text("fedcba9876543210")
    with groups(tmp_path, 2, *secret) as made:
        stranger = made.add(secret[0], str(tmp_path / "other")).nodes[0]
        twin = made.add("--group", "1").nodes[0]
        assert twin.process.wait(60) == 2 and "another group 1" in twin.text()
        eventually(lambda: "the secrets differ" in stranger.text())
        with pytest.raises(redis.exceptions.ClusterDownError, match="has not joined"):
            ask(stranger, "SET", "a", 1)


@pytest.mark.long
def test_a_program_whose_handler_has_no_keys_does_not_become_a_group(tmp_path):
    program = (
        "from pyraft_fast import raft\n"
        "raft.make_default_node(handlers={'size': [lambda node, words: 0, 'r', 0, 0]}).run()"
    )
    with groups(tmp_path, 0) as made:
        node = made.add(program=("-c", program)).nodes[0]
        eventually(lambda: "its keys are not known" in node.text(), what=node.text)


@pytest.mark.long
def test_groups_talk_over_tls(tmp_path):
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    (secret := tmp_path / "secret").write_text("0123456789abcdef" * 4)
    flags = "--tls-port={port}", f"--tls-cert-file={cert}", f"--tls-key-file={key}"
    flags += (f"--cluster-secret-file={secret}",)
    options = {
        "ssl": True,
        "ssl_ca_certs": authority.file,
        "ssl_certfile": cert,
        "ssl_keyfile": key,
    }
    with groups(tmp_path, 2, *flags, f"--tls-ca-cert-file={authority.file}", **options) as made:
        made.ask(1, "SET", "foo", 1)
        assert made.ask(made.move("foo"), "GET", "foo") == "1"


@pytest.mark.long
def test_two_machines_that_each_have_another_group_damaged_rejoin(tmp_path):
    first, second, third = nodes = [Node(nid, tmp_path / nid, free_ports(4)) for nid in "123"]
    members = "-e", ",".join(f"{node.nid}/{node.addr}" for node in nodes)

    def voters(port):
        with connect(port) as client:
            info = client.info("raft")
        return info["raft_ready"] and all(nid in str(info["raft_voters"]) for nid in "123")

    def are_whole():
        return all(voters(node.port + step) for node in nodes for step in (0, 2))

    try:
        for node in nodes:
            node.start("--groups", "2", *members)
        eventually(are_whole, 60, third.text)
        with Client(third.addr) as client:
            assert [client.command("SET", key, key) for key in KEYS] == ["OK"] * len(KEYS)
        first.stop()
        second.stop()
        for file in first.folder.glob("raft_*"):
            file.unlink()
        for file in (second.folder / "group-1").glob("*.wal"):
            file.write_bytes(b"x" * 5000)
        second.start()
        eventually(lambda: "the other groups go on" in second.text(), 60, second.text)
        shutil.rmtree(second.folder / "group-1")
        assert first.start().process.wait(60) == 1 and "start with --group 0" in first.text()
        first.start("--group", "0", *members)
        eventually(lambda: voters(first.port), 60, first.text)
        first.stop()
        first.start("--groups", "2", *members)
        eventually(are_whole, 60, second.text)
        with Client(first.addr) as client:
            assert [client.command("GET", key) for key in KEYS] == KEYS
    finally:
        for node in nodes:
            node.cleanup()
