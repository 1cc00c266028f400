"""The port of a node in this process: who gets in, the order of frames, and bad input."""

import contextlib
import errno
import io
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
import redis

from pyraft_fast import Node
from pyraft_fast._server.zookeeper import watches
from pyraft_fast._server.zookeeper.tree import Tree
from pyraft_fast._server.zookeeper.wire import FRAME_BYTES_MAX, Code
from pyraft_fast._server.zookeeper.znodes import identity_of
from pyraft_fast._tools.console import state
from pyraft_fast.errors import ConfigError, StartError
from tests.e2e.cluster import connect, eventually, free_port
from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import kazoo
from tests.e2e.zookeeper.requests import random_request
from tests.fuzz.fuzz_zookeeper import damaged
from tests.support.certificates import Authority

pytestmark = [pytest.mark.process, pytest.mark.smoke]
PASSWORD = "sesame"


def make(folder: Path, **settings: Any) -> Node:
    settings = {"zookeeper_port": free_port(), "fsync": "never", **settings}
    return Node("1", f"127.0.0.1:{free_port()}", folder=folder, **settings)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with make(tmp_path_factory.mktemp("node"), password=PASSWORD) as made:
        yield made


@pytest.fixture
def port(node: Node) -> int:
    return node.settings.zookeeper_port


def logged_in(port: int, credentials: str = f"default:{PASSWORD}") -> zk.Client:
    client = zk.Client(port)
    assert client.call(zk.auth(credentials)).error == 0
    return client


def errors(client: zk.Client, *requests: zk.Request) -> list[int]:
    return [reply.error for reply in client.exchange(*requests)]


def test_a_client_without_the_password_gets_nothing_and_stores_nothing(
    node: Node, port: int
) -> None:
    logged_in(port).close()
    zxid = node.sync[Tree].last_zxid()
    with logged_in(port, "default:wrong") as stranger:
        tries = zk.create("/s"), zk.get("/"), zk.exists("/"), zk.add_watch("/", True), zk.sync("/")
        assert set(errors(stranger, *tries)) == {Code.NO_AUTH}
        assert errors(stranger, zk.CLOSE) == [0]
    assert node.sync[Tree].last_zxid() == zxid
    assert zk.word(port, "ruok") == "imok"
    assert "not executed" in zk.word(port, "mntr")


def test_a_users_rules_apply_to_open_connections(node: Node, port: int) -> None:
    node.propose(["acl", "setuser", "ann", "on", ">a", "+@zookeeper", "%R~zookeeper"])
    node.propose(["acl", "setuser", "shop", "on", ">s", "+@all", "~shop:*"])
    with logged_in(port, "ann:a") as ann, logged_in(port, "shop:s") as shop:
        assert errors(shop, zk.get("/")) == [Code.NO_AUTH]
        assert errors(ann, zk.get("/"), zk.create("/ann")) == [0, Code.NO_AUTH]
        node.propose(["acl", "setuser", "ann", "~zookeeper"])
        assert errors(ann, zk.create("/ann")) == [0]
        node.propose(["acl", "deluser", "ann"])
        assert ann.is_closed()


def test_redis_clients_cannot_call_the_machine(node: Node) -> None:
    claim = "zookeeper.execute", 1, 1, '["ann:x"]'
    with connect(node.port, password=PASSWORD) as client:
        once = "raft.once", "s", 1, client.execute_command("raft.clock") + 10_000
        for words in (claim, (*once, *claim), ("zookeeper.last_zxid",)):
            with pytest.raises(redis.exceptions.NoPermissionError, match="internal"):
                client.execute_command(*words)
        with pytest.raises(redis.ResponseError, match="Unknown"):
            client.eval("return redis.call(unpack(ARGV))", 0, *claim)
        client.execute_command("select", 1)
        with pytest.raises(redis.exceptions.NoPermissionError, match="internal"):
            client.execute_command(*claim)


def test_digest_acls_keep_out_reads_writes_and_persistent_watches(port: int) -> None:
    with logged_in(port) as owner, logged_in(port) as other:
        owner.call(zk.auth("owner:x"))
        other.call(zk.add_watch("/acl", True))
        digest = "owner:KgY8mzCGlrQPu94GCSkBon1kiRg="
        owner.exchange(zk.create("/acl"), zk.create("/acl/own", acl=[(31, "digest", digest)]))
        replies = other.exchange(zk.get("/acl/own"), zk.put("/acl/own", b""))
        assert [(one.xid, one.error) for one in replies] == [(-1, 0), (1, -102), (2, -102)]
        assert errors(owner, zk.get("/acl/own")) == [0]


