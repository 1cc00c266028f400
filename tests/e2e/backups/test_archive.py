"""Data are deleted under load, and come back from a node's folder and from an archive."""

import contextlib
import itertools
import json
import os
import re
import resource
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from string import Template
from typing import Any
from urllib.request import urlopen

import pytest
from redis import RedisError

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._tools.data.archive import Archive
from pyraft_fast._tools.data.archive_metrics import LAG, LOSS
from pyraft_fast._tools.data.survey import FUTURE_INDEX
from pyraft_fast.client import Client
from tests import ROOT
from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, eventually, free_port
from tests.e2e.zookeeper.ensembles import Ensemble, kazoo, wait_serving
from tests.support.deployment import SYSTEMD, unit

PROGRAM = """
from pyraft_fast import Machine, raft, write
from pyraft_fast.ready import Locks

class Orders(Machine):
    items: dict[str, int]

    @write
    def add(self, id: str, count: int) -> None:
        self.items[id] = self.items.get(id, 0) + count

    @write
    def clear(self) -> None:
        self.items.clear()

raise SystemExit(raft.make_default_node(machines=[Orders, Locks]).run())
"""
HANDLER = """
import os
import re
import shlex
from pyraft_fast import raft

def double(node, words):
    node.data[words[1]] = str(2 * int(words[2]))

def stamp(node, words):
    node.data[words[1]] = str(os.getpid())

node = raft.make_default_node()
node.worker.handler["stamp"] = [stamp, "we", 1, 1]
node.worker.handler["double"] = [double, "we", 2, 2]
raise SystemExit(node.run())
"""
TOOL = [sys.executable, "-m", "pyraft_fast"]


def tool(*words: object, status: int = 0, warning: str = "") -> str:
    """Run a command in a process of its own, since `restore` forks."""
    done = subprocess.run(
        [*TOOL, *map(str, words)], capture_output=True, text=True, cwd=ROOT, check=False
    )
    assert done.returncode == status, done.stderr
    assert warning in done.stderr
    return done.stdout + done.stderr if status else done.stdout


def found(folder: Path, pattern: str) -> list[dict[str, Any]]:
    return list(map(json.loads, tool("log", folder, "--grep", pattern, "--json").splitlines()))


@contextlib.contextmanager
def following(node: Node | str, archive: Path) -> Iterator[subprocess.Popen[str]]:
    words = [*TOOL, "backup", getattr(node, "addr", node), str(archive), "--follow"]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            eventually(lambda: archive.exists() and Archive(str(archive)).backups)
            yield process
        finally:
            process.kill()


def catch_up(archive: Path, node: Node) -> None:
    index = json.loads(node.client().execute_command("RAFT", "INFO"))["commit_index"]
    eventually(lambda: any(file.last >= index for file in Archive(str(archive)).entries))


class MixedWriters:
    """Writers of every kind of data. `acknowledged` has the answers of each, in order."""

    def __init__(self, client: Client, zookeeper: Any) -> None:
        self.writers: dict[str, Callable[[int], Any]] = {
            "key": lambda n: client.command("SET", f"key:{n}", n),
            "lifetime": lambda n: client.command("SET", f"lifetime:{n}", n, "EX", 3600),
            "field": lambda n: client.command("HSETEX", "hash", "EX", 3600, "FIELDS", 1, n, n),
            "stream": lambda n: client.command("XADD", "stream", "*", "n", n),
            "pop": lambda n: client.command("SPOP", "set"),
            "machine": lambda n: client.command("orders.add", n, 1),
            "znode": lambda n: zookeeper.retry(zookeeper.ensure_path, f"/jobs/{n}"),
        }
        self.acknowledged: dict[str, list[Any]] = {name: [] for name in self.writers}
        self.is_over = threading.Event()

    def write(self, name: str) -> None:
        for number in itertools.count():
            self.acknowledged[name].append(self.writers[name](number))
            if self.is_over.wait(0.005):
                return

    def progress(self) -> None:
        goals = {name: len(answers) + 20 for name, answers in self.acknowledged.items()}
        eventually(lambda: all(len(self.acknowledged[name]) >= goals[name] for name in goals))


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Ensemble]:
    (tmp_path / "orders.py").write_text(PROGRAM)
    made = Ensemble(tmp_path, 3)
    for node in made.nodes:
        node.program = [str(tmp_path / "orders.py")]
    try:
        made.launch()
        made.wait_ready()
        made.wait_listed()
        yield made
    finally:
        made.cleanup()


