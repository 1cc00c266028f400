"""The same requests go to a node and to a real ZooKeeper. Replies and notifications must match."""

import re
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
from kazoo.security import make_digest_acl

from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import HAS_ZOOKEEPER, JAR, JAVA, ensemble, kazoo, real_zookeeper
from tests.e2e.zookeeper.requests import random_request

pytestmark = [
    pytest.mark.process,
    pytest.mark.long,
    pytest.mark.skipif(not HAS_ZOOKEEPER, reason="needs Debian's zookeeper"),
]
STAT = struct.Struct("!qqqqiiiqiiq")
CURATOR = [JAR.with_name(f"curator-{part}.jar") for part in ("client", "framework", "recipes")]
WITH_STAT = {3, 4, 5, 6, 7, 12, 15, 19, 21}  # opcodes whose reply ends in one


@pytest.fixture(scope="module")
def ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[int]]:
    folder: Path = tmp_path_factory.mktemp("servers")
    # Otherwise each server would remove empty containers at a moment of its own.
    with real_zookeeper(folder, 1) as real, ensemble(folder, 1, sweeps=False) as ours:
        yield [*real, *ours.ports.values()]


class Transcript:
    """Two clients of one server. It numbers zxids and sessions by their first appearance."""

    def __init__(self, port: int) -> None:
        self.clients = [zk.Client(port), zk.Client(port)]
        self.clients[0].call(zk.auth("ann:secret"))
        self._numbers = {0: 0}

    def _stat(self, data: bytes) -> tuple[int, ...]:
        czxid, mzxid, _, _, *versions, owner, size, count, pzxid = STAT.unpack(data)
        ids = [self._numbers.setdefault(one, len(self._numbers)) for one in (czxid, mzxid, pzxid)]
        sessions = [0, *(client.session for client in self.clients)]
        return *ids, *versions, sessions.index(owner), size, count

    def _body(self, op: int, body: bytes) -> Any:
        if op in WITH_STAT and body:
            return self._body(8 if op == 12 else 0, body[: -STAT.size]), self._stat(body[-68:])
        if op in (8, 103) and body:  # the order of children is undefined
            names, at = [], 4
            while at < len(body):
                end = at + 4 + int.from_bytes(body[at : at + 4], "big")
                names, at = [*names, body[at:end]], end
            return sorted(names)
        if op == 14 and len(body) > 9:
            part = int.from_bytes(body[:4], "big", signed=True)
            end = 9 + {-1: 4, 5: 68, 15: 68}.get(part, 0)
            if part in (1, 15):
                end += 4 + int.from_bytes(body[9:13], "big")
            return body[:9], self._body(part, body[9:end]), self._body(14, body[end:])
        if op == 22 and len(body) > 9:
            part, end = int.from_bytes(body[:4], "big", signed=True), 13
            count = max(0, int.from_bytes(body[9:13], "big", signed=True))
            end += count + STAT.size if part == 4 else 0
            for _ in range(count if part == 8 else 0):
                end += 4 + int.from_bytes(body[end : end + 4], "big")
            return body[:9], self._body(part, body[9:end]), self._body(22, body[end:])
        return body

    def step(self, who: int, request: zk.Request) -> list[Any]:
        """What the sender receives up to its reply, and then what both are notified of."""
        if request[0] == 17:  # for checkWatches, ZooKeeper 3.8.0 counts any client's watch
            return [max(client.call(request).error for client in self.clients)]
        replies = self.clients[who].exchange(request)
        for client in self.clients:
            replies += client.exchange(zk.sync("/"))
        return [
            (one.xid, one.error, self._body(request[0] if at == first else 0, one.body))
            for first in [[reply.xid for reply in replies].index(1)]
            for at, one in enumerate(replies)
        ]


@pytest.mark.parametrize("seed", range(8))
def test_replies_and_notifications_match_zookeeper(ports: list[int], seed: int) -> None:
    rng, root = Random(seed), f"/{seed}"
    real, ours = (Transcript(port) for port in ports)
    try:
        steps = [(0, zk.create(root))]
        steps += [(rng.randrange(2), random_request(rng, root)) for _ in range(400)]
        for number, (who, request) in enumerate(steps):
            assert ours.step(who, request) == real.step(who, request), (number, who, request)
    finally:
        for client in (*real.clients, *ours.clients):
            client.close()


def test_missed_changes_and_a_closed_session_notify_as_in_zookeeper(ports: list[int]) -> None:
    def events(port: int) -> list[bytes]:
        with zk.Client(port) as writer, zk.Client(port) as watcher:
            paths = ["/w", "/w/same", "/w/changed", "/w/gone"]
            writer.exchange(*map(zk.create, paths))
            seen = writer.call(zk.exists("/w")).zxid
            writer.exchange(
                zk.put("/w/changed", b"1"),
                zk.delete("/w/gone"),
                zk.create("/w/new", flags=zk.EPHEMERAL),
            )
            restore = zk.set_watches(seen, paths, ["/w/new", "/w/no"], paths, ["/w"], ["/w/new"])
            replies = watcher.exchange(restore)
            writer.exchange(zk.put("/w/same", b""), zk.CLOSE)
            assert writer.is_closed()
            return [one.body for one in replies + watcher.exchange(zk.sync("/"))]

    real, ours = map(events, ports)
    assert ours == real
    assert len(real) == 10


