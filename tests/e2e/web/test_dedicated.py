"""With `dedicated=True`, a new interpreter imports the program and runs its node.

test_untidy_application.py takes that process through reloads, kills and recycled workers.
"""

import contextlib
import os
import signal
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import WAIT_SECONDS, alive, connect, eventually
from tests.e2e.web_servers import WebServer

STATE = """
import os
from pyraft_fast import Machine, raft, write

class Shop(Machine):
    @write
    def price(self) -> int:
        return with_tax(100)

def make():
    return raft.make_default_node(variable="NODE", machines=[Shop])

{setup}

def with_tax(cents):
    return cents * 119 // 100
"""
MAIN = """
import state
{setup}
print("price", node.retrying(30).sync[state.Shop].price(), flush=True)
node.join()
"""
STARTS = "node = make()\nnode.start()"
WSGI = f"{STARTS}\napp = print"
GUNICORN = "-m gunicorn state:app -b 127.0.0.1:PORT"
Serve = Callable[..., WebServer]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Serve]:
    with contextlib.ExitStack() as undo:

        def make(
            state: str = STARTS,
            main: str = "node = state.node",
            command: str = "main.py",
            nid: str = "1",
        ) -> WebServer:
            (tmp_path / "state.py").write_text(STATE.format(setup=state))
            (tmp_path / "main.py").write_text(MAIN.format(setup=main))
            server = WebServer(tmp_path, command, nid)
            undo.callback(server.stop, signal.SIGKILL)
            return server

        yield make


def wait_for_output(server: WebServer, text: str, times: int = 1) -> str:
    output = server.output.read_text
    eventually(lambda: output().count(text) >= times, what=output)
    return output()


def has_sockets(server: WebServer) -> bool:
    return any(path.is_socket() for path in (server.folder / "n1").iterdir())


@pytest.mark.smoke
def test_the_process_has_the_whole_module_and_stops_before_its_program(serve: Serve) -> None:
    server = serve()
    server.start("--dedicated")
    wait_for_output(server, "price 119")
    assert server.owner() != server.process.pid
    server.process.send_signal(signal.SIGINT)
    server.process.wait(WAIT_SECONDS)
    assert not has_sockets(server)


@pytest.mark.parametrize(
    "state",
    [
        f"{STARTS}\nnode.wait_ready()\nnode.request('set', 'a', 1, strict=True)",
        f"{STARTS}\nimport multiprocessing\npool = multiprocessing.get_context('fork').Pool(1)",
    ],
    ids=["uses the node", "forks"],
)
def test_a_killed_process_is_replaced_whatever_the_import_does(serve: Serve, state: str) -> None:
    server = serve(state)
    server.start("--dedicated")
    wait_for_output(server, "price 119")
    first = server.owner()
    assert first != server.process.pid
    os.kill(first, signal.SIGKILL)
    eventually(lambda: server.owner() not in (first, server.process.pid))


def test_the_warning_about_a_main_script_says_what_to_write(serve: Serve) -> None:
    server = serve("", "node = state.make()\nnode.start()")
    server.start("--dedicated")
    assert "--dedicated-from MODULE:NAME" in wait_for_output(server, "price 119")
    assert server.owner() == server.process.pid
    server.stop(signal.SIGKILL)
    server.start("--dedicated-from state:make")
    wait_for_output(server, "price 119", times=2)
    assert server.owner() != server.process.pid


@pytest.mark.parametrize(
    ("state", "main", "reason"),
    [
        (f"os.mkdir('once')\n{STARTS}", "node = state.node", "raised FileExistsError"),
        (
            "node = make()\ndef begin():\n    node.start()",
            "node = state.node\nnode.worker.handler['late'] = [max, 'r', 0, 0]\nstate.begin()",
            "differs in the handler late",
        ),
    ],
    ids=["the import fails", "the import leaves something out"],
)
def test_a_node_that_cannot_be_imported_runs_in_the_worker(
    serve: Serve, state: str, main: str, reason: str
) -> None:
    server = serve(state, main)
    server.start("--dedicated")
    assert reason in wait_for_output(server, "price 119")
    assert server.owner() == server.process.pid