def check_restored(node: Node, before: dict[str, list[Any]], token: int, zxid: int) -> None:
    port = free_port()
    node.start("--zookeeper-port", str(port))
    wait_serving(port)
    redis = node.client()
    numbers = {name: [str(n) for n in range(len(answers))] for name, answers in before.items()}
    assert redis.mget(f"key:{n}" for n in numbers["key"]) == numbers["key"]
    assert all(3000 < redis.ttl(f"lifetime:{n}") < 3600 for n in numbers["lifetime"])
    assert all(3000 < left <= 3600 for left in redis.httl("hash", *numbers["field"]))
    assert [id for id, _ in redis.xrange("stream")][: len(before["stream"])] == before["stream"]
    assert not any(redis.smismember("set", before["pop"]))
    assert 5000 < redis.scard("set") <= 10_000 - len(before["pop"])
    state = json.loads(tool("state", "orders", "items", "-a", node.addr, "--json"))
    items = dict(item[:2] for item in state["fields"]["items"]["items"])
    assert all(items[n] == 1 for n in numbers["machine"])
    assert not redis.exists("afterwards")
    assert redis.execute_command("locks.take", "other", "me") > token
    with kazoo(f"127.0.0.1:{port}") as zookeeper:
        assert set(numbers["znode"]) <= set(zookeeper.get_children("/jobs"))
        assert zookeeper.set("/jobs", b"").mzxid > zxid
    node.stop()


def test_every_write_before_a_deletion_comes_back(
    three: Ensemble, nodes: Callable[..., Node], tmp_path: Path
) -> None:
    archive, leader, survivor = tmp_path / "archive", three.leader(), three.follower()
    with (
        following(leader, archive) as follow,
        Client(survivor.addr) as client,
        kazoo(three.hosts(survivor)) as zookeeper,
        ThreadPoolExecutor(8) as pool,
    ):
        client.command("SADD", "set", *range(10_000))
        load = MixedWriters(client, zookeeper)
        writers = [pool.submit(load.write, name) for name in load.writers]
        try:
            load.progress()
            leader.kill()  # the only node whose address the archive was given
            load.progress()
            before = {name: answers[:] for name, answers in load.acknowledged.items()}
            client.command("FLUSHALL")
            client.command("orders.clear")
            zookeeper.delete("/jobs/0")
            client.command("SET", "afterwards", 1)
            token = client.command("locks.take", "lock", "me")
            zxid = zookeeper.set("/jobs", b"").mzxid
            load.progress()
        finally:
            load.is_over.set()
        for writer in writers:
            writer.result()
        catch_up(archive, survivor)
        follow.send_signal(signal.SIGINT)
        assert "stopped after entry" in follow.communicate(timeout=WAIT_SECONDS)[1]
        assert follow.returncode == 0
    (mistake,) = found(survivor.folder, "flushall")
    assert found(archive, "flushall") == [mistake]
    assert [one["command"] for one in found(archive, "clear|computed")] == [["orders.clear"]]
    for name, source in (("a", survivor.folder), ("b", archive)):
        node = nodes(name, program=survivor.program)
        place = ["--before-index", mistake["index"], "-i", name, "--dir", node.folder]
        assert f"as of entry {mistake['index'] - 1}," in tool("restore", source, *place)
        check_restored(node, before, token, zxid)


