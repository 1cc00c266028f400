"""The first minutes: `pyraft-fast dev`, `status` and `state`, and the status page in a browser."""

import base64
import re
import signal
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast._tools.console.members import free_port
from pyraft_fast._tools.console.tracebacks import TracebackTrimmer
from pyraft_fast.client import Client
from pyraft_fast.errors import RaftException
from tests.e2e.browser import Browser
from tests.e2e.cluster import (
    LOOPBACK,
    WAIT_SECONDS,
    Node,
    eventually,
)
from tests.e2e.cluster import free_port as spare_port
from tests.e2e.command_line import PROGRAM, Dev, command
from tests.e2e.http_client import ask


def test_a_program_runs_as_a_cluster_that_survives_its_leader(tmp_path: Path) -> None:
    with Dev(tmp_path, "orders.py") as dev:
        assert len(dev.pages()) == 3
        with Client(f":{dev.ports[0]}") as client:
            client.command("orders.add", "pen", 120)
        old = dev.status(dev.ports[0], 0)["leader"]
        survivor = dev.ports[int(old) % 3]

        dev.type("k")
        eventually(lambda: dev.status(survivor, 3)["leader"] != old)

        def down() -> list[tuple[str, int | None]]:  # a node's view of its peers is a second old
            members = dev.status(survivor, 3)["members"]
            return [(m["id"], m["lag"]) for m in members if m["state"] == "down"]

        assert eventually(down) == [(old, None)]
        assert re.search(r"\norders +1 +120\n", command("status", survivor)[1])
        shown = command("state", "orders", "orders", "-a", survivor)[1].splitlines()
        assert len(shown) == 121 and shown[-1] == '  120: {"item": "pen", "is_paid": false}'
        assert "last: int = 120" in command("state", "orders", "-a", survivor)[1]
        assert command("state", "orders", "orders", 0, "-a", survivor)[0] == 1

        dev.type("r")
        dev.status(survivor, 0)
        eventually(lambda: all(f"node {n} | " in dev.text() for n in (1, 2, 3)), what=dev.text)
        dev.type("e")
        eventually(lambda: "Deleted the data" in dev.text())
        eventually(lambda: "last: int = 0" in command("state", "orders", "-a", survivor)[1])
        dev.process.send_signal(signal.SIGINT)
        assert dev.process.wait(WAIT_SECONDS) == 0
        assert all(map(free_port, dev.ports))
        assert command("status", survivor)[0] == 1
        assert sorted(path.name for path in tmp_path.iterdir()) == ["orders.py", "output"]


def test_a_program_that_fails_at_its_start_ends_everything(tmp_path: Path) -> None:
    script = "import os, sys; sys.exit(f'{n} got ' + os.environ['NODE'])"
    with Dev(tmp_path, "--nodes", "1", sys.executable, "-c", script) as dev:
        assert dev.process.wait(WAIT_SECONDS) == 1
        assert f"node 1 | 1 got -i 1 -a {LOOPBACK}:{dev.ports[0]} " in dev.text()
        assert "node 1 ended with status 1 while starting" in dev.text()


@pytest.mark.parametrize(
    "words", [("-m", "shop", "--"), (sys.executable, "-m", "shop")], ids=["flag", "command"]
)
def test_a_package_runs_in_the_folder_of_dev(tmp_path: Path, words: tuple[str, ...]) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/model.py").write_text(PROGRAM)
    (tmp_path / "shop/__main__.py").write_text("from . import model")
    with Dev(tmp_path, "--nodes", "1", "--dir", "data", *words, "--maxclients", "77") as dev:
        dev.pages()
        with redis.Redis(LOOPBACK, dev.ports[0]) as client:
            assert client.config_get("maxclients") == {"maxclients": "77"}
    assert {path.parent for path in tmp_path.rglob("raft_*")} == {tmp_path / "data/n1"}


def test_a_node_with_a_folder_of_its_own_is_refused(tmp_path: Path) -> None:
    program = "from pyraft_fast import Node; Node('1', '127.0.0.1:0', folder='real').run()"
    with Dev(tmp_path, "--nodes", "1", "orders.py", program=program) as dev:
        assert dev.process.wait(WAIT_SECONDS) == 1
        assert "opens no data outside its own folder" in dev.text()
    assert not (tmp_path / "real").exists()


def test_a_traceback_is_trimmed_only_if_it_has_a_frame_of_the_program() -> None:
    heading = "Traceback (most recent call last):"
    library = [f'  File "{re.__file__}", line 1, in compile', "    source"]
    own = ['  File "/shop/model.py", line 2, in add', "    source"]
    trimmer = TracebackTrimmer()

    def shown(*lines: str) -> list[str]:
        return [out for line in lines for out in trimmer.feed(line)]

    assert shown(heading, *library, "Error") == [heading, *library, "Error"]
    assert shown(heading, *library, *own, *library, "Error") == [heading, *own, *library, "Error"]


@pytest.mark.smoke
def test_no_node_starts_if_one_of_the_ports_is_taken() -> None:
    port = spare_port()
    with socket.create_server((LOOPBACK, port + 1)):
        status, text = command("dev", "--port", port)
    assert status == 1 and f"port {port + 1} on {LOOPBACK} is not available" in text


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[tuple[Node, int]]:
    """One node with the machine, and its HTTP port."""
    (tmp_path / "orders.py").write_text(PROGRAM)
    node = Node("1", tmp_path / "n1", program=[str(tmp_path / "orders.py")])
    port = spare_port()
    try:
        node.start("--http", f":{port}", "--insecure")
        eventually(lambda: ask(port, "/readyz")[0] == 200, what=node.text)
        yield node, port
    finally:
        node.cleanup()


