"""Access control on three nodes: secrets, certificates, strangers, and rotation while serving."""

import asyncio
import contextlib
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from pyraft_fast import cli
from pyraft_fast.client import AsyncClient, Client
from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, connect, eventually, free_port
from tests.support.certificates import Authority
from tests.support.peers import require_program

SECRET = "the first secret of this cluster"
NEXT = "the secret that comes after that"


@contextlib.contextmanager
def writing(cluster: Cluster) -> Iterator[None]:
    """Increment a counter through any node while the block runs. No increment may be lost."""
    done, errors, counts = threading.Event(), list[BaseException](), list[int]()

    def count() -> None:
        try:
            with Client([node.addr for node in cluster.nodes]) as client:
                while not done.is_set():
                    counts.append(client.command("INCR", "count"))
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    assert not errors
    assert counts == list(range(1, len(counts) + 1))


def restart_one_by_one(cluster: Cluster, *flags: str) -> None:
    """Do a rolling restart with new flags, while the cluster keeps serving."""
    for node in cluster.nodes:
        assert node.stop() == 0
        node.start(*flags)
        cluster.wait_ready()


def test_a_cluster_gets_a_secret_while_it_serves(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text(SECRET + "\n")
    with_secret = ("--cluster-secret-file", str(secret), *PATIENT)
    made = Cluster(tmp_path, 3)
    try:
        made.start(*PATIENT)
        assert made.nodes[0].info()["raft_links"] == "open"
        with writing(made):
            restart_one_by_one(made, "--accept-unproven", *with_secret)
            restart_one_by_one(made, *with_secret)
        for node in made.nodes:
            info = node.info()
            assert (info["raft_links"], info["raft_links_unproven"]) == ("secret", "")
    finally:
        made.cleanup()


def test_a_password_closes_the_port_for_nodes(nodes: Callable[..., Node]) -> None:
    own, guest = nodes("own").start("--requirepass", "sesame", "--insecure"), nodes("guest")
    eventually(lambda: own.client(password="sesame").set("card", 4111), what=own.text)
    guest.start("-e", own.addr, "--observer")
    eventually(lambda: "has no cluster secret" in guest.text(), what=guest.text)
    assert not own.client(password="sesame").info("raft")["raft_observers"]


def test_a_first_node_that_gets_a_password_asks_for_a_secret(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    """Only its files say that it has another member."""
    first, second = nodes("1").start(), nodes("2")
    second.start("-e", first.addr)
    eventually(lambda: first.info()["raft_voters"] == "1,2", what=second.text)
    first.stop()
    assert first.start("--requirepass", "sesame").process.wait(WAIT_SECONDS) != 0
    assert "anybody could join as a node" in first.text()

    (tmp_path / "secret").write_text(SECRET)
    first.start(*first.flags, "--cluster-secret-file", "secret", "--accept-unproven")
    eventually(lambda: first.client(password="sesame").set("key", 1), what=first.text)


def test_a_stranger_does_not_join_and_a_node_with_the_secret_does(
    tmp_path: Path, nodes: Callable[..., Node]
) -> None:
    secret, other = tmp_path / "secret", tmp_path / "other"
    secret.write_text(SECRET)
    other.write_text(NEXT)
    made = Cluster(tmp_path, 3)
    try:
        made.start("--cluster-secret-file", str(secret), *PATIENT)
        first = made.nodes[0]
        said = {
            (): "asks for a cluster secret",
            ("--cluster-secret-file", str(other)): "a different cluster secret",
        }
        for flags, why in said.items():
            stranger = nodes("4").start("-e", first.addr, *flags)
            eventually(lambda s=stranger, w=why: w in s.text(), what=f"a reason with {why!r}")
            stranger.kill()
        assert first.info()["raft_voters"] == "1,2,3"
        # Change the secret while the cluster runs. Nodes reread its file.
        secret.write_text(f"{NEXT}\n{SECRET}\n")
        joined = nodes("5").start("-e", first.addr, "--cluster-secret-file", str(other), *PATIENT)
        eventually(lambda: first.info()["raft_voters"] == "1,2,3,5", what=joined.text)
    finally:
        made.cleanup()


def replace_secret(node: Node, file: Path, *lines: str) -> None:
    """Write a node's secret file, and wait until the node uses it."""
    changes = node.text().count("secret has changed")
    file.write_text("\n".join(lines))
    eventually(lambda: node.text().count("secret has changed") > changes, what=node.text)


class Secured:
    """Three nodes with certificates from one authority, which use TLS for peers and clients."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.cluster = Cluster(folder, 3)
        self.ports = [free_port() for _ in self.cluster.nodes]  # for TLS, beside a plain one

    def start(self) -> None:
        nodes = self.cluster.nodes
        for node, port in zip(nodes, self.ports, strict=True):
            cert, key = self.authority.sign(f"node{node.nid}")
            others = ",".join(f"{o.nid}/{o.addr}" for o in nodes if o is not node)
            node.start(
                "-e",
                others,
                "--insecure",
                "--tls-cluster",
                "--tls-port",
                str(port),
                "--tls-cert-file",
                cert,
                "--tls-key-file",
                key,
                "--tls-ca-cert-file",
                str(self.authority.file),
                *PATIENT,
            )
        self.cluster.wait_ready()

    def files(self, name: str) -> dict[str, Any]:
        """The TLS options for redis-py."""
        cert, key = self.authority.sign(name)
        return {
            "ssl": True,
            "ssl_ca_certs": str(self.authority.file),
            "ssl_certfile": cert,
            "ssl_keyfile": key,
        }


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    made = Secured(tmp_path_factory.mktemp("secured"))
    try:
        made.start()
        yield made
    finally:
        made.cluster.cleanup()


@pytest.mark.smoke
def test_redis_clients_connect_with_tls_and_a_certificate(secured: Secured) -> None:
    files = secured.files("client")
    long = os.urandom(3_000_000)
    for node, port in zip(secured.cluster.nodes, secured.ports, strict=True):
        assert node.info()["raft_links"] == "tls"
        with connect(port, decode_responses=False, **files) as client:
            client.set("long", long)
            assert client.get("long") == long
            pipe = client.pipeline(transaction=False)
            for number in range(3000):
                pipe.set(f"k{number}", number)
            assert all(pipe.execute())
        uncertified = {**files, "ssl_certfile": None, "ssl_keyfile": None}
        for options in (uncertified, {}):
            with connect(port, **options) as client, pytest.raises(redis.ConnectionError):
                client.ping()


@pytest.mark.smoke
def test_redis_cli_connects_with_tls_and_a_certificate(secured: Secured) -> None:
    files = secured.files("client")
    words = [require_program("redis-cli"), "--tls", "--cacert", files["ssl_ca_certs"]]
    words += ["--cert", files["ssl_certfile"], "--key", files["ssl_keyfile"]]
    for count, port in enumerate(secured.ports, 1):
        reply = subprocess.check_output([*words, "-p", str(port), "incr", "by cli"], text=True)
        assert reply == f"{count}\n"


async def ask_with_urls(secured: Secured) -> None:
    cert, key = secured.authority.sign("urls")
    named = f"ssl_ca_certs={secured.authority.file}&ssl_certfile={cert}&ssl_keyfile={key}"
    async with AsyncClient(
        [f"rediss://127.0.0.1:{port}?{named}" for port in secured.ports]
    ) as client:
        assert await client.command("INCR", "by url") == 1


@pytest.mark.smoke
def test_our_own_clients_connect_with_tls(secured: Secured) -> None:
    asyncio.run(ask_with_urls(secured))
    context = secured.authority.context("own")
    with Client([f"127.0.0.1:{port}" for port in secured.ports], tls=context) as client:
        assert client.command("INCR", "own") == 1
        assert client.command("GET", "own") == "1"


def serial(port: int, files: dict[str, Any]) -> str:
    """The serial number of the certificate that a node currently presents."""
    found = subprocess.run(
        ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-CAfile", files["ssl_ca_certs"],
         "-cert", files["ssl_certfile"], "-key", files["ssl_keyfile"]],
        input="", capture_output=True, check=False, text=True, timeout=20,
    )  # fmt: skip
    shown = subprocess.run(
        ["openssl", "x509", "-noout", "-serial"],
        input=found.stdout,
        capture_output=True,
        check=True,
        text=True,
    )
    return shown.stdout


def test_a_new_certificate_is_taken_and_a_broken_one_is_not(secured: Secured) -> None:
    node = secured.cluster.nodes[0]
    files, port = secured.files("reader"), secured.ports[0]
    before = serial(port, files)
    cert = secured.authority.folder / "node1.crt"
    cert.write_text("no certificate")
    eventually(lambda: "the old one stays in use" in node.text(), what=node.text)
    assert serial(port, files) == before
    secured.authority.sign("node1")
    eventually(lambda: serial(port, files) != before, what=node.text)
    with node.client() as client:
        with pytest.raises(redis.ResponseError, match="change the file itself"):
            client.config_set("tls-cert-file", "/nowhere.crt")
        client.config_set("tls-auth-clients", "no")
        with connect(port, ssl=True, ssl_ca_certs=files["ssl_ca_certs"]) as other:
            assert other.ping()
        client.config_set("tls-auth-clients", "yes")


def test_a_node_can_serve_tls_clients_only(node: Node, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    node.start(
        "--tls-port",
        str(node.port),
        "--tls-cert-file",
        cert,
        "--tls-key-file",
        key,
        "--tls-auth-clients",
        "no",
    )
    files = {"ssl": True, "ssl_ca_certs": str(authority.file)}
    with connect(node.port, **files) as client:
        eventually(client.ping, what=node.text)
        other, key = authority.sign("other")
        client.config_set("tls-cert-file", other, "tls-key-file", key)
        with pytest.raises(redis.ResponseError, match="cannot read"):
            client.config_set("tls-cert-file", "/nowhere.crt")
        assert client.config_get("tls-cert-file") == {"tls-cert-file": other}
    with connect(node.port) as client, pytest.raises(redis.ConnectionError):
        client.ping()
    with Client(f"rediss://127.0.0.1:{node.port}", tls=str(authority.file)) as own:
        assert own.command("PING") == "PONG"
    assert node.stop() == 0


def test_tools_reach_a_secured_node_through_its_variables(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    variables = {
        "ADDRESS": node.addr, "REQUIREPASS": "sesame", "CLUSTER_SECRET": SECRET,
        "TLS_PORT": node.port, "TLS_CERT_FILE": cert, "TLS_KEY_FILE": key,
        "TLS_CA_CERT_FILE": authority.file,
    }  # fmt: skip
    for name, value in variables.items():
        monkeypatch.setenv(f"PYRAFT_FAST_{name}", str(value))
    node.start()
    eventually(lambda: cli.main(["status"]) == 0, what=node.text)
    assert cli.main(["versions"]) == 0
    assert cli.main(["backup", str(node.port), str(tmp_path / "backup")]) == 0
    assert "settings from the environment: PYRAFT_FAST_CLUSTER_SECRET, " in node.text()


def test_unusable_secrets_and_certificates_are_named_at_the_start(
    node: Node, tmp_path: Path
) -> None:
    short = tmp_path / "short"
    short.write_text("1234\n")
    for flags, why in [
        (["--cluster-secret-file", str(short)], "fewer than 16 characters"),
        (["--cluster-secret-file", "/nowhere"], "cannot read /nowhere"),
        (["--tls-cluster"], "--tls-cert-file and --tls-key-file"),
        (["--tls-cluster", "--tls-cert-file", str(short), "--tls-key-file", str(short)], "-ca-"),
    ]:
        node.start(*flags)
        assert node.process is not None
        assert node.process.wait(30) == 2
        assert why in node.text()
