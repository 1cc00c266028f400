"""The guides work from top to bottom, as a reader follows them, and print what they show."""

import contextlib
import http.client
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from itertools import batched
from pathlib import Path

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import (
    ROOT,
    WAIT_SECONDS,
    Cluster,
    connect,
    eventually,
    free_port,
    with_ports,
)
from tests.e2e.command_line import Dev, command, web_ports
from tests.support.manual import DOCS, example

GUIDES = [
    "background.md", "calls.md", "settings.md", "from-pyraft.md", "handlers.md",
    "machines.md", "ready.md", "groups.md", "indexes.md", "web.md",
    "from-redis.md", "changing.md", "timers.md", "sql.md",
]  # fmt: skip
SAVE = r"Save\sthis\sas\s`(?P<name>\S+)`(?P<remark>.*?)```\w+\n(?P<text>.*?)```"
TAKE = r"Take\s`(?P<taken>\S+)`\sfrom\s\[.*?\]\((?P<source>\S+)\)"
START = r"with\s`pyraft-fast dev (?P<program>.*?)`"
CONSOLE = r"```console\n(?P<session>.*?)```"
STEP = re.compile("|".join([SAVE, TAKE, START, CONSOLE]), re.DOTALL)
# redis-cli prints as on a terminal, and curl waits for a web server that is still starting.
TOOLS = """
redis-cli() { command redis-cli --no-raw "$@"; }
curl() { command curl -s --noproxy '*' --retry 30 --retry-connrefused --retry-delay 1 "$@"; }
"""


class Reader:
    """Does what a page says, in an empty folder and on free ports."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder, self.stack = folder, stack
        self.ports = {shown: free_port() for shown in ("5010", "5020", "5030", "5040", "5050")}
        self.files: dict[str, str] = {}

    def adapt(self, text: str) -> str:
        """Put this test's ports and folder in place of those on the page."""
        return with_ports(text, self.ports).replace("/var/lib/pyraft-fast", str(self.folder))

    def follow(self, step: re.Match[str]) -> None:
        if step["name"]:
            self.files[step["name"]] = step["text"]
            if "`pytest`" in step["remark"]:
                self.run("python3 -m pytest -q")
        elif step["taken"]:
            linked = re.finditer(SAVE, (DOCS / step["source"]).read_text(), re.DOTALL)
            self.files[step["taken"]] = {one["name"]: one["text"] for one in linked}[step["taken"]]
        elif step["program"]:
            self.start_dev(step["program"])
        else:
            for exchange in re.split(r"(?m)^\$ ", step["session"])[1:]:
                line, _, shown = exchange.partition("\n")
                assert self.run(line).strip() == self.adapt(shown).strip()

    def save_files(self) -> None:
        for name, text in self.files.items():
            path = self.folder / name
            if not path.exists() or path.read_text() != self.adapt(text):  # `dev` would reload
                path.write_text(self.adapt(text))

    def start_dev(self, program: str) -> None:
        if "800{n}" in program:
            web = web_ports()
            self.ports.update(zip(("8001", "8002", "8003"), web, strict=True))
            program = program.replace("800{n}", f"{web[0] // 10}{{n}}")
        self.save_files()
        dev = Dev(self.folder, *program.split(), program=self.files.get("orders.py", ""))
        self.stack.enter_context(dev).pages()
        self.ports.update(zip(("5010", "5020", "5030"), dev.ports, strict=True))

    def run(self, line: str) -> str:
        self.save_files()
        words = ["bash", "-c", TOOLS + self.adapt(line)]
        return subprocess.check_output(words, cwd=self.folder, text=True, timeout=WAIT_SECONDS)

    def start_nodes(self, lines: str) -> None:
        """Run lines that start nodes in the background, and stop those when the test ends."""
        script = self.adapt(lines) + "trap wait TERM; wait"
        shell = subprocess.Popen(["bash", "-c", script], cwd=self.folder, start_new_session=True)
        self.stack.enter_context(shell)
        self.stack.callback(os.killpg, shell.pid, signal.SIGTERM)