@pytest.mark.smoke
def test_only_users_who_may_read_a_machine_see_its_state(shop: tuple[Node, int]) -> None:
    node, port = shop
    client = node.client()
    client.execute_command("orders.add", "a secret")
    with pytest.raises(redis.ResponseError):
        client.execute_command("complain", "a secret of User(password_hash='sesame')")
    message = "a secret of User(password_hash= (redacted)"
    eventually(lambda: message in ask(port, "/errors.json")[1])

    def look(login: str = "", **headers: str) -> int:
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
        status, text, _ = ask(port, "/state.json?machine=orders", **headers)
        assert ("a secret" in text) == (status == 200)
        return status

    assert look() == 200
    assert "a secret" not in ask(port, "/status.json")[1]
    users = {
        "reader": "+info +raft.state %R~orders",
        "elsewhere": "+info +raft.state ~other",
        "caller": "+info +@orders +@read ~*",
        "default": "",
    }
    for name, rules in users.items():
        client.execute_command("ACL", "SETUSER", name, "on", ">word", *rules.split())
    assert [ask(port, path)[0] for path in ("/errors.json", "/errors.json?quiet")] == [401, 403]
    refused = ("", "reader:wrong", "elsewhere:word", "caller:word")
    assert [look(login) for login in refused] == [401, 401, 403, 403]
    assert look("reader:word") == 200

    def state(login: str) -> tuple[int, str]:
        return command("state", "orders", "-a", f"redis://{login}@{node.addr}")

    assert "a secret" in state("reader:word")[1]
    assert "NOPERM" in state("elsewhere:word")[1] and "NOPERM" in state("caller:word")[1]
    assert "rejected the user name or password" in state("reader:wrong")[1]
    assert "asks for a password" in command("status", node.addr)[1]


@pytest.mark.long
def test_the_page_shows_state_and_a_dead_member_in_a_browser(tmp_path: Path) -> None:
    with Dev(tmp_path, "orders.py") as dev, Browser(tmp_path / "profile") as browser:
        pages = dev.pages()
        with Client(f":{dev.ports[0]}") as client:
            client.command("orders.add", "<img src=x>", 120)
        old = int(dev.status(dev.ports[0], 0)["leader"])
        with Client(f":{dev.ports[old % 3]}") as client, pytest.raises(RaftException):
            client.command("complain", "<img src=y>")
        browser.open(pages[old % 3])

        def shows(selector: str, text: str) -> None:
            eventually(lambda: text in browser.text(selector), what=lambda: browser.text("body"))

        shows("#members", "leader")
        shows("#machines", "orders version 1, 120 items")
        shows("#figures", "in orders")
        shows("#commands", "complain\t1\t")
        shows("#commands .error", "ValueError: <img src=y>")
        shows("#rows thead", "key\titem\tis_paid")
        shows("#rows td:nth-child(2)", "<img src=x>")
        assert browser.evaluate("document.querySelectorAll('main img').length") == 0
        for button, first_key in ("#next", "11"), ("#last", "111"), ("#previous", "101"):
            browser.click(button)
            shows("#rows .link", first_key)
        for key, place, text in (
            ("77", "#rows .item", "77"),
            ("0", "#message", "No item"),
            ("pen", "#message", "are int"),
        ):
            browser.evaluate(f"document.querySelector('#key').value = {key!r}")
            browser.click("#lookup button")
            shows(place, text)
        browser.click("#back")
        shows("#rows .link", "101")
        browser.screenshot(tmp_path / "narrow.png", width=360)
        assert browser.evaluate("document.documentElement.scrollWidth") <= 360
        browser.click("#parts button:last-child")
        shows("#rows td:last-child", "120")

        dev.type(str(old))
        shows(f"#members tr:nth-child({old})", "down")
        assert "now" not in browser.text(f"#members tr:nth-child({old})")
        shows("#health", "Only 2 of 3 voters")
        shows("#events", f"node {old} went down")
        dev.type("r")
        shows("#events", f"node {old} came back")
        with Client(f":{dev.ports[old % 3]}") as client:
            client.command("ACL", "SETUSER", "default", ">word")
        shows("#message", "Log in first")
        shows("#commands .error", "SLOWLOG")
        assert not browser.text("#rows") and not browser.text("#parts")
        dev.type(str(old % 3 + 1))
        shows("#lost", "This node cannot be reached")
        assert browser.errors == []


@pytest.mark.long
def test_the_columns_of_a_wide_record_fit_a_laptop(tmp_path: Path) -> None:
    fields = "".join(f"    text_{number}: str = 'x' * 80\n" for number in range(9))
    program = PROGRAM.replace("    is_paid", f"{fields}    is_paid")
    with (
        Dev(tmp_path, "--nodes", "1", "orders.py", program=program) as dev,
        Browser(tmp_path / "profile") as browser,
    ):
        browser.open(dev.pages()[0])
        with Client(f":{dev.ports[0]}") as client:
            client.command("orders.add", "pen")
        eventually(lambda: "is_paid" in browser.text("#rows"))
        browser.screenshot(tmp_path / "laptop.png", width=1280)
        assert browser.evaluate("byId('rows').scrollWidth - byId('rows').clientWidth") == 0
