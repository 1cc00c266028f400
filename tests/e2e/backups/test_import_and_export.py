"""Moving data in and out of clusters: runs the documented commands and checks their promises."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis

from pyraft_fast._tools.data.rounds import Copier
from pyraft_fast._tools.data.source import ImportSource, read_url
from pyraft_fast._tools.data.target import ImportTarget
from tests.e2e.cluster import (
    LOOPBACK,
    ROOT,
    WAIT_SECONDS,
    Cluster,
    Node,
    connect,
    eventually,
    free_port,
)
from tests.e2e.redis_source import everything, fill, port_of, redis_server, url
from tests.e2e.redis_source import source as source
from tests.support.certificates import Authority

PAGES = "".join((ROOT / "docs" / name).read_text() for name in ("from-redis.md", "backup.md"))
# test_archive.py covers the sections on archives.
BLOCKS = re.findall(r"```sh\n(.*?)```", PAGES.partition("## Undo a mistake")[0], re.DOTALL)
# A drill by hand, which goes between the page's backup and its restore.
DRILL = """
pyraft-fast restore today.backup -i drill --dir drill
pyraft-fast -i drill -a 127.0.0.1:5910 --dir drill --drill --http :8910 &
curl --retry 30 --retry-all-errors -fs http://localhost:8910/readyz
redis-cli -p 5910 info keyspace
kill $! && wait $!
"""
PRODUCT = [sys.executable, "-m", "pyraft_fast"]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}


def run(*words: str, status: int = 0, **options: Any) -> str:
    """Run a pyraft-fast command, and return its standard output and standard error."""
    done = subprocess.run(
        [*PRODUCT, *words],
        capture_output=True,
        text=True,
        timeout=WAIT_SECONDS,
        env={**ENVIRONMENT, **options.pop("env", {})},
        **options,
    )
    assert done.returncode == status, done
    return done.stdout + done.stderr


def words_of(block: str) -> list[str]:
    return [line for line in block.splitlines() if line.startswith("pyraft-fast ")]


def test_the_commands_on_the_pages_work_as_typed(
    tmp_path: Path, source: redis.Redis, node: Node
) -> None:
    """Runs the blocks in order: a move, a backup, the drill and a restore to three nodes."""
    places = {str(port): str(free_port()) for port in (5020, 5030, 5910, 8910)}
    places |= {"5010": str(node.port), "6379": str(port_of(source))}
    here = tmp_path / "here"
    for folder in ("here", "bin"):
        (tmp_path / folder).mkdir()
    program = tmp_path / "bin" / "pyraft-fast"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -m pyraft_fast "$@"\n')
    program.chmod(0o755)
    path = f"{program.parent}:{os.environ['PATH']}"
    fill(source)
    source.save()
    shutil.copy(tmp_path / "redis" / "dump.rdb", here)
    expected = everything(source)
    node.start()
    eventually(node.answers)
    running: list[subprocess.Popen[bytes]] = []
    try:
        for block in [*BLOCKS[:-2], DRILL, *BLOCKS[-2:]]:
            block = re.sub("|".join(places), lambda found: places[found[0]], block)
            serving = [line for line in words_of(block) if line.startswith("pyraft-fast -i")]
            serving = [line for line in serving if not line.endswith("&")]  # the drill stops those
            if serving and node.process is not None and node.process.poll() is None:
                node.stop()
            end_all(running)
            once = "\n".join(line for line in block.splitlines() if line not in serving)
            options: Any = {"cwd": here, "env": {**ENVIRONMENT, "PATH": path}}
            if "--follow" in once:
                follow(once.split()[1:], node, source)
            else:
                done = subprocess.run(
                    ["sh", "-ec", once], timeout=WAIT_SECONDS, stdout=subprocess.PIPE, **options
                )
                assert done.returncode == 0, once
                assert "drill" not in once or b"db0:keys=%d," % len(expected) in done.stdout
            running = [
                subprocess.Popen(["sh", "-c", f"exec {line}"], **options) for line in serving
            ]
            for line in serving:
                with connect(int(line.split()[4].rpartition(":")[2])) as client:
                    eventually(lambda at=client: everything(at) == expected, what=line)
            if not serving:
                assert everything(node.client()) == expected, block
        assert len(serving) == 3, "the last block starts three nodes"
    finally:
        end_all(running)


def end_all(running: list[subprocess.Popen[bytes]]) -> None:
    for process in running:
        process.send_signal(signal.SIGTERM)
    for process in running:
        process.wait(WAIT_SECONDS)


def follow(words: list[str], node: Node, source: redis.Redis) -> None:
    """Changes must be copied while the import follows, and none may be missing at the switch."""
    pipes = dict.fromkeys(("stdout", "stderr"), subprocess.PIPE)
    process = subprocess.Popen([*PRODUCT, *words], env=ENVIRONMENT, bufsize=0, **pipes)
    ours = node.client()
    before = source.get("text 7")
    try:
        assert any(b"Press Ctrl-C" in line for line in process.stderr)  # the first round is over
        source.set("text 7", "new")
        source.rpush("more", 1)
        eventually(lambda: (ours.get("text 7"), ours.lrange("more", 0, -1)) == ("new", ["1"]))
        source.expire("more", 1000)
        source.rename("text 7", "gone soon")
        eventually(lambda: ours.ttl("more") > 900 and not ours.exists("text 7"))
        source.delete("more", "gone soon")
        source.set("text 7", before)
        process.send_signal(signal.SIGINT)
        said, rounds = process.communicate(timeout=WAIT_SECONDS)
        assert process.returncode == 0, (said, rounds)
        assert b"removed" in said and b"keys checked" in rounds
        assert not ours.exists("more", "gone soon")
    finally:
        process.kill()
        process.wait()


def test_import_names_the_data_that_it_skips(
    tmp_path: Path, source: redis.Redis, node: Node
) -> None:
    node.start("--requirepass", "sesame", "--databases", "2")
    eventually(lambda: node.client(password="sesame").ping())
    ours, there = node.client(password="sesame"), ("--to", node.addr)
    env = {"REDISCLI_AUTH": "sesame"}
    ours.mset({"mine": 1, "a": "old"})
    source.set("a", "new")
    connect(port_of(source), db=1).set("b", 1)
    source.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)")
    assert "asks for a password: put it into REDISCLI_AUTH" in run(
        "import", url(source), *there, status=1
    )
    assert "add --replace" in run("import", url(source), *there, status=1, env=env)
    assert not node.client(password="sesame", db=1).exists("b")
    run("import", url(source), *there, "--replace", env=env)
    assert ours.mget("a", "mine") == ["new", "1"]
    assert ours.fcall("f", 0) == 7
    assert node.client(password="sesame", db=1).get("b") == "1"
    said = run("import", url(source, "/0"), *there, "--delete", env=env)
    assert "removing 1 keys that the source lacks, such as 'mine'" in said
    assert ours.keys() == ["a"]
    source.flushall()
    assert "has no keys" in run("import", url(source), *there, "--delete", status=1, env=env)
    connect(port_of(source), db=5).set("c", 1)
    assert "out of range" in run("import", url(source), *there, status=1, env=env)
    assert "not a valid number" in run("import", "redis://h:x", *there, status=2)
    assert "name no database" in run(
        "import", url(source), "--to", f"redis://{node.addr}/3", status=2
    )
    cut = tmp_path / "cut.rdb"
    source.save()
    saved = str(tmp_path / "redis" / "dump.rdb")
    assert "is a Redis file" in run("restore", saved, "-i", "9", status=1, cwd=tmp_path)
    cut.write_bytes((tmp_path / "redis" / "dump.rdb").read_bytes()[:-3])
    assert f"{cut} is damaged or truncated" in run("import", str(cut), *there, status=1, env=env)


def test_import_removes_only_keys_that_the_master_answers_for(tmp_path: Path, node: Node) -> None:
    node.start()
    buses = [free_port(), free_port()]
    flags = ("--cluster-enabled", "yes", "--cluster-port")
    with (
        redis_server(tmp_path / "one", *flags, str(buses[0])) as one,
        redis_server(tmp_path / "two", *flags, str(buses[1])) as two,
        ImportSource(read_url(url(one))) as source,
        ImportTarget(node.addr, {}) as target,
    ):
        one.execute_command("CLUSTER ADDSLOTSRANGE", 0, 8191)  # has {b} and {f}
        two.execute_command("CLUSTER ADDSLOTSRANGE", 8192, 16383)  # has {a}
        one.execute_command("CLUSTER MEET", LOOPBACK, port_of(two), buses[1])
        for key, master in (("{b}1", one), ("{b}2", one), ("{f}", one), ("{a}", two)):
            eventually(partial(master.set, key, 1))
        eventually(node.answers)
        ours = node.client()
        ours.mset({"{a}": 1, "{b}stale": 1})
        said = run("import", url(one), "--to", node.addr, "--delete")
        assert "keeping 1 keys that belong to other masters" in said
        assert sorted(ours.keys()) == ["{a}", "{b}1", "{b}2", "{f}"]

        copier = Copier(source, target, lambda done, total: None)
        copier.round()
        one.delete("{b}2")
        slot = one.execute_command("CLUSTER KEYSLOT", "{f}")
        ids = [master.execute_command("CLUSTER MYID") for master in (one, two)]
        two.execute_command("CLUSTER SETSLOT", slot, "IMPORTING", ids[0])
        one.execute_command("CLUSTER SETSLOT", slot, "MIGRATING", ids[1])
        one.migrate(LOOPBACK, port_of(two), ["{f}"], 0, 10_000)
        assert copier.round().removed == 1
        assert sorted(ours.keys()) == ["{a}", "{b}1", "{f}"]


def test_delete_keeps_keys_that_the_source_user_cannot_read(
    source: redis.Redis, node: Node
) -> None:
    node.start()
    source.mset({"open": 1, "secret": 1})
    source.execute_command("ACL SETUSER", "narrow", "on", ">word", "~open*", "+@all")
    eventually(node.answers)
    node.client().mset({"secret": 1, "opened": 1})
    address = url(source).replace("//", "//narrow:word@")
    run("import", address, "--to", node.addr, "--delete", status=1)
    assert sorted(node.client().keys()) == ["open", "secret"]


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_the_aof_folder_of_a_real_server(
    tmp_path: Path, source: redis.Redis, node: Node, preamble: str
) -> None:
    node.start()
    fill(source)
    source.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)")
    source.config_set(
        "aof-use-rdb-preamble", preamble, "appendfsync", "always", "appendonly", "yes"
    )
    eventually(lambda: not source.info("persistence")["aof_rewrite_in_progress"])
    source.pipeline().lpop("list").spop("set").hincrbyfloat("hash", "f1", 0.5).execute()
    source.xgroup_create("stream", "g", 0)
    source.xreadgroup("g", "ann", {"stream": ">"})
    eventually(node.answers)
    run("import", str(tmp_path / "redis"), "--to", node.addr)
    ours = node.client()
    assert everything(ours) == everything(source)
    assert ours.xpending("stream", "g") == source.xpending("stream", "g")
    assert (ours.pexpiretime("lasting"), ours.fcall("f", 0)) == (source.pexpiretime("lasting"), 7)


def test_the_password_of_the_source(tmp_path: Path, source: redis.Redis, node: Node) -> None:
    node.start()
    source.config_set("requirepass", "open,sesame")
    (tmp_path / "password").write_text("open,sesame\r\n", encoding="utf-8-sig")
    eventually(node.answers)
    words = ["import", url(source), "--to", node.addr]
    assert "--source-password-file" in run(*words, status=1)
    run(*words, "--source-password-file", str(tmp_path / "password"))
    said = run(*words, status=1, env={"PYRAFT_FAST_SOURCE_PASSWORD": "shut,sesame"})
    said += run(*words, "-a", "sesame", status=2)
    said += run("import", f"ann:sesame@{node.addr}", "--to", node.addr, status=1)
    assert "rejected" in said and "sesame" not in said


def test_a_long_list_comes_in_pieces(source: redis.Redis, node: Node) -> None:
    node.start()
    eventually(node.answers)
    pieces = [f"{number:06}" * 2**18 for number in range(50)]  # 1.5 MB each, hard to compress
    for piece in pieces:
        source.rpush("long", piece)
    source.config_set("rdbcompression", "no")
    source.expire("long", 1000)
    run("import", url(source), "--to", node.addr)
    ours = node.client()
    assert ours.llen("long") == 50 and ours.ttl("long") > 900
    assert all(ours.lindex("long", at) == pieces[at] for at in range(0, 50, 7))


def test_tools_of_redis_move_keys_both_ways(source: redis.Redis, node: Node) -> None:
    node.start()
    eventually(node.answers)
    fill(source)
    eventually(lambda: not source.exists("short"))
    expected = everything(source)
    keys = list(expected)
    source.migrate(LOOPBACK, node.port, keys, 0, 5000, copy=True, replace=True)
    assert everything(node.client()) == expected
    source.flushall()
    with contextlib.closing(node.client(decode_responses=False)) as ours:
        for key in ours.scan_iter():
            source.restore(key, max(ours.pttl(key), 0), ours.dump(key))
    assert everything(source) == expected


def test_a_backup_is_of_one_moment_while_writes_go_on(three: Cluster, tmp_path: Path) -> None:
    """Each node's backup has all earlier acknowledged writes, and no partial transaction."""
    leader = three.leader().client()
    run_writes = "for i=1,2000 do redis.call('set', 'k'..i, ARGV[1]) end"
    for number, node in enumerate(three.nodes):
        leader.eval(run_writes, 0, number)
        backup = tmp_path / f"{number}.backup"
        with subprocess.Popen([*PRODUCT, "backup", node.addr, str(backup)], env=ENVIRONMENT) as it:
            later = number
            while it.poll() is None:
                later += 100
                leader.eval(run_writes, 0, later)
            assert it.returncode == 0
        shown = run("dump", str(backup))
        values = set(re.findall(r"^k\d+ \[1\] '(\d+)'", shown, re.MULTILINE))
        assert len(values) == 1 and int(*values) >= number, values
    leader.flushall()
    run("import", str(backup), "--to", three.nodes[0].addr)  # into a running cluster
    assert {leader.get(f"k{number}") for number in (1, 77, 2000)} == values
    cut = tmp_path / "cut.backup"
    cut.write_bytes(backup.read_bytes()[:-5])
    assert f"{cut} is damaged" in run("backup", "--check", str(cut), status=1)
    assert "holds data of node 1" in refused_restore(three.nodes[0], backup)