FACTORY = """
import fastapi
{outside}
def create(cents=7):
    global with_tax
    with_tax = lambda _: cents
    {inside}
    return fastapi.FastAPI(lifespan=node.lifespan)
"""
UVICORN_FACTORY = "-m uvicorn --factory state:create --port PORT"


@pytest.mark.parametrize(
    ("outside", "inside", "command", "is_dedicated"),
    [
        ("node = make()", "node.start()", GUNICORN.replace("app", "create()"), True),
        (STARTS, "", GUNICORN.replace("app", "create()"), True),
        ("node = make()", "node.start()", GUNICORN.replace("app", "create(7)"), False),
        ("node = make()", "", UVICORN_FACTORY, True),
        ("", "node = make()", UVICORN_FACTORY, True),
    ],
)
def test_commands_see_what_the_factory_has_set_up(
    serve: Serve, outside: str, inside: str, command: str, is_dedicated: bool
) -> None:
    server = serve(FACTORY.format(outside=outside, inside=inside), command=command)
    server.start("--dedicated")
    wait_for_output(server, "works through the node" if is_dedicated else "passes arguments")

    def price() -> int:
        with connect(server.node_port) as client:
            return client.execute_command("shop.price")

    assert eventually(price) == 7


def test_the_worker_learns_why_the_node_cannot_start(serve: Serve) -> None:
    server = serve()
    with socket.create_server(("127.0.0.1", server.node_port)):
        server.start("--dedicated")
        assert server.process.wait(WAIT_SECONDS) == 1
    last_line = server.output.read_text().splitlines()[-1]
    assert "StartError" in last_line and str(server.node_port) in last_line


def test_the_shutdown_command_stops_the_node_in_all_workers(serve: Serve) -> None:
    server = serve()
    server.start("--dedicated")
    wait_for_output(server, "price 119")
    pid = server.owner()
    with connect(server.node_port) as client:
        client.shutdown()
    assert server.process.wait(WAIT_SECONDS) == 0
    eventually(lambda: not alive(pid))


def test_the_process_ends_with_a_killed_server_although_workers_remain(serve: Serve) -> None:
    state = "import fastapi\nnode = make()\napp = fastapi.FastAPI(lifespan=node.lifespan)"
    server = serve(state, command="-m uvicorn state:app --workers 2 --port PORT")
    server.start("--dedicated")
    wait_for_output(server, "startup complete", times=2)
    pid = server.owner()
    server.process.kill()
    eventually(lambda: not alive(pid))
    wait_for_output(server, "has ended with its server", times=2)
    assert not has_sockets(server)


@pytest.mark.long
def test_a_new_server_waits_for_the_process_of_the_last_one(serve: Serve) -> None:
    slow_stop = "import time\nnode.worker.handler['on_shutdown'] = lambda _: time.sleep(4.5)"
    server = serve(f"{WSGI}\n{slow_stop}", command=GUNICORN)
    server.start("--dedicated")
    wait_for_output(server, "works through the node")
    server.process.terminate()
    server.process.wait(WAIT_SECONDS)
    server.start("--dedicated")
    assert "in use" not in wait_for_output(server, "works through the node", times=2)


@pytest.mark.long
def test_a_leader_hands_over_when_its_last_worker_leaves(serve: Serve) -> None:
    servers = [serve(WSGI, command=GUNICORN, nid=nid) for nid in "12"]
    members = ",".join(f"{server.nid}/127.0.0.1:{server.node_port}" for server in servers)
    for server in servers:
        server.start(f"--dedicated -e {members}")

    def info(server: WebServer) -> dict[str, str]:
        with connect(server.node_port) as client:
            client.set("ready", 1)
            return client.info("raft")

    eventually(lambda: {info(server)["raft_role"] for server in servers} == {"leader", "follower"})
    follower, leader = sorted(servers, key=lambda server: info(server)["raft_role"])
    pid = leader.owner()
    leader.process.send_signal(signal.SIGHUP)
    eventually(lambda: info(follower)["raft_role"] == "leader", what=leader.output.read_text)
    assert leader.owner() == pid
