"""The processes of `pyraft-fast dev`: their ports, flags and output."""

import contextlib
import http.client
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._output.development import (
    FLAGS_VARIABLE,
    FOLDER_VARIABLE,
    SOURCES_VARIABLE,
    STOPPING_SUFFIX,
    WARNINGS_SUFFIX,
)
from pyraft_fast._runtime.platform import has_exited, signal_when_orphaned
from pyraft_fast._storage.lock import is_in_use
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast.errors import StartError

HOST: Final = "127.0.0.1"
PORT_STEP: Final = 10
HTTP_OFFSET: Final = 3000  # 5010 has its status page on 8010
PORT_MAX: Final = 65534
PROBE_SECONDS: Final = 0.5
LINE_BYTES_MAX: Final = 64 * KIB  # a longer line is shown in parts
PROMPT: Final = re.compile(rb"^(\(+Pdb\+*\)+|ipdb>) ", re.MULTILINE)
# A debugger also asks like this, for the rest of a statement and in `interact`.
INNER_PROMPT: Final = re.compile(rb"^(\.\.\.|>>>|\(com\)) +\Z", re.MULTILINE)
SKIP_BREAKPOINT: Final = "pyraft_fast._output.development.skip_breakpoint"


def free_port(port: int) -> int:
    """Return `port` if it can be bound, and else 0. For 0, return any free port."""
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, port))
        except OSError, OverflowError:
            return 0
        return int(listener.getsockname()[1])


def command_of(words: Sequence[str], flags: Sequence[str], number: int) -> list[str]:
    """The command line of node `number`. A command that is no Python file reads only NODE."""
    words = [word.replace("{n}", str(number)) for word in words]
    if not words or words[0].startswith("-"):
        return [sys.executable, "-m", "pyraft_fast", *flags, *words]
    if not words[0].endswith(".py"):
        return words
    if "--" in words:  # the program would take all flags behind it for plain arguments
        words.remove("--")
    return [sys.executable, *words, *flags]


