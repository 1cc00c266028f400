"""However a node is started, no port serves a stranger on another host."""

import base64
import contextlib
import json
import os
import re
import signal
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from string import Template

import pytest
import redis
import yaml

from tests import ROOT
from tests.e2e.cluster import PATIENT, Cluster, Node, connect, eventually
from tests.e2e.command_line import command
from tests.e2e.other_hosts.network import Host, network
from tests.e2e.other_hosts.strangers import READ_ROOT, SESSION, answer, get, ways_in
from tests.e2e.zookeeper import protocol as zk
from tests.support.certificates import Authority
from tests.support.deployment import steps, unit
from tests.support.samples import smoke

PASSWORD = "the-password-of-clients"
COMPOSE = yaml.safe_load((ROOT / "examples/compose/compose.yaml").read_text())["services"]
PROGRAM = """
from pyraft_fast import raft
from pyraft_fast.worker.redis_worker import RedisWorker
node = raft.make_default_node()
node.regist_worker(2, RedisWorker())
raise SystemExit(node.run())
"""
IN_CODE = """
import logging
from pyraft_fast import Node
logging.basicConfig(level="INFO")
raise SystemExit(Node("1", "10.0.0.1:5010", http="10.0.0.1:8010").run())
"""
ALL_PORTS = "python program.py -a 10.0.0.1:5010 --http 10.0.0.1:8010 --zookeeper-port 2181"
ALL = {5010, 5011, 5012, 8010, 2181}
SECRET, LOGIN = "--cluster-secret-file cluster-secret", "--requirepass-file password"
TLS = "--tls-port 5010 --tls-cert-file node.crt --tls-key-file node.key --tls-ca-cert-file ca.crt"
WEB = f"uvicorn app:app --app-dir {ROOT}/examples/tutorial"
# Each way is a line for the shell, and the ports that it opens.
WAYS = {
    "readme": ("pyraft-fast -a 127.0.0.1:5010 --dir n1 --http :8010", {5010, 5011, 8010}),
    "all ports": (ALL_PORTS, ALL),
    "secret": (f"{ALL_PORTS} {SECRET}", ALL),
    "password": (f"{ALL_PORTS} {LOGIN}", ALL),
    "tls": (f"{ALL_PORTS} {TLS}", ALL),
    "tls without certificates of clients": (f"{ALL_PORTS} {TLS} --tls-auth-clients no", ALL),
    "everything": (f"{ALL_PORTS} {SECRET} {LOGIN} {TLS}", ALL),
    "insecure with logins": (f"{ALL_PORTS} {SECRET} {LOGIN} --insecure", ALL),
    "outward address": ("pyraft-fast -a :5010 --bind [::] --http [::]:8010", {5010, 5011, 8010}),
    "redis.conf": ("echo 'maxmemory 1gb' > redis.conf; pyraft-fast redis.conf", {6379, 6380}),
    "variables": ("PYRAFT_FAST_ADDRESS=10.0.0.1:5010 pyraft-fast", {5010, 5011}),
    "in code": ("python in_code.py", {5010, 5011, 8010}),
    "groups": ("pyraft-fast -a 10.0.0.1:5010 --groups 2", {5010, 5011, 5012, 5013}),
    "web server": (f"NODE='-a 10.0.0.1:5010 --dedicated' {WEB}", {5010, 5011, 8000}),
    "dev": ("pyraft-fast dev --nodes 1", {5010, 5011, 8010}),
    "image": ("docker run -p 5010:5010 pyraft-fast", {5010, 5011}),
    "systemd": (
        Template(unit()["ExecStart"][0].removeprefix("/opt/pyraft-fast/bin/")).substitute(
            STATE_DIRECTORY="n1", CREDENTIALS_DIRECTORY=".", FLAGS="-a 10.0.0.1:5010"
        ),
        {5010, 5011},
    ),
}
# `docker run` without a container: it sets the variables, and runs the image's entry point.
DOCKER = """
import json, os, sys
entry, default = json.loads(os.environ["IMAGE"])
words, os.environ["container"] = sys.argv[2:], "docker"
while (word := words.pop(0)) != "pyraft-fast":
    if word == "-e":
        os.environ.update([words.pop(0).split("=", 1)])
os.execvp("sh", [word.replace("/data", "data") for word in entry] + (words or default))
"""


