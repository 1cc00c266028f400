"""The example projects under the servers that people use."""

import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count, product
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import (
    alive,
    children_of,
    eventually,
    free_port,
)
from tests.e2e.web_servers import (
    ENVIRONMENT,
    EXAMPLES,
    NO_ANSWER,
    UVICORN_HEALTH_CHECK,
    WALLET,
    WebServer,
)

GUNICORN_HOOKS = """
def post_worker_init(worker):
    worker.log.info("worker has booted")
"""


def has_crashed(output: str) -> bool:
    """Whether there is a traceback other than that of a command's first exception."""
    return "Traceback" in re.sub(r"' failed\n *Traceback", "", output)


Serve = Callable[..., WebServer]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Serve]:
    """Makes servers for a copy of an example, which tests may edit."""
    made: list[WebServer] = []

    def make(example: str | Path, command: str, nid: str = "1") -> WebServer:
        if (EXAMPLES / example).is_dir():
            shutil.copytree(EXAMPLES / example, tmp_path, dirs_exist_ok=True)
        else:
            shutil.copy(EXAMPLES / example, tmp_path)
        made.append(WebServer(tmp_path, command, nid))
        return made[-1]

    yield make
    for server in made:
        if server.process is not None and server.process.poll() is None:
            server.stop(signal.SIGKILL)