def test_handlers_need_their_program_and_a_new_cluster_needs_a_new_archive(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    program, changed, archive = tmp_path / "a.py", tmp_path / "b.py", tmp_path / "archive"
    program.write_text(HANDLER)
    changed.write_text(HANDLER.replace("2 *", "3 *"))
    old = nodes("1", program=[str(program)]).start()
    eventually(lambda: old.client().execute_command("double", "n", 1) is None, what=old.text)
    with following(old, archive):
        assert "another `backup" in tool("backup", old.addr, archive, "--follow", status=1)
        old.client().execute_command("double", "n", 21)
        old.client().set("large", b"\xff" * 20_000_000)
        old.client().delete("n")
        catch_up(archive, old)
    new = Node("1", tmp_path / "new")
    words = ["restore", archive, "--until", found(archive, "^del")[0]["time"], "--dir", new.folder]
    assert "('double'); name the program" in tool(*words, status=1)
    assert "other code for 'double'" in tool(*words, "--program", changed, status=1)
    changed.write_text(HANDLER.replace("def double", "@(lambda handler: handler)\ndef double"))
    tool(*words[:-1], tmp_path / "other", "--program", changed)
    tool(*words, "--program", program)
    try:
        new.program = old.program
        new.start()
        assert eventually(lambda: new.client().get("n")) == "42"
        assert new.client().strlen("large") == 20_000_000
        assert "name a new folder" in tool("backup", new.addr, archive, "--follow", status=1)
    finally:
        new.cleanup()


def test_a_node_keeps_entries_that_an_archive_is_about_to_fetch(node: Node) -> None:
    redis = node.start().client(decode_responses=False)
    eventually(lambda: redis.set("key", "value"))
    index = redis.execute_command("RAFT.ENTRIES", 0)[1]
    for number in range(thresholds.tail_entries + 100):
        redis.set("key", number)
    redis.execute_command("RAFT.ENTRIES", FUTURE_INDEX)  # as a backup does
    redis.save()
    assert redis.execute_command("RAFT.ENTRIES", index + 1)[3]
    assert not redis.execute_command("RAFT.ENTRIES", index - 1)[3]


def test_an_archive_leaves_a_node_that_has_lost_its_cluster(
    three: Ensemble, tmp_path: Path
) -> None:
    archive, leader, followed = tmp_path / "archive", three.leader(), three.follower()
    with following(followed, archive):
        os.kill(followed.consensus_pid(), signal.SIGSTOP)
        leader.client().set("key", "value")
        catch_up(archive, leader)
    assert found(archive, "^set key value")


def test_a_listed_node_without_a_leader_still_counts_as_another_cluster(
    three: Ensemble, nodes: Callable[..., Node], tmp_path: Path
) -> None:
    stray, real, file = nodes("9").start(), three.leader(), tmp_path / "file"
    tool("backup", real.addr, file)
    before = file.read_bytes()
    for node in three.nodes:
        node.kill()
    real.start()
    eventually(lambda: stray.is_ready() and real.client().info("raft")["raft_cluster_id"])
    assert "different clusters" in tool("backup", f"{stray.addr},{real.addr}", file, status=1)
    tool("backup", stray.addr, file)
    assert [kept.read_bytes() for kept in tmp_path.glob("file.*")] == [before]


def test_a_listed_node_that_is_cut_off_counts_as_the_same_cluster(
    three: Ensemble, tmp_path: Path
) -> None:
    os.kill(three.follower().consensus_pid(), signal.SIGSTOP)
    tool("backup", ",".join(node.addr for node in three.nodes), tmp_path / "file")
    assert (tmp_path / "file").exists()


@pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")
def test_a_backup_leaves_a_node_that_cannot_write_a_snapshot(
    three: Ensemble, tmp_path: Path
) -> None:
    three.leader().client().set("precious", "x" * 1000)
    everyone, file = ",".join(node.addr for node in three.nodes), tmp_path / "file"
    for node in three.nodes[:2]:
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (100, 100))
    tool("backup", everyone, file)
    assert "precious" in tool("dump", file)
    piped = subprocess.run([*TOOL, "backup", everyone, "-"], capture_output=True, check=True)
    (tmp_path / "piped").write_bytes(piped.stdout)
    assert "precious" in tool("dump", tmp_path / "piped")
    resource.prlimit(three.nodes[2].pid, resource.RLIMIT_FSIZE, (100, 100))
    assert tool("backup", everyone, file, status=1).count("snapshot failed") == 3