@pytest.fixture
def host() -> Iterator[Host]:
    with network(1) as (made,):
        yield made


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    made = Authority(tmp_path)
    made.sign("node", hosts=["10.0.0.1"])
    return made


@contextlib.contextmanager
def started(host: Host, folder: Path, line: str, ports: set[int]) -> Iterator[None]:
    """Run a line on a host, in a folder with the files that the manual names."""
    files = {"program.py": PROGRAM, "in_code.py": IN_CODE, "password": PASSWORD}
    files |= {"cluster-secret": "0123456789abcdef" * 4, "docker": f"#!{sys.executable}{DOCKER}"}
    for name, text in files.items():
        (folder / name).write_text(text)
    (folder / "docker").chmod(0o755)
    env = os.environ | {
        "PATH": f"{folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "IMAGE": json.dumps([json.loads(dict(steps())[kind]) for kind in ("ENTRYPOINT", "CMD")]),
        "PASSWORD": PASSWORD,
    }
    output = folder / "output"
    with output.open("wb") as out, host.entered():
        process = subprocess.Popen(
            ["sh", "-c", line],
            cwd=folder,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            start_new_session=True,
        )
    try:
        eventually(lambda: host.ports() == ports, what=output.read_text)
        eventually(lambda: re.search("lead(er|s)", output.read_text()), what=output.read_text)
        yield
    finally:
        os.killpg(process.pid, signal.SIGTERM)
        process.wait()
        eventually(lambda: not host.ports(), what=output.read_text)


@pytest.mark.parametrize("way", smoke("all ports", WAYS))
def test_no_port_serves_another_host(
    host: Host, tmp_path: Path, authority: Authority, way: str
) -> None:
    with started(host, tmp_path, *WAYS[way]):
        assert ways_in(host, authority.context("stranger")) == set()


@pytest.mark.parametrize("flags", ["", TLS])
def test_insecure_opens_every_port(
    host: Host, tmp_path: Path, authority: Authority, flags: str
) -> None:
    """This also shows that each attempt of a stranger can succeed."""
    expected = {(port, name) for port in (5010, 5012) for name in ("client", "default user")}
    expected |= {(5011, "node"), (8010, "figures"), (8010, "data"), (2181, "zookeeper")}
    with started(host, tmp_path, f"{ALL_PORTS} {flags} --insecure", ALL):
        assert ways_in(host, authority.context("stranger")) == expected


def test_tls_covers_all_ports_but_health_checks(
    host: Host, tmp_path: Path, authority: Authority
) -> None:
    login = f"AUTH {PASSWORD}\r\nEXISTS key\r\nQUIT\r\n".encode()
    basic = base64.b64encode(f"default:{PASSWORD}".encode())
    keys = get("/keys.json").replace(b"Host:", b"Authorization: Basic %s\r\nHost:" % basic)
    with started(host, tmp_path, *WAYS["everything"]):
        eventually(lambda: b"200 OK" in answer(host.ip, 8010, get("/readyz"), b"OK", None))
        for port, request, wanted in [
            (5010, login, b":0\r\n"),
            (5012, login, b":0\r\n"),
            (8010, keys, b"200 OK"),
        ]:
            assert wanted in answer(host.ip, port, request, wanted, authority.context("client"))
            for without in (None, authority.context()):
                assert wanted not in answer(host.ip, port, request, wanted, without)
        assert b"Location: https://" in answer(host.ip, 8010, get("/"), b"https", None)


def test_the_images_refusal_has_a_command_that_works(host: Host, tmp_path: Path) -> None:
    with (
        started(host, tmp_path, *WAYS["image"]),
        connect(5010, host=host.ip) as client,
        pytest.raises(redis.ResponseError, match="protected mode") as refusal,
    ):
        eventually(client.ping)
    (advice,) = re.findall("docker run .*", str(refusal.value))
    for line, password in [(advice, PASSWORD), (f"{WAYS['image'][0]} --insecure", None)]:
        with (
            started(host, tmp_path, line, {5010, 5011}),
            connect(5010, host=host.ip, password=password) as client,
        ):
            assert eventually(lambda: client.incr("starts")) == (1 if password else 2)