def refused_restore(node: Node, backup: Path) -> str:
    node.stop()
    return run("restore", str(backup), "-i", node.nid, "--dir", str(node.folder), status=1)


def test_the_state_of_a_programs_own_commands_comes_back(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    program = tmp_path / "orders.py"
    program.write_text(
        "from pyraft_fast import Machine, raft, read, write\n"
        "class Orders(Machine):\n"
        "    items: dict[str, str]\n"
        "    @write\n"
        "    def add(self, id: str, item: str) -> None:\n"
        "        self.items[id] = item\n"
        "    @read\n"
        "    def get(self, id: str) -> str | None:\n"
        "        return self.items.get(id)\n"
        "def do_note(node, words):\n"
        "    node.data['notes'] = [*node.data.get('notes', []), words[1]]\n"
        "node = raft.make_default_node(machines=[Orders])\n"
        "node.worker.handler['note'] = [do_note, 'we', 1, 1]\n"
        "node.run()\n"
    )
    old = nodes("1", program=(str(program),)).start()
    eventually(lambda: old.client().execute_command("orders.add", "a", "pen") is None)
    old.client().execute_command("note", "x")
    backup = str(tmp_path / "all.backup")
    run("backup", old.addr, backup)
    said = run("import", backup, "--to", old.addr, status=1)
    assert "only `restore` brings back the state of machines" in said
    old.stop()
    new = nodes("1", program=(str(program),))
    run("restore", backup, "-i", "1", "--dir", str(new.folder))
    new.start()
    eventually(lambda: new.client().execute_command("orders.get", "a") == "pen", what=new.text)
    new.client().execute_command("note", "y")
    assert new.client().lrange("notes", 0, -1) == ["x", "y"]


def test_import_and_backup_use_tls_on_either_side(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node")
    secured, plain = nodes("1"), nodes("2").start()
    files = ["--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file"]
    flags = ["--tls-port", str(secured.port), "--tls-auth-clients", "no"]
    secured.start(*flags, *files, str(authority.file), "--requirepass", "sesame")
    where = f"rediss://:sesame@{secured.addr}?ssl_ca_certs={authority.file}"
    eventually(lambda: plain.client().set("k", "v"))
    eventually(lambda: "leader in term" in secured.text(), what=secured.text)
    run("import", f"redis://{plain.addr}", "--to", where)
    plain.client().flushall()
    run("import", where, "--to", plain.addr)
    assert plain.client().get("k") == "v"
    run("backup", where, str(tmp_path / "tls.backup"))
    assert f"use rediss://{secured.addr}" in run("status", secured.addr, status=1)