@pytest.fixture
def reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    monkeypatch.setenv("PATH", os.path.dirname(sys.executable), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    with contextlib.ExitStack() as stack:
        yield Reader(tmp_path, stack)


@pytest.mark.parametrize("page", GUIDES)
def test_a_guide_prints_what_it_shows(page: str, reader: Reader) -> None:
    steps = list(STEP.finditer((DOCS / page).read_text()))
    assert any(step["session"] for step in steps), "the page shows no output"
    for step in steps:
        reader.follow(step)


def test_a_browser_gets_changes_and_does_not_keep_the_server_running(reader: Reader) -> None:
    machine = example("indexes.md", "class Shop(").partition("if __name__")[0]
    app = example("web.md", "FastAPI(lifespan").replace("Likes", "Shop").replace("{item}", "")
    route = example("web.md", "EventSourceResponse")
    (reader.folder / "live.py").write_text(f"from fastapi import FastAPI\n{machine}{app}{route}")
    (flag,) = re.findall(r"Start uvicorn with `(.*?)`", (DOCS / "web.md").read_text())
    port = free_port()
    words = ["uvicorn", "live:app", "--port", str(port), *flag.split()]
    environment = {**os.environ, "NODE": f"-a 127.0.0.1:{free_port()}"}
    server = reader.stack.enter_context(subprocess.Popen(words, cwd=reader.folder, env=environment))
    reader.stack.callback(server.kill)

    def add(id: str, customer: str) -> None:
        reader.run(f"curl -X POST '127.0.0.1:{port}/likes/?id={id}&customer={customer}&cents=5'")

    def connect_browser(headers: dict[str, str]) -> Iterator[tuple[list[str], bool, str]]:
        browser = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS)
        reader.stack.callback(browser.close)
        browser.request("GET", "/orders/ann", headers=headers)
        for lines in batched(filter(bytes.strip, browser.getresponse()), 2, strict=True):
            event = dict(line.decode().strip().split(": ", 1) for line in lines)
            data = json.loads(event["data"])
            yield [*data["items"]], data["is_whole"], event["id"]

    add("a", "ann")
    events = connect_browser({})
    keys, is_whole, id = next(events)
    assert (keys, is_whole) == (["a"], True)
    add("b", "bob")
    add("c", "ann")
    change = next(events)
    assert change[:2] == (["c"], False)
    assert next(connect_browser({"Last-Event-ID": id})) == change

    server.terminate()
    server.wait(WAIT_SECONDS)


def test_a_handler_is_rolled_out_and_back_as_its_page_says(tmp_path: Path) -> None:
    steps = re.finditer(SAVE, (DOCS / "handlers.md").read_text(), re.DOTALL)
    files = {step["name"]: step["text"] for step in steps}
    old, new = files["visits.py"], files["visits_2.py"]
    last = new.replace(", earlier={1: visit_1}", "")
    program, counts = tmp_path / "visits.py", itertools.count(1)
    program.write_text(old)
    cluster = Cluster(tmp_path, 3, [str(program)])

    def version_in_force() -> int:
        assert client.command("VISIT", "home") == next(counts)
        return round(client.command("TTL", "home") / 3600)

    try:
        with Client([node.addr for node in cluster.start().nodes]) as client:
            for text, versions in ((new, "112"), (old, "111"), (new, "112"), (last, "222")):
                program.write_text(text)
                for node, version in zip(cluster.nodes, map(int, versions), strict=True):
                    assert node.stop() == 0
                    node.start()
                    cluster.wait_ready()
                    eventually(lambda version=version: version_in_force() == version)
    finally:
        cluster.cleanup()


@pytest.mark.long
def test_the_blog_example_prints_what_its_readme_shows(
    reader: Reader, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("JWT_SECRET", "0123456789abcdef" * 4)
    shutil.copytree(ROOT / "examples" / "conduit", reader.folder, dirs_exist_ok=True)
    start, session = STEP.finditer((reader.folder / "README.md").read_text())
    reader.follow(start)
    reader.follow(session)


def test_members_come_and_go_as_the_page_on_operations_says(reader: Reader) -> None:
    page = (DOCS / "operations.md").read_text()
    start, add, observe, _ = re.findall(r"(?s)```sh\n(.*?)```", page)
    status, remove = re.finditer(CONSOLE, page, re.DOTALL)

    def members(kind: str) -> set[str]:
        with connect(reader.ports["5010"]) as client:
            ids = client.info("raft")[f"raft_{kind}"]  # a list, or one id by itself
        return set(re.findall(r"\w+", str(ids)))

    def outline(text: str) -> list[str]:
        """The words of a status, whoever leads."""
        return re.sub(r"\d+|leader|follower", "_", text).split()

    reader.start_nodes(start)
    line, _, shown = status["session"].partition("\n")
    words = reader.adapt(line).split()[2:]
    eventually(lambda: outline(command(*words)[1]) == outline(shown))
    reader.start_nodes(add)
    eventually(lambda: members("voters") == {"1", "2", "3", "4"})
    reader.follow(STEP.match(remove[0]))
    eventually(lambda: members("voters") == {"1", "2", "4"})
    reader.start_nodes(observe)
    eventually(lambda: members("observers") == {"reader"})


def test_kazoo_works_as_the_page_on_zookeeper_says(reader: Reader) -> None:
    page = (DOCS / "zookeeper.md").read_text()
    reader.ports.update({shown: free_port() for shown in ("2181", "2182", "2183")})
    reader.start_nodes(re.findall(r"(?s)```sh\n(.*?)```", page)[0])
    eventually(lambda: command("status", reader.ports["5010"])[0] == 0)
    save, run = STEP.finditer(page)
    reader.follow(save)
    reader.follow(run)