class DevMember:
    """Node `number` of a cluster whose nodes serve on `ports`. `SourceWatch` reads `report`."""

    def __init__(
        self,
        number: int,
        ports: Sequence[int],
        folder: str,
        words: list[str],
        report: Path,
        nid: str,
    ) -> None:
        self._nid = nid
        self.number = number
        port = ports[number - 1]
        self.address = f"{HOST}:{port}"
        self._http_port = free_port(port + HTTP_OFFSET) or free_port(0)
        self.page = f"http://{HOST}:{self._http_port}/"
        flags = ["-i", nid, "-a", self.address, "--http", f"{HOST}:{self._http_port}"]
        self.folder = os.path.abspath(os.path.join(folder, f"n{number}"))
        flags += ["--dir", self.folder]
        if others := [f"{n}/{HOST}:{at}" for n, at in enumerate(ports, 1) if n != number]:
            flags += ["-e", ",".join(others)]
        else:
            flags += ["--expect", "1"]
        self._words = words
        self._flags = flags
        self._environment = {**os.environ, "PYTHONUNBUFFERED": "1"}
        self._environment[SOURCES_VARIABLE] = str(report)
        self._environment[FOLDER_VARIABLE] = self.folder
        self._logged_warnings = Path(f"{report}{WARNINGS_SUFFIX}")
        self._stopping_mark = Path(f"{report}{STOPPING_SUFFIX}")
        self._may_debug = len(ports) == 1
        if not self._may_debug:
            self._environment.setdefault("PYTHONBREAKPOINT", SKIP_BREAKPOINT)
        self.process: subprocess.Popen[bytes] | None = None
        self.output = -1  # the pipe with its standard output and error, while that is open
        self._unfinished = b""  # the start of a line

    def start(self, *extra_flags: str) -> None:
        """Start the process. Raises StartError."""
        flags = [*self._flags, *extra_flags]
        command = command_of(self._words, flags, self.number)
        self._stopping_mark.unlink(missing_ok=True)
        shutil.rmtree(self._logged_warnings, ignore_errors=True)
        reading, writing = os.pipe()
        try:
            self.process = subprocess.Popen(
                command,
                env={**self._environment, FLAGS_VARIABLE: shlex.join(flags)},
                bufsize=0,
                stdin=subprocess.PIPE if self._may_debug else subprocess.DEVNULL,
                stdout=writing,
                stderr=writing,
                start_new_session=True,  # Ctrl-C reaches it once, through us
                preexec_fn=signal_when_orphaned(signal.SIGTERM),
            )
        except OSError as error:
            os.close(reading)
            raise StartError(f"cannot run {command[0]}: {error.strerror}") from None
        finally:
            os.close(writing)
        self._close_output()
        self.output = reading

    @property
    def has_ended(self) -> bool:
        """Whether the process has exited, and `kill` is due."""
        return self.process is not None and has_exited(self.process)

    @property
    def has_stopped(self) -> bool:
        """Whether the node is done with its files. A dedicated one outlives its web server."""
        if self.process is None:
            return True
        return self.has_ended and (self.output < 0 or not is_in_use(self.folder, self._nid))

    def saving_bytes(self) -> int:
        """The size of the snapshots that are being written."""
        try:
            return sum(path.stat().st_size for path in Path(self.folder).rglob(f"*{TEMPORARY}"))
        except OSError:  # one has just got its final name
            return 0

    def terminate(self) -> None:
        """Ask the node to stop along with all others."""
        with contextlib.suppress(OSError):
            self._stopping_mark.touch()
        if self.process is not None and not self.has_ended:
            os.kill(self.process.pid, signal.SIGTERM)

    def kill(self) -> int:
        """End the process and its children as a crash would, and return its exit status."""
        process, self.process = self.process, None
        if process is None:
            return 0
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        if process.stdin is not None:
            process.stdin.close()
        return process.wait()

    def erase(self) -> None:
        """Delete the files of a node that has stopped."""
        shutil.rmtree(self.folder, ignore_errors=True)

    def send(self, line: str) -> None:
        """Answer the node's debugger."""
        if self.process is not None and self.process.stdin is not None:
            with contextlib.suppress(OSError):
                self.process.stdin.write(f"{line}\n".encode())

    def read(self, is_debugging: bool) -> tuple[list[str], str]:
        """Return the new lines, and a debugger's prompt or "". `output` must be readable."""
        data = os.read(self.output, LINE_BYTES_MAX)
        text = self._unfinished + data
        prompt = PROMPT.search(text) if self._may_debug else None
        if prompt is None and is_debugging:
            prompt = INNER_PROMPT.search(text)
        if prompt is not None:  # another thread may have logged a line behind it
            text = text[: prompt.start()] + text[prompt.end() :]
        *lines, self._unfinished = text.split(b"\n")
        if self._unfinished and (not data or len(self._unfinished) > LINE_BYTES_MAX):
            lines.append(self._unfinished)
            self._unfinished = b""
        if not data:
            self._close_output()
        decoded = [line.decode(errors="replace") for line in lines]
        return decoded, "" if prompt is None else prompt[0].decode()

    def _close_output(self) -> None:
        if self.output >= 0:
            os.close(self.output)
            self.output = -1

    def passes(self, probe: str) -> bool:
        """Whether the node passes an HTTP probe. Unlike a command, that needs no password."""
        return self._fetch(probe) is not None

    def is_ready(self) -> bool:
        """Whether the node takes all commands. Edited handlers first need an agreement."""
        status = self._status() if self.passes("/readyz") else {}
        return bool(status) and not (status.get("settling") or status.get("refused"))

    def refusal(self) -> str:
        """Why the node's program does not fit its data, or "". A replay passes old schemas."""
        status = self._status()
        if status.get("unready") or not status.get("refused"):
            return ""
        details = self._fetch("/errors.json")  # None if the program asks for a login
        return str((status if details is None else json.loads(details))["refused"])

    def _status(self) -> dict[str, object]:
        body = self._fetch("/status.json")
        return {} if body is None else dict(json.loads(body)["node"])

    def _fetch(self, path: str) -> bytes | None:
        if self.process is None:
            return None
        connection = http.client.HTTPConnection(HOST, self._http_port, timeout=PROBE_SECONDS)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.read() if response.status == http.HTTPStatus.OK else None
        except OSError, http.client.HTTPException:
            return None
        finally:
            connection.close()