@pytest.mark.parametrize(
    ("credentials", "creator"),
    [
        ([f"default:{PASSWORD}", "payroll:p"], "payroll:p"),
        (["payroll:p", "apps:old", "apps:shared", "default:old"], "payroll:p"),
        (["apps:shared", "cache:c"], "cache:c"),  # that user may not use the port
        ([f"default:{PASSWORD}", "apps:shared"], "apps:shared"),
        ([f"default:{PASSWORD}"], None),
    ],
)
def test_a_creators_acl_does_not_admit_those_who_share_its_login(
    node: Node, port: int, credentials: list[str], creator: str | None
) -> None:
    node.propose(["acl", "setuser", "apps", "on", ">shared", "+@zookeeper", "~zookeeper"])
    node.propose(["acl", "setuser", "cache", "on", ">c", "+get", "~*"])
    top, own = f"/creator-{'-'.join(credentials)}", [(31, "auth", "")]
    paths = [f"{top}/{name}" for name in ("plain", "multi", "changed")]
    with zk.Client(port) as client, logged_in(port) as other:
        client.exchange(*map(zk.auth, credentials), zk.create(top), zk.create(paths[2]))
        both = zk.multi(zk.put(top, b"1"), zk.create(paths[1], acl=own))
        found = errors(client, zk.create(paths[0], acl=own), both, zk.set_acl(paths[2], own))
        if creator is None:
            assert found == [Code.INVALID_ACL, 0, Code.INVALID_ACL]
            assert errors(client, zk.exists(paths[1])) == [Code.NO_NODE]
            return
        for path in paths:
            expected = zk.entries([(31, "digest", identity_of(creator))])
            assert client.call(zk.get_acl(path)).body.startswith(expected)
        other.call(zk.sync("/"))
        assert set(errors(other, *map(zk.get, paths))) == {Code.NO_AUTH}


def test_znodes_whose_acl_names_the_login_stay_usable_and_can_be_found(
    node: Node, port: int, tmp_path: Path
) -> None:
    """Earlier releases stored such ACLs, and `pyraft-fast state zookeeper znodes` finds them."""
    shared = [(31, "digest", identity_of(f"default:{PASSWORD}"))]
    with logged_in(port) as client:
        own = zk.create("/earlier/own", acl=[(31, "auth", "")])
        assert errors(client, zk.create("/earlier", acl=shared), zk.auth("ann:a"), own) == [0] * 3
    (tmp_path / "password").write_text(PASSWORD)
    flags, out = ["-a", node.addr, f"--password-file={tmp_path}/password"], io.StringIO()
    state.run(["zookeeper", "znodes", *flags], out)
    (line,) = [line for line in out.getvalue().splitlines() if '"default:' in line]
    assert line.startswith('  "/earlier":')


def test_a_notification_lies_between_the_read_that_asked_and_the_one_that_shows(port: int) -> None:
    with logged_in(port) as writer, logged_in(port) as reader:
        writer.call(zk.create("/order", b"0"))
        writer.send(*[zk.put("/order", b"1"), zk.PING] * 200)
        seen, is_notified, is_watching = b"", True, False
        while seen[-36:-32] != zk.number(200):  # the version
            for reply in reader.exchange(*[zk.get("/order", True)] * 20):
                if reply.xid == zk.NOTIFICATION:
                    assert is_watching
                    is_notified, is_watching = True, False
                else:
                    assert is_notified == (reply.body != seen)
                    seen, is_notified, is_watching = reply.body, False, True


def test_a_pipeline_of_reads_and_writes_runs_in_order(port: int) -> None:
    with logged_in(port) as client:
        steps = zk.get("/p"), zk.create("/p"), zk.create("/p"), (16, b""), zk.delete("/p")
        expected = [Code.NO_NODE, 0, Code.NODE_EXISTS, Code.UNIMPLEMENTED, 0]
        assert errors(client, *steps * 20) == expected * 20