def test_backups_are_not_taken_from_a_listed_node_of_another_cluster(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    stray, real, archive = nodes("1").start(), nodes("2").start(), tmp_path / "archive"
    eventually(lambda: stray.is_ready() and real.is_ready())
    both = f"{stray.addr},{real.addr}"
    for words in ([tmp_path / "file"], [archive, "--follow"]):
        assert "list only the nodes of the one" in tool("backup", both, *words, status=1)
    with following(real, archive):
        real.client().set("key", "first")
    with following(both, archive):
        real.client().set("key", "second")
        catch_up(archive, real)
    assert found(archive, "^set key second")


@pytest.mark.parametrize("login", ["", "redis://operator:secret@"])
def test_an_archive_passes_over_a_listed_node_that_refuses_its_login(
    nodes: Callable[..., Node], tmp_path: Path, login: str
) -> None:
    locked, real, archive = nodes("1").start(), nodes("2").start(), tmp_path / "archive"
    user = "operator" if login else "default"
    eventually(lambda: locked.client().execute_command("ACL", "SETUSER", user, ">other"))
    rules = "operator", "on", ">secret", "~*", "+@all"
    eventually(lambda: real.client().execute_command("ACL", "SETUSER", *rules))
    with following(f"{login}{locked.addr},{real.addr}", archive):
        real.client().set("key", "value")
        catch_up(archive, real)


def test_a_restore_after_a_repair_has_the_data_that_the_cluster_chose(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    program, archive = tmp_path / "a.py", tmp_path / "archive"
    program.write_text(HANDLER)
    made = Cluster(tmp_path, 3, [str(program)])
    try:
        leader = made.start(*PATIENT).leader()
        eventually(lambda: leader.client().execute_command("double", "n", 1) is None)
        with following(made.follower(), archive):
            with contextlib.suppress(RedisError):
                leader.client().execute_command("stamp", "pid")
            eventually(lambda: all("data were repaired" in node.text() for node in made.nodes))
            chosen = eventually(lambda: leader.client().get("pid"))
            repair = found(leader.folder, "^repair")[0]["index"]
            eventually(lambda: Archive(str(archive)).backups[-1].last >= repair)
            catch_up(archive, leader)
    finally:
        made.cleanup()
    new = nodes("new", program=[str(program)])
    words = ["restore", archive, "-i", "new", "--dir", new.folder, "--program", program]
    newest = Path(Archive(str(archive)).backups[-1].path)
    aside = newest.rename(tmp_path / newest.name)
    assert f"entry {repair} is a repair" in tool(*words, status=1)
    aside.rename(newest)
    tool(*words)
    new.start()
    assert eventually(lambda: new.client().get("pid")) == chosen
    assert "is a repair" in tool(
        "replay", leader.folder, "--program", program, "--before", program, status=1
    )


@pytest.mark.parametrize("is_narrow", [False, True], ids=["operator", "narrow"])
def test_the_unit_keeps_an_archive_as_a_user_from_the_manual(
    node: Node, tmp_path: Path, is_narrow: bool
) -> None:
    page, pattern = "security.md", r"acl setuser operator on '>PASSWORD' (.*)"
    if is_narrow:
        page, pattern = "backup.md", r"the rules `(.*?)`"
    (rules,) = re.findall(pattern, (ROOT / "docs" / page).read_text())
    redis = node.start().client()
    eventually(lambda: redis.set("key", "value"))
    (password := tmp_path / "archive-password").write_text("secret\n")
    redis.execute_command("ACL", "SETUSER", "operator", "on", ">secret", "+@connection")
    if is_narrow:
        words = node.addr, tmp_path / "file", "--user", "operator", "--password-file", password
        assert f"ACL SETUSER NAME {rules}\n" in tool("backup", *words, status=1)
    redis.execute_command("ACL", "SETUSER", "operator", *shlex.split(rules))
    redis.execute_command("ACL", "SETUSER", "default", "off")
    archive, port = tmp_path / "archive", free_port()
    (flags,) = re.findall(r"(?m)^FLAGS=(.*)$", (SYSTEMD / "archive.conf").read_text())
    line = Template(*unit("pyraft-fast-archive.service")["ExecStart"]).substitute(
        NODES=node.addr,
        STATE_DIRECTORY=archive,
        CREDENTIALS_DIRECTORY=tmp_path,
        FLAGS=flags.replace(":8019", f":{port}"),
    )
    with subprocess.Popen([*TOOL, *line.split()[1:]], cwd=ROOT) as process:
        try:
            eventually(lambda: process.poll() or list(archive.glob("*.backup")))
            assert process.poll() is None
            redis.set("last", "write")
            eventually(lambda: list(archive.glob("*.entries")))
            with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_SECONDS) as answer:
                metrics = dict(re.findall(r"(?m)^(\w+) (.*)$", answer.read().decode()))
            assert float(metrics[LAG]) < WAIT_SECONDS and not float(metrics[LOSS])
        finally:
            process.terminate()
    assert process.returncode == 0 and found(archive, "^set last")
