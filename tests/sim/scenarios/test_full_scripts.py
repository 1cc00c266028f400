"""A script on a full node is judged by what it calls, and every node reaches the same verdict."""

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._store.footprint import Footprint

ALIAS = "local rcall = redis.call\n"
PUSH = "return redis.call('RPUSH', 'jobs', 'x')"


@pytest.fixture
def full(cluster, monkeypatch):
    """A client of a follower that is full, while the other nodes have room."""
    monkeypatch.setattr(Footprint, "used_bytes", lambda _: 10 * MIB)
    client = cluster.client(cluster.follower())
    client.call("rpush", "jobs", "a", "b")
    client.call("config", "set", "maxmemory", "5mb")
    return client


def lengths(cluster, key):
    return {cluster.client(node).call("llen", key) for node in cluster.nodes}


def test_scripts_may_count_and_delete(cluster, full):
    assert full.call("eval", ALIAS + "return rcall('LLEN', 'jobs')", 0) == 2
    assert full.call("eval", ALIAS + "return rcall('DEL', 'jobs')", 0) == 1
    assert lengths(cluster, "jobs") == {0}


def test_a_first_write_that_grows_is_refused_on_all_nodes(cluster, full):
    assert full.send("eval", PUSH, 0).error.startswith("OOM")
    assert full.send("eval", "redis.call('PUBLISH', 'c', 1)\n" + PUSH, 0).error.startswith("OOM")
    full.call("multi")
    full.call("eval", PUSH, 0)
    assert str(full.call("exec")[0]).startswith("OOM")
    assert lengths(cluster, "jobs") == {2}
    assert cluster.client().call("eval", PUSH, 0) == 3
    cluster.kill(full.node)
    cluster.wait_ready(cluster.start(full.node))
    assert lengths(cluster, "jobs") == {3}


def test_a_script_that_has_written_is_not_left_half_done(cluster, full):
    assert full.call("eval", ALIAS + "return rcall('RPUSH', 'busy', rcall('LPOP', 'jobs'))", 0) == 1
    assert lengths(cluster, "busy") == {1}


def test_allow_oom_lifts_the_limit(cluster, full):
    assert full.call("eval", "#!lua flags=allow-oom\n" + PUSH, 0) == 3
    library = f"""#!lua name=jobs
        local function push() {PUSH} end
        redis.register_function('push', push)
        redis.register_function{{function_name='force', callback=push, flags={{'allow-oom'}}}}"""
    cluster.client().call("function", "load", library)
    assert full.send("fcall", "push", 0).error.startswith("OOM")
    assert full.call("fcall", "force", 0) == 4