def test_bad_input_closes_only_its_own_connection(port: int) -> None:
    rng = Random(1)
    with logged_in(port) as bystander:
        for frame in (zk.number(FRAME_BYTES_MAX + 1), zk.number(-1), zk.blob(zk.encode((1, b"x")))):
            with logged_in(port) as client:
                client.socket.sendall(frame)
                assert client.is_closed()
        for _ in range(30):
            with logged_in(port) as client, contextlib.suppress(EOFError, ConnectionError):
                body = damaged(rng, zk.encode(random_request(rng, "/fuzz")))
                client.socket.sendall(zk.blob(body))
                client.receive()
            assert errors(bystander, zk.PING) == [0]
        large = bytes(FRAME_BYTES_MAX - 100)
        assert errors(bystander, zk.create("/large", large)) == [0]
        replies = bystander.exchange(*[zk.get("/large")] * 20)
        assert all(one.body.startswith(zk.blob(large)) for one in replies)


def test_watches_are_limited(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watches, "CONNECTION_WATCHES_MAX", 1)
    with logged_in(port) as client:
        tries = zk.get("/", True), zk.get("/", True), zk.children("/", True)
        assert errors(client, *tries) == [0, 0, Code.QUOTA_EXCEEDED]


def test_only_deletes_work_at_maxmemory(node: Node, port: int) -> None:
    with logged_in(port) as client:
        client.exchange(zk.create("/full"), zk.create("/full/a"))
        node.config_set("maxmemory", "1")
        try:
            eventually(lambda: errors(client, zk.put("/full", b"")) == [Code.QUOTA_EXCEEDED])
            with logged_in(port) as other:
                both = zk.multi(zk.check("/full/a", 0), zk.delete("/full/a"))
                mixed = both, zk.create("/more"), zk.delete("/full")
                assert errors(other, *mixed) == [0, Code.QUOTA_EXCEEDED, 0]
        finally:
            node.config_set("maxmemory", "0")


def test_built_in_znodes_hold_bytes_and_nobody_writes_the_config(port: int) -> None:
    config = "/zookeeper/config"
    with logged_in(port) as client:
        writes = zk.put(config, b"x"), zk.set_acl(config, zk.OPEN), zk.create(f"{config}/a")
        assert set(errors(client, *writes, zk.multi(writes[0]))) == {Code.NO_AUTH}
        for path in ("/", "/zookeeper", config, "/zookeeper/quota"):
            assert client.call(zk.get(path)).body.startswith(zk.blob(b""))


def test_the_super_user_gets_past_a_lost_acl_while_it_is_an_admin(node: Node, port: int) -> None:
    node.propose(["acl", "setuser", "super", "on", ">p", "+@all", "~*"])
    with logged_in(port) as client, logged_in(port, "super:p") as admin:
        client.call(zk.create("/lost", acl=[(31, "digest", "gone:x")]))
        client.call(zk.auth("super:wrong"))
        assert errors(client, zk.get("/lost")) == [Code.NO_AUTH]
        own = zk.set_acl("/lost", [(31, "auth", "")])
        assert errors(admin, zk.get("/lost"), own, zk.set_acl("/lost", zk.OPEN)) == [0, 0, 0]
        assert errors(client, zk.set_acl("/lost", [(31, "digest", "gone:x")])) == [0]
        node.propose(["acl", "setuser", "super", "-acl"])
        assert errors(admin, zk.get("/lost")) == [Code.NO_AUTH]