@pytest.mark.parametrize(
    ("project", "command"),
    [("conduit", "-m pytest -q"), ("django-polls", "manage.py test")],
)
def test_a_project_passes_its_own_tests_without_the_variable(
    project: str, command: str, tmp_path: Path
) -> None:
    folder = shutil.copytree(EXAMPLES / project, tmp_path / project)
    done = subprocess.run(
        [sys.executable, *command.split()],
        cwd=folder,
        env=ENVIRONMENT,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert " passed" in done.stdout or "Ran 2 tests" in done.stderr


def vote(server: WebServer, times: int) -> list[int]:
    """Vote from several threads, and return the totals in the answers."""

    def once(_: int) -> int:
        status, poll = server.ask("POST", "/polls/1/votes", "choice=soup")
        assert status == 200, server.output.read_text()
        return int(poll["votes"]["soup"])

    with ThreadPoolExecutor(6) as pool:
        return sorted(pool.map(once, range(times)))


def open_poll(server: WebServer) -> None:
    server.start()
    server.wait_for("/polls/1", 404)
    assert server.ask("POST", "/polls", "question=Lunch&choice=soup&choice=salad")[0] == 201


def await_boots(server: WebServer, total: int) -> None:
    """Wait until gunicorn has booted this many workers, counting those that it has replaced.

    A new worker has its master's signal handlers until it installs its own, which gevent's patching
    delays. A SIGTERM in that time is lost, and the master waits 30 s for the worker to exit.
    """
    output = server.output.read_text
    eventually(lambda: output().count("worker has booted") == total, what=output)


@pytest.mark.parametrize(
    "flags",
    [
        pytest.param("-k gevent", marks=pytest.mark.long),
        pytest.param("-k gevent --preload", marks=pytest.mark.long),
        pytest.param("--threads 4", marks=pytest.mark.long),
    ],
)
def test_the_workers_of_gunicorn_count_together(serve: Serve, flags: str) -> None:
    server = serve("django-polls", f"-m gunicorn polls.wsgi -w 3 -b 127.0.0.1:PORT {flags}")
    (server.folder / "gunicorn.conf.py").write_text(GUNICORN_HOOKS)
    open_poll(server)
    await_boots(server, 3)
    assert vote(server, 60) == [*range(1, 61)]
    assert server.process is not None
    owner, workers = server.owner(), set(children_of(server.process.pid))
    assert (owner == server.process.pid) == ("--preload" in flags)
    server.process.send_signal(signal.SIGHUP)  # replaces all workers
    eventually(lambda: sum(map(alive, workers)) == ("--preload" in flags))  # consensus stays
    await_boots(server, 6)
    assert vote(server, 60) == [*range(61, 121)]
    server.stop(signal.SIGTERM)
    text = server.output.read_text()
    assert server.process.returncode == 0 and "] stopped\n" in text, text
    assert not (has_crashed(text) or re.search("ERROR|Warning|was sent SIG", text)), text


def reload(server: WebServer, file: str, old: str, new: str) -> None:
    """Edit a file, and wait until the node is in a new process."""
    owner, path = server.owner(), server.folder / file
    text = path.read_text().replace(old, new)
    changed = count(int(path.stat().st_mtime) + 1)

    def has_ended() -> bool:
        if alive(owner):  # the reloader may not have seen the file yet, so we go on changing it
            os.utime(path, (at := next(changed), at))
        return not alive(owner)

    path.write_text(text)
    eventually(has_ended, what=server.output.read_text, poll_seconds=0.2)


@pytest.mark.long
def test_runserver_reloads_the_machine(serve: Serve) -> None:
    server = serve("django-polls", "manage.py runserver PORT")
    open_poll(server)
    assert vote(server, 2) == [1, 2]
    reload(server, "polls/state.py", "there is no poll", "nobody has made poll")
    server.wait_for("/polls/1", 200)
    assert server.ask("GET", "/polls/2") == (404, {"detail": "nobody has made poll 2"})
    assert vote(server, 1) == [3]
    server.stop(signal.SIGINT)
    assert not has_crashed(server.output.read_text()), server.output.read_text()


def test_flask_takes_the_node_from_its_reloader(serve: Serve) -> None:
    server = serve("counter.py", "-m flask --app counter run --debug --port PORT")
    server.start()
    server.wait_for("/", 200)
    assert server.process is not None and server.owner() != server.process.pid
    reload(server, "counter.py", "visit {", "guest {")
    server.wait_for("/missing", 404)
    assert server.ask("GET", "/") == (200, "guest 2")
    server.stop(signal.SIGINT)
    assert not has_crashed(server.output.read_text()), server.output.read_text()


LIFESPAN = """
import asyncio, os
from fastapi import FastAPI
from pyraft_fast import raft

class Gate:
    name = "gate"
    facts = dict

    async def start(self, node):
        while os.path.exists("closed"):
            await asyncio.sleep(0.05)

    async def stop(self):
        pass

node = raft.make_default_node(variable="NODE")
node.settings.services = [Gate()]
node.worker.handler["release"] = [lambda node, words: "first release", "r", 0, 0]
app = FastAPI(lifespan=node.lifespan)
app.get("/")(lambda: str(node.request("release")))
"""


@pytest.mark.parametrize("flag", ["", "--dedicated"])
def test_a_server_that_waits_for_members_names_them_and_can_be_stopped(
    serve: Serve, flag: str
) -> None:
    server = serve("counter.py", "-m uvicorn app:app --port PORT")
    (server.folder / "app.py").write_text(LIFESPAN)
    absent = f"127.0.0.1:{free_port()}"
    server.start(f"-e 2/{absent} {flag}")
    output = server.output.read_text
    eventually(lambda: f"still waiting for node 2 at {absent}" in output(), what=output)
    assert "startup complete" not in output()
    server.stop(signal.SIGINT)
    assert not has_crashed(output()), output()


@pytest.mark.parametrize("flag", ["", pytest.param("--dedicated", marks=pytest.mark.long)])
def test_a_stop_during_the_workers_imports_ends_the_server(serve: Serve, flag: str) -> None:
    server = serve("counter.py", "-m uvicorn app:app --port PORT --workers 2")
    # Each worker goes on only when the master has passed the signal on.
    (server.folder / "app.py").write_text(
        "import os, signal, time\n"
        "open(f'importing-{os.getpid()}', 'w').close()\n"
        "while not signal.getsignal(signal.SIGTERM).__self__.should_exit:\n"
        f"    time.sleep(0.01)\n{LIFESPAN}"
    )
    server.start(f"-e 2/127.0.0.1:{free_port()} {flag}")
    output = server.output.read_text
    eventually(lambda: len([*server.folder.glob("importing-*")]) == 2, what=output)
    server.stop(signal.SIGTERM)
    assert output().count("Application shutdown complete") == 2, output()
    assert not has_crashed(output()), output()


@pytest.mark.long
@pytest.mark.parametrize("flag", ["", "--dedicated"])
def test_the_workers_of_a_reload_do_not_wait_for_the_node(serve: Serve, flag: str) -> None:
    command = f"-m uvicorn app:app --port PORT --workers 2 {UVICORN_HEALTH_CHECK}"
    server = serve("counter.py", command)
    (server.folder / "app.py").write_text(LIFESPAN)
    server.start(flag)
    output = server.output.read_text
    eventually(lambda: output().count("startup complete") == 2, what=output)
    (server.folder / "closed").touch()
    (server.folder / "app.py").write_text(LIFESPAN.replace("first", "second"))
    server.process.send_signal(signal.SIGHUP)
    eventually(lambda: output().count("startup complete") == 4, what=output)
    (server.folder / "closed").unlink()
    eventually(lambda: output().count("Finished server process") == 2, what=output)
    assert server.ask("GET", "/") == (200, "second release")


class WalletClients:
    """Clients of the wallet. They repeat a transfer until it is answered, but never a deposit."""

    def __init__(self, servers: list[WebServer]) -> None:
        self.servers = servers
        self.is_over = threading.Event()
        self.transfers: list[dict[str, Any]] = []
        self.deposits: list[int | None] = []  # the balance in each answer, or None without one

    def send(self, rng: random.Random, method: str, path: str, body: Any) -> tuple[int, Any]:
        """Status 0 means that the request may or may not have taken effect."""
        while True:
            try:
                status, answer = rng.choice(self.servers).ask(method, path, body)
            except ConnectionRefusedError:
                continue
            except NO_ANSWER:
                return 0, None
            return (0, None) if status == 503 else (status, answer)

    def run(self, client: int) -> None:
        rng = random.Random(client)
        for number in count():
            if self.is_over.is_set():
                return
            source, target = rng.sample("abc", 2)
            transfer = {"source": source, "target": target, "cents": rng.randint(1, 9)}
            statuses = [0]
            while not statuses[-1]:
                statuses.append(self.send(rng, "PUT", f"/transfers/{client}-{number}", transfer)[0])
            assert statuses == [0, 201] or (len(statuses) > 2 and statuses[-1] in (200, 201))
            self.transfers.append(transfer)
            status, account = self.send(rng, "POST", "/accounts/tips/deposits", {"cents": 1})
            assert status in (0, 200)
            self.deposits.append(account and account["cents"])


@pytest.mark.long
def test_the_wallet_loses_and_doubles_nothing_when_workers_and_the_leader_die(serve: Serve) -> None:
    command = "-m uvicorn wallet:app --workers 2 --port PORT --no-access-log"
    servers = {nid: serve(WALLET, command, nid) for nid in "123"}
    members = "-e " + ",".join(f"{nid}/127.0.0.1:{one.node_port}" for nid, one in servers.items())
    for server in servers.values():
        server.start(members)

    def workers_of(server: WebServer) -> set[int]:
        """Wait until two live workers have answered."""
        seen: set[int] = set()

        def has_two() -> bool:
            with ThreadPoolExecutor(4) as pool, contextlib.suppress(*NO_ANSWER):
                for _, status in pool.map(lambda _: server.ask("GET", "/status"), range(4)):
                    seen.add(status["worker"])
            return sum(map(alive, seen)) == 2

        eventually(has_two, what=server.output.read_text)
        return set(filter(alive, seen))

    def leader() -> WebServer:
        return servers[eventually(lambda: servers["1"].ask("GET", "/status")[1]["leader"])]

    for name, server in zip("abc", servers.values(), strict=True):
        workers_of(server)
        assert server.ask("POST", f"/accounts/{name}/deposits", {"cents": 10**6})[0] == 200
    load = WalletClients([*servers.values()])
    with ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(load.run, client) for client in range(8)]

        def progress() -> None:
            goal = len(load.transfers) + 100
            eventually(lambda: len(load.transfers) > goal or any(one.done() for one in clients))

        try:
            for kills_leader, kills_owner in (True, True), (False, True), (True, False):
                progress()
                server = leader()
                if not kills_leader:
                    server = next(one for one in servers.values() if one is not server)
                (relayed,) = workers_of(server) - {server.owner()}
                victim = server.owner() if kills_owner else relayed
                os.kill(victim, signal.SIGKILL)
                progress()
                assert victim not in workers_of(server)
            server = leader()
            server.stop(signal.SIGKILL)
            progress()
            server.start(members)
            workers_of(server)
            progress()
        finally:
            load.is_over.set()
        for client in clients:
            client.result()

    balances = Counter(dict.fromkeys("abc", 10**6))
    for transfer in load.transfers:
        balances[transfer["source"]] -= transfer["cents"]
        balances[transfer["target"]] += transfer["cents"]
    answered = [cents for cents in load.deposits if cents is not None]
    assert len(set(answered)) == len(answered)
    for server in servers.values():
        found = {name: server.ask("GET", f"/accounts/{name}")[1]["cents"] for name in balances}
        assert found == balances
        tips = server.ask("GET", f"/accounts/tips/reaches/{max(answered)}")[1]["cents"]
        assert len(answered) <= tips <= len(load.deposits)
        assert not has_crashed(server.output.read_text()), server.output.read_text()


