"""Sentinel clients find the leader, and find its successor when it is killed under writes."""

import fcntl
import json
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.sentinel import Sentinel

from tests.e2e.cluster import LOOPBACK, Cluster, eventually
from tests.e2e.redis_py import CLIENTS, VERSIONS

MODULES = Path(sys.prefix) / "clients" / "node"
PACKAGES = ("ioredis@6", "redis@6")

FIND = """
import contextlib, sys
with contextlib.suppress(ImportError):
    import setuptools  # brings distutils back, which redis-py 3.4.1 wants
from redis.sentinel import Sentinel
ports = list(map(int, sys.argv[1:]))
sentinel = Sentinel([("127.0.0.1", port) for port in ports], socket_timeout=10)
print(sentinel.discover_master("mymaster")[1], len(sentinel.discover_slaves("mymaster")))
assert sentinel.master_for("mymaster").set("found", 1)
assert sentinel.slave_for("mymaster").get("found") == b"1"
"""

# Writes numbers until it is told to stop, then prints the acknowledged ones.
IOREDIS = """
const Redis = require('ioredis');
const client = new Redis({name: 'mymaster', failoverDetector: true, maxRetriesPerRequest: 0,
  sentinels: process.argv.slice(1).map(port => ({host: '127.0.0.1', port: Number(port)})),
  sentinelRetryStrategy: () => 50, retryStrategy: () => 50});
"""
NODE_REDIS = """
const {createSentinel} = require('redis');
const client = createSentinel({name: 'mymaster', scanInterval: 200, maxCommandRediscovers: 100,
  sentinelRootNodes: process.argv.slice(1).map(port => ({host: '127.0.0.1', port: Number(port)}))});
const connected = client.connect();
"""
WRITE = """
client.on('error', () => {});
const sleep = ms => new Promise(done => setTimeout(done, ms));
const done = [];
let isOver = false;
process.stdin.on('data', () => { isOver = true; });
(async () => {
  if (typeof connected !== 'undefined') await connected;
  for (let n = 0; !isOver; n++) {
    try {
      await client.set('js:' + n, 'x');
      done.push(n);
      if (done.length % 10 === 0) console.log(done.length);
    } catch (error) { await sleep(20); }
  }
  console.log(JSON.stringify(done));
  process.exit(0);
})();
"""


def addresses(made: Cluster) -> list[tuple[str, int]]:
    return [(LOOPBACK, node.port) for node in made.nodes]


@pytest.mark.parametrize("version", VERSIONS)
def test_each_redis_py_finds_the_leader(three: Cluster, version: str) -> None:
    """It also finds both followers, eventually: on a busy machine one may seem to be down."""

    def found() -> list[str]:
        done = subprocess.run(
            [sys.executable, "-W", "ignore", "-c", FIND, *(str(node.port) for node in three.nodes)],
            env={**os.environ, "PYTHONPATH": str(CLIENTS / f"redis-{version}")},
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    eventually(lambda: found() == [str(three.leader().port), "2"], what=three.tails)


def test_writes_go_on_with_the_next_leader_and_listeners_hear_of_it(patient: Cluster) -> None:
    old = patient.leader()
    follower = patient.follower()
    ears = follower.client().pubsub(ignore_subscribe_messages=True)
    ears.subscribe("+switch-master")
    assert ears.get_message(timeout=10) is None  # consumes the confirmation

    sentinel = Sentinel(addresses(patient), socket_timeout=5, decode_responses=True)
    master = sentinel.master_for("mymaster")
    done: list[int] = []
    over = threading.Event()

    def write() -> None:
        number = 0
        while not over.is_set():
            number += 1
            try:
                master.set(f"n:{number}", "x")
                done.append(number)
            except redis.RedisError:
                continue  # the outcome is unknown, or there is no leader

    writer = threading.Thread(target=write)
    writer.start()
    try:
        eventually(lambda: len(done) > 50)
        old.kill()
        before = len(done)
        eventually(lambda: len(done) > before + 50, what="writes with the next leader")
    finally:
        over.set()
        writer.join(30)
    new = patient.leader()
    assert sentinel.discover_master("mymaster") == (LOOPBACK, new.port)
    told: Any = eventually(lambda: ears.get_message(timeout=1))
    assert told["data"] == f"mymaster {LOOPBACK} {old.port} {LOOPBACK} {new.port}"
    with new.client() as client:
        missing = [n for n in done if client.get(f"n:{n}") is None]
    assert not missing
    ears.close()


@pytest.fixture(scope="module")
def modules() -> Path:
    """The folder with the Node.js clients, which are installed once."""
    if shutil.which("npm") is None:
        pytest.skip("npm is not here")
    MODULES.mkdir(exist_ok=True)
    with (MODULES / "lock").open("w") as lock:  # tests run in parallel
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (MODULES / "done").exists():
            command = ["npm", "install", "--silent", "--no-audit", "--prefix", str(MODULES)]
            subprocess.run([*command, *PACKAGES], check=True, timeout=300)
            (MODULES / "done").touch()
    return MODULES / "node_modules"


@pytest.mark.long
@pytest.mark.parametrize("client", [IOREDIS, NODE_REDIS], ids=["ioredis", "node-redis"])
def test_clients_of_node_js_follow_the_leader(three: Cluster, modules: Path, client: str) -> None:
    old = three.leader()
    with subprocess.Popen(
        ["node", "-e", client + WRITE, *(str(node.port) for node in three.nodes)],
        env={**os.environ, "NODE_PATH": str(modules)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as program:
        assert program.stdout is not None
        assert program.stdin is not None
        try:
            # node-redis also prints its errors while there is no leader.
            counts = (int(line) for line in program.stdout if line.strip().isdigit())
            assert next(counts) == 10
            old.kill()
            assert [next(counts) for _ in range(30)][-1] == 310
            program.stdin.write("over\n")
            program.stdin.flush()
            last = next(line for line in program.stdout if line.startswith("["))
        finally:
            program.kill()
    with three.leader().client() as redis_client:
        missing = [n for n in json.loads(last) if redis_client.get(f"js:{n}") is None]
    assert not missing