def test_a_wrong_password_leaves_a_trace(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with make(tmp_path, password=PASSWORD) as node, connect(node.port, password=PASSWORD) as admin:
        with logged_in(node.settings.zookeeper_port, "default:stale") as client:
            client.call(zk.get("/"))
        (entry,) = eventually(lambda: admin.execute_command("acl", "log"))
    assert "auth" in str(entry)
    assert "wrong name or password for 'default' from 127.0.0.1:" in caplog.text
    assert "logged in as nobody" in caplog.text
    assert "stale" not in caplog.text


def test_a_session_of_a_new_cluster_survives_a_restart_with_local_reads(tmp_path: Path) -> None:
    """Such reads are served before the cluster has an id, by which sessions are recognized."""
    address, port = f"127.0.0.1:{free_port()}", free_port()
    settings: dict[str, Any] = {"zookeeper_port": port, "reads": "local", "fsync": "never"}
    with Node("1", address, folder=tmp_path, **settings), zk.Client(port) as first:
        assert errors(first, zk.create("/mine", flags=zk.EPHEMERAL)) == [0]
    with (
        Node("1", address, folder=tmp_path, **settings),
        zk.Client(port, first.session, first.password) as second,
    ):
        assert second.timeout_ms
        assert errors(second, zk.exists("/mine")) == [0]


def test_monitors_and_the_reads_of_3_8_see_what_a_client_has_done(tmp_path: Path) -> None:
    with make(tmp_path) as node, zk.Client(port := node.settings.zookeeper_port) as client:
        client.exchange(zk.auth("ann:a"), zk.create("/a", b"123"), zk.create("/a/e", flags=1))
        reads = zk.ephemerals("/a"), zk.count_descendants("/"), (107, b"")
        assert [reply.body for reply in client.exchange(*reads)] == [
            zk.number(1) + zk.blob("/a/e"),
            zk.number(5),
            zk.number(1) + zk.blob("digest") + zk.blob("ann"),
        ]
        both = client.call(zk.multi_read(zk.get("/no"), zk.children("/a"))).body
        assert zk.number(Code.NO_NODE) in both and zk.blob("e") in both
        shown = dict(line[3:].split("\t") for line in zk.word(port, "mntr").splitlines())
        names = "packets_received", "packets_sent", "ephemerals_count", "approximate_data_size"
        assert [shown[name] for name in names] == ["8", "8", "1", "53"]
        assert (shown["outstanding_requests"], float(shown["avg_latency"]) > 0) == ("0", True)
        assert "[1](queued=0,recved=8,sent=8)" in zk.word(port, "stat")
        assert f"clientPort={port}\n" in zk.word(port, "conf")


def test_the_port_asks_for_tls_and_a_certificate_if_the_node_does(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    files = {"tls_cert_file": cert, "tls_key_file": key, "tls_ca_cert_file": authority.file}
    with make(tmp_path / "node", tls_port=free_port(), insecure=True, **files) as node:
        port = node.settings.zookeeper_port
        with pytest.raises((EOFError, ConnectionError)):
            zk.Client(port)
        with (
            socket.create_connection(("127.0.0.1", port)) as plain,
            contextlib.suppress(ssl.SSLError, ConnectionError),
            authority.context().wrap_socket(plain, server_hostname="127.0.0.1") as secured,
        ):
            secured.sendall(b"ruok")
            assert secured.recv(4) == b""
        tls = {"use_ssl": True, "ca": str(authority.file), "certfile": cert, "keyfile": key}
        with kazoo(f"127.0.0.1:{port}", **tls) as client:
            assert client.create("/a") == "/a"


@pytest.mark.parametrize("has_ipv6", [True, False])
def test_all_ports_of_a_pod_serve_ipv4_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_ipv6: bool
) -> None:
    """The Kubernetes manifests bind `::`, without knowing what the kernel and the network have."""

    class Ipv4Socket(socket.socket):
        def __init__(self, family: int = -1, *args: Any, **options: Any) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *args, **options)

    if not has_ipv6:
        monkeypatch.setattr(socket, "socket", Ipv4Socket)
    web = free_port()
    settings = {"password": PASSWORD, "cluster_secret": "0123456789abcdef" * 2}
    with make(tmp_path, bind="::", http=f"[::]:{web}", **settings) as node:
        with connect(node.port, password=PASSWORD) as client:
            assert client.client_info()["addr"].startswith("127.0.0.1:")
        logged_in(node.settings.zookeeper_port).close()
        for port in (web, node.port + 1):
            socket.create_connection(("127.0.0.1", port)).close()


def test_a_port_that_is_taken_is_reported(tmp_path: Path, port: int) -> None:
    with pytest.raises(StartError, match=f"--zookeeper-port {port}: Address already in use"):
        make(tmp_path, zookeeper_port=port).__enter__()
    with pytest.raises(ConfigError, match="choose another"):
        Node("1", "127.0.0.1:5010", zookeeper_port=5011)


def test_a_node_without_the_flag_loads_none_of_it() -> None:
    code = (
        "import sys, pyraft_fast; pyraft_fast.Node('1', '127.0.0.1:5010');"
        "assert not [name for name in sys.modules if 'zookeeper' in name]"
    )
    subprocess.run([sys.executable, "-c", code], check=True)