EDITS = [  # each release edits the one before it
    {},
    {"there is no": "nobody has made", "return account\n": "return self.account(account.name)\n"},
    {
        "import Annotated\n": "import Annotated\nfrom uuid import UUID, uuid4\n",
        "    name: str\n": "    name: str\n    id: UUID = Field(default_factory=uuid4)\n",
    },
]


@pytest.mark.long
def test_three_releases_of_the_wallet_are_deployed_and_taken_back_under_load(serve: Serve) -> None:
    command = "-m uvicorn wallet:app --port PORT --no-access-log"
    servers = [serve(WALLET, command, nid) for nid in "123"]
    members = "-e " + ",".join(f"{one.nid}/127.0.0.1:{one.node_port}" for one in servers)
    ledger, releases = servers[0].folder / "ledger.py", []
    for edits in EDITS:
        releases.append(releases[-1] if releases else ledger.read_text())
        for old, new in edits.items():
            assert old in releases[-1]
            releases[-1] = releases[-1].replace(old, new)
    for server in servers:
        server.start(members)
    for server in servers:
        server.wait_for("/accounts/a", 404)
    gates, is_over = {one: threading.Lock() for one in servers}, threading.Event()
    cents, ids, done = Counter[str](), dict[str, str](), Counter[WebServer]()

    def deposit(server: WebServer, name: str) -> None:
        status, account = server.ask("POST", f"/accounts/{name}/deposits", {"cents": 1})
        cents[name] += 1
        assert (status, account.get("cents")) == (200, cents[name]), account
        assert "id" not in account or ids.setdefault(name, account["id"]) == account["id"]

    def load(server: WebServer) -> None:
        while not is_over.wait(0.001):
            with gates[server]:  # as a load balancer drains a server before it stops
                for number in (done[server] // 3, random.randint(0, done[server] // 3)):
                    deposit(server, f"{server.nid}-{number}")
                done[server] += 1

    def has_passed(server: WebServer, goal: int) -> bool:
        return done[server] > goal or any(one.done() for one in clients)

    with ThreadPoolExecutor(3) as pool:
        clients = [pool.submit(load, server) for server in servers]
        try:
            for release, server in product((1, 2, 1, 0, 2), servers):
                with gates[server]:
                    server.stop(signal.SIGTERM)
                    ledger.write_text(releases[release])
                    server.start(members)
                    server.wait_for("/accounts/a", 404)
                eventually(partial(has_passed, server, done[server] + 20))
        finally:
            is_over.set()
        for client in clients:
            client.result()
    assert ids
    for name in [*cents]:
        deposit(random.choice(servers), name)
    assert not any(has_crashed(one.output.read_text()) for one in servers)