@pytest.mark.parametrize("flag", [b"", b"\0"])
@pytest.mark.parametrize("session", [0, 1])
def test_handshakes_match(ports: list[int], flag: bytes, session: int) -> None:
    def reply(port: int) -> tuple[bytes, bytes]:
        with socket.create_connection(("127.0.0.1", port), 30) as line, line.makefile("rb") as file:
            line.sendall(
                zk.blob(struct.pack("!iqiq", 0, 0, 5000, session) + zk.blob(bytes(16)) + flag)
            )
            body = file.read(int.from_bytes(file.read(4), "big"))
        return body[:8], body[36:]

    assert reply(ports[1]) == reply(ports[0])


def test_built_in_znodes_match(ports: list[int]) -> None:
    config = "/zookeeper/config"
    paths = "/zookeeper", config, "/zookeeper/quota"
    requests = [ask(path) for path in paths for ask in (zk.get, zk.get_acl, zk.children, zk.delete)]
    requests += [zk.put(config, b"x"), zk.set_acl(config, zk.OPEN), zk.create(f"{config}/a")]
    real, ours = (Transcript(port) for port in ports)
    try:
        for request in requests:
            assert ours.step(0, request) == real.step(0, request), request
    finally:
        for client in (*real.clients, *ours.clients):
            client.close()


def test_four_letter_words_have_zookeepers_form(ports: list[int]) -> None:
    def form(port: int, word: str) -> list[str]:
        text = re.sub(r"3\.8\.0\S*,|0x\w+|standalone|leader|UTC|GMT", "*", zk.word(port, word))
        return [*dict.fromkeys(re.sub(r"[\d.]+", "1", line) for line in text.splitlines())]

    with zk.Client(ports[0]), zk.Client(ports[1]):
        for word in ("srvr", "stat", "isro", "ruok"):
            real, ours = (form(port, word) for port in ports)
            assert ours[1:] == real[1:]
        for word in ("mntr", "conf"):
            real, ours = (
                {re.split("[\t=]", line)[0] for line in form(port, word)} for port in ports
            )
            assert ours <= real


def run_java(*arguments: str | Path, input: str = "") -> list[str]:
    command = [*JAVA, "-XX:TieredStopAtLevel=1", "-cp", *arguments]
    done = subprocess.run(command, input=input, capture_output=True, text=True, timeout=300)
    assert done.returncode in (0, 1) and "Exception in thread" not in done.stderr, done.stderr
    return sorted((done.stdout + done.stderr).splitlines())


def test_zkcli_prints_the_same(ports: list[int]) -> None:
    script = """create /cli a
        create -s /cli/n- b
        create -e /cli/e
        create -c /cli/c
        create -t 600000 /cli/t
        create /cli a
        set -v 0 /cli b
        set -v 0 /cli c
        get /cli
        ls -R /cli
        getEphemerals /cli
        getAllChildrenNumber /cli
        addauth digest ann:secret
        setAcl /cli auth::cdrwa
        getAcl /cli
        config
        set /zookeeper/config x
        sync /cli
        deleteall /cli
        ls /cli
        quit
        """
    main = "org.apache.zookeeper.ZooKeeperMain"
    real, ours = (
        [
            line
            for line in run_java(JAR, main, "-server", f"127.0.0.1:{port}", input=script)
            if line and str(port) not in line and "Watch" not in line and "WATCH" not in line
        ]
        for port in ports
    )
    assert ours == real
    assert {"/cli/n-0000000000", "Node does not exist: /cli"} <= {*ours}


@pytest.mark.skipif(
    not (CURATOR[2].exists() and shutil.which("javac")),
    reason="needs Debian's libcurator-recipes-java and a JDK",
)
def test_curators_recipes_do_the_same(ports: list[int]) -> None:
    jars, source = ":".join(map(str, [JAR, *CURATOR])), Path(__file__).with_name("Recipes.java")
    lines = run_java(jars, source, *map(str, ports))
    real, ours = ([one[6:] for one in lines if one.startswith(f"{port} ")] for port in ports)
    assert ours == real
    assert len(ours) == 10 and "unhandled errors: []" in ours


def test_an_import_keeps_stats_acls_and_sequence_numbers(tmp_path: Path) -> None:
    def run(source: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "pyraft_fast", "import", source, "--to", new.nodes[0].addr]
        return subprocess.run(command, capture_output=True, text=True)

    login = {"auth_data": [("digest", "ann:secret")]}
    with (
        real_zookeeper(tmp_path, 1) as real,
        ensemble(tmp_path / "new", 1) as new,
        kazoo(source := f"127.0.0.1:{min(real)}", **login) as old,
        kazoo(new.hosts(), **login) as ours,
    ):
        paths = ["/", old.create("/jobs", None), old.create("/large", bytes(1_000_000))]
        paths += [old.create("/jobs/é-", b"\xff", sequence=True) for _ in range(300)]
        paths += [old.create("/own", acl=[make_digest_acl("ann", "secret", all=True)])]
        old.delete(paths.pop(-2))
        old.set("/", b"root")
        old.set_acls("/jobs", old.get_acls("/")[0])
        old.create("/own/lock", ephemeral=True)
        assert "hides '/own'" in run(f"zk://{source}").stderr
        done = run(f"zk://ann:secret@{source}")
        assert (done.returncode, done.stdout) == (0, f"{len(paths)} znodes were written\n")
        assert "left out 1 ephemeral" in done.stderr
        ours.sync("/")
        for path in paths[:-1]:
            assert (ours.get(path), ours.get_acls(path)) == (old.get(path), old.get_acls(path))
        assert (ours.get_acls("/own")[0], ours.get_children("/own")) == (
            old.get_acls("/own")[0],
            [],
        )
        for parent in ("/", "/jobs/", "/own/"):
            assert ours.create(parent, sequence=True) == old.create(parent, sequence=True)
        assert ours.last_zxid > old.last_zxid
        assert "clients have written" in run(f"zk://ann:secret@{source}").stderr
