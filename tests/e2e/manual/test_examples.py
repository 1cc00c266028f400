"""Every example runs on three nodes, does its work, and survives when the leader is killed."""

import http.server
import json
import os
import select
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast.client import Client
from pyraft_fast.ready import Locks
from tests.e2e.cluster import PATIENT, ROOT, WAIT_SECONDS, Cluster, Node, eventually, free_port

EXAMPLES = ROOT / "examples"


class CountingServer(threading.Thread):
    """A web server on loopback that counts its visitors."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.visits = 0
        site = self

        class Page(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                site.visits += 1
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        self.server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Page)
        self.port = self.server.server_address[1]

    def run(self) -> None:
        self.server.serve_forever(poll_interval=0.05)

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()


@pytest.fixture
def site() -> Iterator[CountingServer]:
    made = CountingServer()
    made.start()
    yield made
    made.close()


def started(tmp_path: Path, name: str, *flags: str) -> Cluster:
    made = Cluster(tmp_path, 3, program=(str(EXAMPLES / name),))
    try:
        return made.start(*flags)
    except BaseException:
        made.cleanup()
        raise


def await_line(cluster: Cluster, line: str) -> None:
    """Wait until the current leader, whichever node that is, has printed `line`."""
    eventually(lambda: line in cluster.leader().text(), what=cluster.tails)


def connected(port: int) -> socket.socket:
    """Connect to an example's own port, which opens only after its node has started."""
    return eventually(lambda: socket.create_connection(("127.0.0.1", port), WAIT_SECONDS))


@pytest.fixture
def ended() -> Iterator[list[Cluster]]:
    made: list[Cluster] = []
    yield made
    for cluster in made:
        cluster.cleanup()


def test_every_example_is_tested() -> None:
    tested = {
        "cas.py", "counter.py", "flags.py", "locks.py", "orders.py", "ping_monitor.py",
        "plain_node.py", "scheduler.py", "session_checker.py", "url_checker.py", "with_lock.py",
        "limiter_and_queue.py",  # in test_node_call.py
    }  # fmt: skip
    assert {path.name for path in EXAMPLES.glob("*.py")} == tested


def test_the_plain_node_example_survives_its_leader(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "plain_node.py")
    ended.append(cluster)
    leader = cluster.leader()
    with leader.client() as client:
        client.set("key", "value")
    leader.kill()
    survivor = cluster.leader()
    with survivor.client() as client:
        assert client.get("key") == "value"
    assert survivor.stop() == 0


def test_url_checker_runs_on_the_leader_and_moves(
    tmp_path: Path, ended: list[Cluster], site: CountingServer
) -> None:
    cluster = started(tmp_path, "url_checker.py", "--every", "0.2", *PATIENT)
    ended.append(cluster)
    leader, follower = cluster.leader(), cluster.follower()
    with leader.client() as client:
        client.set("url_good", f"http://127.0.0.1:{site.port}/")
        client.set("url_bad", f"http://127.0.0.1:{free_port()}/")
    eventually(lambda: "url url_good is ok" in leader.text(), what=leader.text)
    eventually(lambda: "url url_bad is bad" in leader.text(), what=leader.text)
    assert "url url_good" not in follower.text()
    with follower.client() as client:
        eventually(lambda: client.get("state_url_good") == "ok")
        eventually(lambda: client.get("state_url_bad") == "bad")
        with pytest.raises(redis.ResponseError, match="there is a newer leader"):
            client.execute_command("found", 0, "url_good", "bad")
        assert client.get("state_url_good") == "ok"
    leader.kill()
    heir = cluster.leader()
    visits = site.visits
    eventually(lambda: "url url_good is ok" in heir.text(), what=heir.text)
    eventually(lambda: site.visits > visits)


def test_url_checker_never_runs_twice_on_a_node(
    tmp_path: Path, ended: list[Cluster], site: CountingServer
) -> None:
    every = 1.0
    cluster = started(tmp_path, "url_checker.py", "--every", str(every))
    ended.append(cluster)
    leader, follower = cluster.leader(), cluster.follower()
    with leader.client() as client:
        client.set("url_page", f"http://127.0.0.1:{site.port}/")

    def has_taken_over(taker: Node) -> bool:
        """Ask for a transfer if one is still needed. A stall makes the leader give it up."""
        if cluster.leader() is taker:
            return True
        with taker.client() as client:
            client.execute_command("raft", "transfer", taker.nid)
        return False

    def visits() -> list[int]:
        """Counted by node, since a deposed leader may still finish a visit."""
        return [node.text().count("url url_page is ok") for node in cluster.nodes]

    for taker in (follower, leader) * 3:
        eventually(lambda node=taker: has_taken_over(node), what=cluster.tails, poll_seconds=0.01)
    eventually(lambda: site.visits)
    began, before = time.monotonic(), visits()
    eventually(lambda: any(now - then >= 4 for now, then in zip(visits(), before, strict=True)))
    assert time.monotonic() - began > 2.5 * every, "four visits of one thread"