def test_the_nodes_of_compose_find_each_other_and_keep_strangers_out(tmp_path: Path) -> None:
    _, *words = COMPOSE["secrets"]["entrypoint"]
    subprocess.run([sys.executable, *words], cwd=tmp_path, check=True)
    password = (tmp_path / "password").read_text().strip()
    subprocess.run([sys.executable, *words], cwd=tmp_path, check=True)  # it keeps the files
    with network(3) as hosts, contextlib.ExitStack() as stack:
        for number, host in enumerate(hosts, 1):
            service = COMPOSE[f"node{number}"]
            node = host.take(Node(str(number), tmp_path / f"n{number}"))
            stack.callback(node.cleanup)
            variables = service["environment"].items()
            node.env = {name: text.replace("/secrets", str(tmp_path)) for name, text in variables}
            node.start(*re.sub(r"node(\d)", r"10.0.0.\1", service["command"]).split())
        with node.client(password=password) as client:
            eventually(lambda: client.set("key", "value"), what=node.text)
        assert ways_in(hosts[0]) == set()


def test_groups_on_several_hosts_need_only_the_secret(tmp_path: Path) -> None:
    """They call each other on the port for clients, which other hosts cannot use otherwise."""
    (tmp_path / "secret").write_text("0123456789abcdef" * 4)
    with network(2) as hosts, contextlib.ExitStack() as stack:
        for number, host in enumerate(hosts):
            node = host.take(Node("1", tmp_path / f"n{number}"))
            stack.callback(node.cleanup)
            seeds = ["--group-seeds", "10.0.0.1:5010"] * number
            node.start("--cluster-secret-file", "secret", "--group", str(number), *seeds)
        with hosts[0].entered(), connect(5010, host=hosts[0].ip) as client:
            eventually(lambda: len(client.execute_command("RAFT.GROUPS")) == 2, what=node.text)
        assert ways_in(hosts[0]) == set()


@pytest.mark.parametrize("groups", [1, 2])
def test_a_cluster_without_a_password_is_operated_from_any_of_its_hosts(
    tmp_path: Path, groups: int
) -> None:
    (tmp_path / "secret").write_text("0123456789abcdef" * 4)
    made = Cluster(tmp_path, 3)
    with network(3) as hosts, contextlib.ExitStack() as stack:
        stack.callback(made.cleanup)
        members = ",".join(f"{n}/{host.ip}:5010" for n, host in enumerate(hosts, 1))
        for host, node in zip(hosts, made.nodes, strict=True):
            flags = "--cluster-secret-file", "secret", "--groups", str(groups)
            host.take(node).start("-e", members, *PATIENT, *flags)

        def run(number: int, tool: str, *words: object) -> tuple[int, str]:
            with hosts[number].entered():
                return command(tool, made.nodes[number].addr, *words)

        for number in range(3):
            eventually(lambda n=number: run(n, "status")[0] == 0, what=lambda: run(0, "status")[1])
            assert run(number, "versions")[0] == 0

        assert made.nodes[2].stop() == 0
        for number in range(2):
            eventually(lambda n=number: run(n, "status")[0] == 3, what=lambda: run(0, "status")[1])


def test_a_user_logs_in_at_the_zookeeper_port_from_another_host(host: Host, tmp_path: Path) -> None:
    with started(host, tmp_path, ALL_PORTS, ALL):
        with host.entered(), connect(5010, host=host.ip) as client:
            rules = "ACL SETUSER patroni on >word +@zookeeper ~zookeeper"
            eventually(lambda: client.execute_command(rules))

        def reads_root(login: str) -> bool:
            auth = zk.blob(struct.pack("!iii", -4, 100, 0) + zk.blob("digest") + zk.blob(login))
            wanted = zk.blob("zookeeper")
            return wanted in answer(host.ip, 2181, SESSION + auth + READ_ROOT, wanted, None)

        eventually(lambda: reads_root("patroni:word"))
        assert not reads_root("default:guess")
        assert b"not executed" in answer(host.ip, 2181, b"stat", b"\n", None)
