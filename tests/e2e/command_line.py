"""Runs `pyraft-fast dev` and the other commands of the command line."""

import contextlib
import io
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

from pyraft_fast import cli
from pyraft_fast._tools.console.members import HTTP_OFFSET, PORT_STEP, free_port
from tests.e2e.cluster import GIVEN, WAIT_SECONDS, claim, eventually, ports
from tests.e2e.cluster import free_port as spare_port

PROGRAM = """
from dataclasses import dataclass
from pyraft_fast import Machine, raft, write

@dataclass
class Order:
    item: str
    is_paid: bool = False

class Orders(Machine):
    orders: dict[int, Order]
    last: int = 0

    @write
    def add(self, item: str, count: int = 1) -> None:
        for _ in range(count):
            self.last += 1
            self.orders[self.last] = Order(item)

@raft.read_handler
def complain(node, text: str) -> None:
    raise ValueError(text)

raise SystemExit(raft.make_default_node(machines=[Orders], handlers=[complain]).run())
"""


def command(*words: object) -> tuple[int, str]:
    """Run a command in this process, and return its exit status and output."""
    out = io.StringIO()
    # pytest claims the modules of its plugins, ours too, with a loader that `runpy` cannot use.
    finders = [finder for finder in sys.meta_path if not hasattr(finder, "mark_rewrite")]
    with (
        mock.patch.object(sys, "meta_path", finders),
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(out),
    ):
        return cli.main([str(word) for word in words]), out.getvalue()


class Dev:
    """A running `pyraft-fast dev`."""

    def __init__(self, folder: Path, *words: str, program: str = PROGRAM) -> None:
        self.ports = _dev_ports()
        first = self.ports[0]
        (folder / "orders.py").write_text(program)
        self._log = folder / "output"
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "pyraft_fast", "dev", "--port", str(first), *words],
                cwd=folder, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0,
            )  # fmt: skip

    def __enter__(self) -> Dev:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.communicate(timeout=WAIT_SECONDS)

    def text(self) -> str:
        return self._log.read_text()

    def pages(self) -> list[str]:
        eventually(lambda: "Ctrl-C stops" in self.text(), what=self.text)
        return re.findall(r"status page (http\S+)", self.text())

    def type(self, key: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(f"{key}\n".encode())

    def status(self, port: int, expected: int) -> Any:
        def look() -> Any:
            status, text = command("status", port, "--json")
            return status == expected and json.loads(text)

        return eventually(look, what=self.text)


def web_ports() -> list[int]:
    """Three free ports that end in 1, 2 and 3, as those of `800{n}` do."""
    while True:
        first = spare_port() // 10 * 10 + 1
        wanted = [first, first + 1, first + 2]
        if all(port in ports() and free_port(port) for port in wanted):
            with contextlib.suppress(OSError):  # another run has claimed one of them
                claim(first)
                claim(first + 2)
                GIVEN.update(wanted)
                return wanted


def _dev_ports() -> list[int]:
    """Three nodes' ports. Their status pages are claimed too, or `dev` might probe another node."""
    while True:
        first = spare_port()
        wanted = [first + PORT_STEP * number for number in range(3)]
        pages = [port + HTTP_OFFSET for port in wanted]
        if wanted[-1] + 1 in ports() and all(map(_take, [*wanted[1:], *pages])):
            return wanted


def _take(port: int) -> bool:
    """Claim a port and the next one, if they are free."""
    if not (free_port(port) and free_port(port + 1)):
        return False
    try:
        claim(port)
    except OSError:  # another test run has it
        return False
    GIVEN.update((port, port + 1))
    return True