def test_the_session_checker_moves_to_the_next_leader(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "session_checker.py", "--every", "0.2")
    ended.append(cluster)
    leader = cluster.leader()
    with leader.client() as client:
        client.set("session_ann", int(time.time()))
        client.set("session_bob", int(time.time()) - 3600)
    await_line(cluster, "session session_ann is ok")
    await_line(cluster, "session session_bob is EXPIRED")
    cluster.leader().kill()
    await_line(cluster, "session session_bob is EXPIRED")


def test_cas_has_one_winner_and_keeps_it(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "cas.py")
    ended.append(cluster)
    answers: list[tuple[str, str]] = []

    def grab(port_index: int) -> None:
        with cluster.nodes[port_index].client() as client:
            name = f"client{port_index}"
            answers.append((name, client.execute_command("cas", "owner", "none", name)))

    threads = [threading.Thread(target=grab, args=(n,)) for n in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    winners = [name for name, answer in answers if answer == "none"]
    assert len(winners) == 1, answers
    assert {answer for _, answer in answers} == {"none", winners[0]}
    cluster.leader().kill()
    with cluster.leader().client() as client:
        assert client.get("owner") == winners[0]
        assert client.execute_command("cas", "owner", winners[0], "next") == winners[0]
        assert client.execute_command("cas", "missing", "x", "y") is None
        with pytest.raises(Exception, match="wrong number of arguments"):
            client.execute_command("cas", "owner")


def test_ping_monitor_votes_and_decides(
    tmp_path: Path, ended: list[Cluster], site: CountingServer
) -> None:
    targets = f"127.0.0.1:{site.port},127.0.0.1:{free_port()}"
    cluster = started(
        tmp_path, "ping_monitor.py", "--targets", targets, "--every", "0.2", "--fails", "2"
    )
    ended.append(cluster)
    bad = targets.split(",")[1]
    await_line(cluster, f"target {bad} is DOWN")
    with cluster.follower().client() as client:  # the leader does not wait for the last vote
        eventually(lambda: set(client.hgetall(f"hc_{bad}")) == {"1", "2", "3"})
    cluster.leader().kill()
    await_line(cluster, f"target {bad} is DOWN")
    assert f"target 127.0.0.1:{site.port} is DOWN" not in cluster.leader().text()


# The node's flags go into an environment variable, because the web server owns the command line.
WITH_VARIABLE = """
import os, sys
at = sys.argv.index("-i")
os.environ["NODE"] = " ".join(sys.argv[at:])
os.execv(sys.argv[1], sys.argv[1:at])
"""


def started_in_web_servers(tmp_path: Path, *server: str) -> tuple[Cluster, list[str]]:
    """Start three nodes inside web servers. Returns the cluster and the servers' addresses."""
    made = Cluster(tmp_path, 3)
    sites = [f"127.0.0.1:{free_port()}" for _ in made.nodes]
    for node, site in zip(made.nodes, sites, strict=True):
        node.launcher = [sys.executable, "-c", WITH_VARIABLE]
        node.program = [word.replace("ADDRESS", site).replace("PORT", site[10:]) for word in server]
        node.env = {"PYTHONPATH": f"{ROOT}:{EXAMPLES}"}
    try:
        made.start()
        for site in sites:
            connected(int(site.partition(":")[2])).close()
        return made, sites
    except BaseException:
        made.cleanup()
        raise


def ask(url: str, method: str = "GET") -> str:
    with urllib.request.urlopen(urllib.request.Request(f"http://{url}", method=method)) as answer:
        return answer.read().decode().strip()


def test_orders_are_shipped_by_whoever_leads(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster, sites = started_in_web_servers(
        tmp_path, "-m", "uvicorn", "orders:app", "--port", "PORT"
    )
    ended.append(cluster)

    def is_shipped(site: str, name: str) -> bool:
        return ask(f"{site}/orders/{name}") == "true"

    def times_said(name: str) -> int:
        """The leader prints its line only after the order is recorded as shipped."""
        return sum(node.text().count(f"ships {name}") for node in cluster.nodes)

    assert ask(f"{sites[0]}/orders/a?item=pen", "PUT") == "true"
    assert ask(f"{sites[1]}/orders/a?item=ink", "PUT") == "false"
    eventually(lambda: is_shipped(sites[2], "a") and times_said("a"))
    assert not is_shipped(sites[2], "b")
    with pytest.raises(urllib.error.HTTPError, match="422") as refused:
        ask(f"{sites[2]}/orders/b", "PUT")
    refused.value.close()  # the error holds the connection
    leader = cluster.leader()
    leader.kill()
    site = sites[cluster.nodes.index(cluster.leader())]
    assert ask(f"{site}/orders/b?item=ink", "PUT") == "true"
    eventually(lambda: is_shipped(site, "b") and times_said("b"))
    assert (times_said("a"), times_said("b")) == (1, 1)
    leader = cluster.leader()
    leader.stop()  # uvicorn exits with the signal that it received
    assert "] stopped\n" in leader.text()


def test_jobs_go_on_with_the_nodes_that_live(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "scheduler.py")
    ended.append(cluster)

    def runs() -> list[str]:
        return [
            line for node in cluster.nodes for line in node.text().splitlines() if "hello" in line
        ]

    with cluster.follower().client() as client:
        assert client.execute_command("schedule.every", "greet", "1", "hello") == 1
    eventually(lambda: len(runs()) >= 2, what=cluster.tails)
    killed = cluster.leader()
    killed.kill()
    before = len(runs())
    eventually(lambda: len(runs()) >= before + 3, what=cluster.tails)
    done = runs()
    # The killed node may have printed its last run without marking it as done.
    for line in [line for line in killed.text().splitlines() if "hello" in line][-1:]:
        done.remove(line)
    assert len(set(done)) == len(done), "a run that was done came again"
    assert cluster.leader().stop() == 0


def test_the_lock_example_runs_one_command_at_a_time(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "locks.py")
    ended.append(cluster)
    nodes, diary = ",".join(node.addr for node in cluster.nodes), tmp_path / "diary"
    work = f"echo in >> {diary}; sleep 0.2; echo out >> {diary}; exit 3"
    command = [sys.executable, EXAMPLES / "with_lock.py", nodes, "backup", "sh", "-c", work]
    programs = [
        subprocess.Popen(command, env={**os.environ, "PYTHONPATH": str(ROOT)}) for _ in range(5)
    ]
    eventually(diary.exists)
    cluster.leader().kill()
    assert [program.wait(60) for program in programs] == [3] * 5
    assert diary.read_text().split() == ["in", "out"] * 5


@pytest.mark.parametrize("is_stopped", [True, False])
def test_the_lock_example_ends_its_command_when_stopped_or_without_the_lock(
    tmp_path: Path, ended: list[Cluster], is_stopped: bool
) -> None:
    cluster = started(tmp_path, "locks.py")
    ended.append(cluster)
    leader, work = cluster.leader(), "sleep 50 & echo in; wait"
    command = [sys.executable, EXAMPLES / "with_lock.py", leader.addr, "backup", "sh", "-c", work]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    with (
        subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as program,
        Client(leader.addr) as client,
    ):
        assert program.stdout.readline() == b"in\n"
        if is_stopped:
            program.terminate()
        else:
            client[Locks].release("backup", client[Locks].holder("backup").owner)
        program.communicate(timeout=30)  # `sleep` would keep the pipe open
        assert program.returncode == (143 if is_stopped else 1)
        assert client[Locks].holder("backup") is None


def test_the_lock_example_takes_its_command_along_when_killed_or_suspended(
    tmp_path: Path, ended: list[Cluster]
) -> None:
    cluster = started(tmp_path, "locks.py")
    ended.append(cluster)
    example = [sys.executable, EXAMPLES / "with_lock.py", cluster.leader().addr]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    for number in (signal.SIGKILL, signal.SIGSTOP):
        pipe = tmp_path / number.name  # only the command and its child hold it open
        os.mkfifo(pipe)
        command = [*example, number.name, "sh", "-c", f"exec > {pipe}; sleep 20 & echo in; wait"]
        with subprocess.Popen(command, env=environment) as program, pipe.open("rb") as output:
            try:
                assert output.readline() == b"in\n"
                program.send_signal(number)
                assert select.select([output], [], [], 9)[0], "it outlived the lease"
            finally:
                program.kill()


def test_flags_are_told_to_all_who_are_connected(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster = started(tmp_path, "flags.py")
    ended.append(cluster)
    leader, follower = cluster.leader(), cluster.follower()
    with follower.client() as client:
        client.execute_command("config.set", "dark", "on")
        with connected(follower.port + 100) as watcher, watcher.makefile() as lines:
            assert json.loads(lines.readline()) == ["dark", "on"]
            client.execute_command("config.set", "dark", "off")
            assert json.loads(lines.readline()) == ["dark", "off"]
            leader.kill()
            cluster.leader()
            client.execute_command("config.remove", "dark")
            assert json.loads(lines.readline()) == ["dark", None]
            assert follower.stop() == 0
            assert not lines.readline()


def test_visits_are_counted_by_all_workers(tmp_path: Path, ended: list[Cluster]) -> None:
    cluster, sites = started_in_web_servers(
        tmp_path, "-m", "gunicorn", "--preload", "-w", "3", "-b", "ADDRESS", "counter:app"
    )
    ended.append(cluster)
    assert [ask(sites[number % 3]) for number in range(5)] == [f"visit {n}" for n in range(1, 6)]
    cluster.leader().kill()
    leader = cluster.leader()
    assert ask(sites[cluster.nodes.index(leader)]) == "visit 6"
    assert leader.stop() == 0
    assert "] stopped\n" in leader.text()
