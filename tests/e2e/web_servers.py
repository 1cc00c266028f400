"""A web server with a node inside, as a process."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.e2e.cluster import (
    ROOT,
    WAIT_SECONDS,
    alive,
    children_of,
    connect,
    eventually,
    free_port,
)

EXAMPLES = ROOT / "examples"
WALLET = ROOT / "tests" / "e2e" / "wallet"  # a FastAPI project whose money must add up
ENVIRONMENT = {
    **{k: v for k, v in os.environ.items() if k != "NODE"},
    "PYTHONPATH": str(ROOT),
    "JWT_SECRET": os.urandom(32).hex(),
}
NO_ANSWER = (OSError, http.client.HTTPException)
# Long enough for a start on a busy host, but shorter than our waits: if a worker dies during its
# check, uvicorn does nothing else until that times out.
UVICORN_HEALTH_CHECK = f"--timeout-worker-healthcheck {WAIT_SECONDS / 2:.0f}"


def family_of(pid: int) -> list[int]:
    return [pid, *(one for child in children_of(pid) for one in family_of(child))]


class WebServer:
    """A server with a node inside. `command` follows `python`, with PORT for its own port."""

    def __init__(self, folder: Path, command: str, nid: str = "1") -> None:
        self.folder, self.nid = folder, nid
        self.port, self.node_port = free_port(), free_port()
        self.command = command.replace("PORT", str(self.port)).split()
        self.output = folder / f"{nid}.out"
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, flags: str = "") -> None:
        flags = f"-i {self.nid} -a 127.0.0.1:{self.node_port} --dir n{self.nid} {flags}"
        with self.output.open("ab") as out:
            self.process = subprocess.Popen(
                [sys.executable, *self.command],
                cwd=self.folder,
                stdout=out,
                stderr=out,
                stdin=subprocess.DEVNULL,
                start_new_session=True,
                env={**ENVIRONMENT, "NODE": flags, "HOME": str(self.folder)},
            )

    def ask(self, method: str, path: str, body: Any = None, token: str = "") -> tuple[int, Any]:
        """Send a form if `body` is a string, and otherwise JSON."""
        kind = "x-www-form-urlencoded" if isinstance(body, str) else "json"
        data = body if body is None or isinstance(body, str) else json.dumps(body)
        headers = {"Content-Type": f"application/{kind}"}
        if token:
            headers["Authorization"] = f"Token {token}"
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_SECONDS)
        with contextlib.closing(connection):
            connection.request(method, path, data, headers)
            response = connection.getresponse()
            if "Content-Type" not in response.headers and response.version == 10:
                raise http.client.IncompleteRead(b"")  # wsgiref was killed between two headers
            text, is_json = response.read().decode(), "json" in response.headers["Content-Type"]
            return response.status, json.loads(text) if is_json and text else text.strip()

    def wait_for(self, path: str, status: int) -> None:
        def answers() -> bool:
            with contextlib.suppress(*NO_ANSWER):
                return self.ask("GET", path)[0] == status
            return False

        eventually(answers, what=self.output.read_text)

    def owner(self) -> int:
        """The process that has the node."""

        def pid() -> int:
            with connect(self.node_port) as client:
                return int(client.info("server")["process_id"])

        return eventually(pid, what=self.output.read_text)

    def stop(self, number: int) -> None:
        """Send a signal as a terminal or systemd would, and wait for all its processes."""
        assert self.process is not None
        pids = family_of(self.process.pid)
        with contextlib.suppress(ProcessLookupError):
            (os.kill if number == signal.SIGTERM else os.killpg)(self.process.pid, number)
        self.process.wait(WAIT_SECONDS)
        eventually(lambda: not any(map(alive, pids)), what=self.output.read_text)
