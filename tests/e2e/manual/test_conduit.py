"""The blog example changes its data under traffic."""

import contextlib
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import alive, connect, eventually
from tests.e2e.web_servers import ENVIRONMENT, EXAMPLES, UVICORN_HEALTH_CHECK, WebServer

CONDUIT = EXAMPLES / "conduit"
ARTICLES = 2000
START_SECONDS = 120  # three processes import the program, beside six that serve


def run(folder: Path, *words: str) -> str:
    done = subprocess.run(words, cwd=folder, env=ENVIRONMENT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def apply(folder: Path, change: str) -> None:
    run(folder, "patch", "-p1", "--fuzz=0", "-i", f"changes/{change}.diff")


def test_the_changes_fit_the_example(tmp_path: Path) -> None:
    shutil.copytree(CONDUIT, tmp_path, dirs_exist_ok=True)
    apply(tmp_path, "1-add")
    apply(tmp_path, "2-drop")


@pytest.mark.long
def test_the_example_passes_its_own_tests_after_each_change(tmp_path: Path) -> None:
    shutil.copytree(CONDUIT, tmp_path, dirs_exist_ok=True)
    for change in ("1-add", "2-drop"):
        apply(tmp_path, change)
        run(tmp_path, sys.executable, "-B", "-m", "pytest", "-q")


def test_the_application_does_not_start_without_a_secret(tmp_path: Path) -> None:
    shutil.copytree(CONDUIT, tmp_path, dirs_exist_ok=True)
    words, env = [sys.executable, "-c", "import conduit.app"], {**ENVIRONMENT, "JWT_SECRET": ""}
    done = subprocess.run(words, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == 1 and "export JWT_SECRET=" in done.stderr


class Server(WebServer):
    """A server with a copy of the code of its own, so that it can have another release."""

    def __init__(self, folder: Path, nid: str) -> None:
        shutil.copytree(CONDUIT, folder / nid)
        command = "-B -m uvicorn conduit.app:app --workers 2 --port PORT --no-access-log"
        super().__init__(folder / nid, f"{command} {UVICORN_HEALTH_CHECK}", nid)
        self.flags = ""
        self.in_rotation = threading.Lock()  # a load balancer drains a server before it stops
        state = self.folder / "conduit" / "state.py"  # so that the job outlasts a failover
        state.write_text(state.read_text().replace("STEP_ITEMS = 200", "STEP_ITEMS = 1"))

    def boot(self) -> None:
        self.output.write_text("")
        self.start(self.flags)

    def wait_for_workers(self) -> None:
        text = self.output.read_text
        eventually(lambda: text().count("startup complete") == 2, START_SECONDS, text)

    def deploy(self, change: str) -> None:
        with self.in_rotation:
            self.stop(signal.SIGTERM)
            assert "Traceback" not in self.output.read_text(), self.output.read_text()
            apply(self.folder, change)
            self.boot()
            self.wait_for_workers()

    def send(self, *words: str) -> Any:
        with connect(self.node_port) as client:
            return client.execute_command(*words)

    def is_leader(self) -> bool:
        with connect(self.node_port) as client:
            return bool(client.info("raft")["raft_role"] == "leader")

    def is_moving(self) -> bool:
        return "move bodies" in str(self.send("RAFT.TIMERS", "conduit.timers"))


class Traffic:
    """Users who never retry. Each knows the bodies of its own articles, and checks every answer."""

    def __init__(self, servers: list[Server], data: Path) -> None:
        self.servers = servers
        self.is_over = threading.Event()
        self.rounds = [0, 0, 0]  # by user
        self.bodies: list[dict[str, str]] = [{}, {}, {}]  # by user and slug
        for article in map(json.loads, (data / "articles.jsonl").read_text().splitlines()):
            if article["author_id"] <= len(self.bodies):
                self.bodies[article["author_id"] - 1][article["slug"]] = article["body"]

    def ask(self, method: str, path: str, body: Any = None, token: str = "") -> Any:
        while not (server := random.choice(self.servers)).in_rotation.acquire(timeout=0.01):
            continue
        try:
            status, answer = server.ask(method, f"/api{path}", body, token)
        finally:
            server.in_rotation.release()
        assert status in (200, 201, 204), (method, path, status, answer, server.output.read_text())
        return answer

    def check(self, slug: str, body: str) -> None:
        assert self.ask("GET", f"/articles/{slug}")["article"]["body"] == body, slug

    def run(self, user: int) -> None:
        login = {"email": f"user{user + 1}@example.org", "password": "password"}
        token = self.ask("POST", "/users/login", {"user": login})["user"]["token"]
        bodies = self.bodies[user]
        while not self.is_over.wait(0.02):
            text = f"text {self.rounds[user]} of {user}"
            edited, removed, untouched = random.sample(sorted(bodies), 3)
            article = {"title": "New", "description": "short", "body": text}
            slug = self.ask("POST", "/articles", {"article": article}, token)["article"]["slug"]
            self.ask("PUT", f"/articles/{edited}", {"article": {"body": text}}, token)
            bodies[slug] = bodies[edited] = text
            if self.rounds[user] % 3 == 0:
                self.ask("DELETE", f"/articles/{removed}", token=token)
                del bodies[removed]
            self.ask("POST", f"/articles/{slug}/comments", {"comment": {"body": text}}, token)
            self.ask("GET", "/articles/feed?limit=5", token=token)
            for checked in (slug, edited, untouched):
                self.check(checked, bodies[checked])
            self.rounds[user] += 1


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[Server]]:
    """Three servers with two workers each, and with the data of `generate.py`."""
    servers = [Server(tmp_path, nid) for nid in "123"]
    members = ",".join(f"{server.nid}/127.0.0.1:{server.node_port}" for server in servers)
    data, first = str(tmp_path / "data"), servers[0]
    try:
        for server in servers:
            server.flags = f"-e {members} --dedicated"
            server.boot()
        run(first.folder, sys.executable, "-B", "generate.py", data, f"--articles={ARTICLES}")
        for server in servers:
            server.wait_for_workers()
        shown = run(
            first.folder, sys.executable, "-B", "load.py", data, f"127.0.0.1:{first.node_port}"
        )
        assert "articles: 2,000 rows, 100%" in shown
        with connect(first.node_port) as client:
            assert client.config_get("raft-read-timeout") == {"raft-read-timeout": "5"}
        yield servers
    finally:
        for server in servers:
            if server.process is not None and server.process.poll() is None:
                server.stop(signal.SIGTERM)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_no_request_fails_while_the_bodies_move_and_the_leader_is_killed(
    servers: list[Server], tmp_path: Path
) -> None:
    traffic = Traffic(servers, tmp_path / "data")
    imported = sum(map(len, traffic.bodies))
    with ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as stack:
        stack.callback(traffic.is_over.set)
        users = [pool.submit(traffic.run, user) for user in range(3)]

        def let_traffic_flow() -> None:
            goal = max(traffic.rounds) + 3
            eventually(lambda: min(traffic.rounds) > goal or any(user.done() for user in users))
            for user in filter(lambda user: user.done(), users):
                user.result()

        for server in servers:
            let_traffic_flow()
            server.deploy("1-add")
        let_traffic_flow()

        # The server is not drained for this: its workers have requests in flight.
        leader = eventually(lambda: next(filter(Server.is_leader, servers), None))
        other, victim = next(server for server in servers if server is not leader), leader.owner()
        other.send("conduit.move_bodies")
        os.kill(victim, signal.SIGKILL)
        eventually(lambda: not alive(victim))
        assert eventually(lambda: [other.is_moving()]) == [True], "the job ended too early"
        eventually(lambda: not other.is_moving(), START_SECONDS)

        for server in servers:
            let_traffic_flow()
            server.deploy("2-drop")
        let_traffic_flow()
    for user in users:
        user.result()

    assert not any("which is no write" in server.output.read_text() for server in servers)
    for bodies in traffic.bodies:
        for slug, body in bodies.items():
            traffic.check(slug, body)
    count = ARTICLES - imported + sum(map(len, traffic.bodies))
    assert traffic.ask("GET", "/articles")["articlesCount"] == count
    address = f"127.0.0.1:{servers[0].node_port}"
    state = run(tmp_path, sys.executable, "-m", "pyraft_fast", "state", "conduit", "-a", address)
    assert f"bodies: dict[int, str], {count:,} items" in state
