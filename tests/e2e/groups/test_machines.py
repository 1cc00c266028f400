"""Under `--groups`, people stop, remove and recover a machine with all its groups."""

import os
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, eventually
from tests.e2e.groups.nodes import KEYS, ask, free_ports, tool

pytestmark = pytest.mark.process


def info(machine, group):
    with redis.Redis(machine.host, machine.port + 2 * group, socket_timeout=5) as client:
        return client.info("everything")


def wait_ready(*machines):
    def is_ready(machine):
        return len(ask(machine, "CLUSTER", "SLOTS")) == 2 and machine.is_ready()

    eventually(lambda: all(map(is_ready, machines)), 120, machines[0].text, 0.1)


@pytest.fixture
def machines(tmp_path, request):
    """Three machines with two groups, or as many as the test's parameter says."""
    count = getattr(request, "param", 3)
    made = [Node(str(n), tmp_path / str(n), free_ports(4)) for n in range(count)]
    try:
        for one in made:
            one.start("--groups", "2", "-e", ",".join(f"{one.nid}/{one.addr}" for one in made))
        wait_ready(*made)
        yield made
        assert not any("Traceback" in one.text() for one in made)
    finally:
        for one in made:
            one.cleanup()


@pytest.mark.long
def test_a_cluster_client_sees_no_error_in_a_rolling_restart(machines):
    is_over = threading.Event()

    def count():
        counts = dict.fromkeys(KEYS, 0)
        with Client(",".join(one.addr for one in machines)) as client:
            while not is_over.is_set():
                for key in KEYS:
                    counts[key] += 1
                    assert client.command("INCR", key) == counts[key]
        return counts["key0"]

    def set_and_get():
        seeds = [redis.cluster.ClusterNode(one.host, one.port) for one in machines]
        retry = redis.retry.Retry(redis.backoff.ConstantBackoff(0.1), 10)
        with redis.RedisCluster(startup_nodes=seeds, retry=retry, socket_timeout=20) as client:
            turn = 0
            while not is_over.is_set():
                turn += 1
                client.set(f"plain{turn % 30}", turn)
                assert int(client.get(f"plain{turn % 30}")) == turn
        return turn

    with ThreadPoolExecutor() as pool:
        loads = [pool.submit(count), pool.submit(set_and_get)]
        try:
            for machine in machines:
                eventually(lambda one=machine: ask(one, "RAFT", "SHUTDOWN"), what=machine.text)
                assert machine.process.wait(60) == 0
                wait_ready(machine.start())
        finally:
            is_over.set()
        assert all(load.result() > 1 for load in loads)


@pytest.mark.long
def test_a_machine_stays_while_another_group_needs_it_and_leaves_all_groups(machines):
    first, second, third = machines
    pid = info(third, 1)["process_id"]
    os.kill(pid, signal.SIGSTOP)
    try:
        eventually(lambda: not third.is_ready())
        eventually(lambda: "fail" in ask(second, "CLUSTER", "NODES"))
        with pytest.raises(redis.RedisError, match="group 1 runs on this host too"):
            ask(second, "RAFT", "SHUTDOWN")
    finally:
        os.kill(pid, signal.SIGKILL)
    wait_ready(third)  # its node of group 1 is started again
    assert "the other groups go on" in third.text()
    eventually(lambda: ask(first, "RAFT", "NODE", "REMOVE", third.nid, "ALL"))
    eventually(lambda: [info(first, group)["raft_voters"] for group in (0, 1)] == [[0, 1]] * 2)


@pytest.mark.long
def test_a_survivor_recovers_all_its_groups(machines):
    with Client(machines[0].addr) as client:
        for key in KEYS:
            client.command("SET", key, key)
        assert [client.command("GET", key) for key in KEYS] == KEYS
    survivor = machines[0]
    eventually(lambda: sum(info(survivor, group)["db0"]["keys"] for group in (0, 1)) == len(KEYS))
    for machine in machines:
        machine.stop()
    assert "[1] WERE LEFT" in tool("recover", "--dir", survivor.folder, "--dry-run").stdout
    done = tool("recover", "--dir", survivor.folder, "--all-groups", "--yes")
    assert done.returncode == 0 and "--groups 2" in done.stdout, done.stderr
    wait_ready(survivor.start("--groups", "2"))
    with Client(survivor.addr) as client:
        assert [client.command("GET", key) for key in KEYS] == KEYS


@pytest.mark.long
def test_a_recovered_machine_sends_no_client_to_the_old_majority(machines):
    survivor, *others = machines
    for machine in machines:
        machine.stop()
    assert tool("recover", "--dir", survivor.folder, "--all-groups", "--yes").returncode == 0
    wait_ready(*[machine.start("--groups", "2") for machine in others])
    wait_ready(survivor.start("--groups", "2"))
    with Client(survivor.addr) as client:
        for key in KEYS:
            client.command("SET", key, key)
    assert sum(info(survivor, group)["db0"]["keys"] for group in (0, 1)) == len(KEYS)


@pytest.mark.parametrize("machines", [1], indirect=True)
def test_a_cluster_goes_back_to_one_group(machines):
    (machine,) = machines
    with Client(machine.addr) as client:
        for key in KEYS:
            client.command("SET", key, key)
    with pytest.raises(redis.ResponseError, match="--remove 1"):
        ask(machine, "CLUSTER", "UNGROUP")
    assert tool("rebalance", machine.addr, "--remove", 1).returncode == 0
    eventually(lambda: "has been removed" in machine.text() and not info(machine, 1)["raft_ready"])
    assert machine.is_ready()
    with pytest.raises(redis.ResponseError, match="without --groups"):
        ask(machine, "CLUSTER", "UNGROUP")
    machine.stop()
    machine.start("--groups", "1")
    assert eventually(lambda: ask(machine, "CLUSTER", "UNGROUP")) == "OK"
    assert "group-1 in" in machine.text() and ask(machine, "MGET", *KEYS) == KEYS
    machine.stop()
    shutil.rmtree(machine.folder / "group-1")
    machine.start()
    assert eventually(lambda: ask(machine, "MGET", *KEYS)) == KEYS
    assert ask(machine, "EVAL", "return redis.call('mget', 'key1', 'key2')", 0) == KEYS[1:3]
    machine.stop()
    wait_ready(machine.start("--groups", "2"))
