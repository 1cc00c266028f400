"""The processes of `pyraft-fast dev`: their ports, flags and output."""

from __future__ import annotations

import contextlib
import http.client
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from typing import Final

from pyraft_fast._limits import KIB
from pyraft_fast._platform import has_exited, signal_when_orphaned
from pyraft_fast.errors import StartError

HOST: Final = "127.0.0.1"
PORT_STEP: Final = 10
HTTP_OFFSET: Final = 3000  # 5010 has its status page on 8010
PORT_MAX: Final = 65534
PROBE_SECONDS: Final = 0.5
LINE_BYTES_MAX: Final = 64 * KIB  # a longer line is shown in parts


def free_port(port: int) -> int:
    """Return `port` if it can be bound, and else 0. For 0, return any free port."""
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, port))
        except (OSError, OverflowError):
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
    """Node `number` of a cluster whose nodes serve on `ports`."""

    def __init__(self, number: int, ports: Sequence[int], folder: str, words: list[str]) -> None:
        self.number = number
        port = ports[number - 1]
        self.address = f"{HOST}:{port}"
        self._http_port = free_port(port + HTTP_OFFSET) or free_port(0)
        self.page = f"http://{HOST}:{self._http_port}/"
        flags = ["-i", str(number), "-a", self.address, "--http", f"{HOST}:{self._http_port}"]
        self._folder = os.path.join(folder, f"n{number}")
        flags += ["--dir", self._folder]
        if others := [f"{n}/{HOST}:{at}" for n, at in enumerate(ports, 1) if n != number]:
            flags += ["-e", ",".join(others)]
        self._command = command_of(words, flags, number)
        self._environment = {**os.environ, "NODE": shlex.join(flags), "PYTHONUNBUFFERED": "1"}
        self.process: subprocess.Popen[bytes] | None = None
        self.output = -1  # the pipe with its standard output and error, while that is open
        self._unfinished = b""  # the start of a line

    def start(self) -> None:
        """Start the process. Raises StartError."""
        reading, writing = os.pipe()
        try:
            self.process = subprocess.Popen(
                self._command,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=writing,
                stderr=writing,
                start_new_session=True,  # Ctrl-C reaches it once, through us
                preexec_fn=signal_when_orphaned(signal.SIGTERM),
            )
        except OSError as error:
            os.close(reading)
            raise StartError(f"cannot run {self._command[0]}: {error.strerror}") from None
        finally:
            os.close(writing)
        self._close_output()
        self.output = reading

    @property
    def has_ended(self) -> bool:
        """Whether the process has exited, and `kill` is due."""
        return self.process is not None and has_exited(self.process)

    def terminate(self) -> None:
        """Ask the node to stop."""
        if self.process is not None and not self.has_ended:
            os.kill(self.process.pid, signal.SIGTERM)

    def kill(self) -> int:
        """End the process and its children as a crash would, and return its exit status."""
        process, self.process = self.process, None
        if process is None:
            return 0
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        return process.wait()

    def erase(self) -> None:
        """Delete the files of a node that has stopped."""
        shutil.rmtree(self._folder, ignore_errors=True)

    def read(self) -> list[str]:
        """Return the lines that have arrived. Call it when `output` is readable."""
        data = os.read(self.output, LINE_BYTES_MAX)
        *lines, self._unfinished = (self._unfinished + data).split(b"\n")
        if self._unfinished and (not data or len(self._unfinished) > LINE_BYTES_MAX):
            lines.append(self._unfinished)
            self._unfinished = b""
        if not data:
            self._close_output()
        return [line.decode(errors="replace") for line in lines]

    def _close_output(self) -> None:
        if self.output >= 0:
            os.close(self.output)
            self.output = -1

    def passes(self, probe: str) -> bool:
        """Whether the node passes an HTTP probe. Unlike a command, that needs no password."""
        if self.process is None:
            return False
        connection = http.client.HTTPConnection(HOST, self._http_port, timeout=PROBE_SECONDS)
        try:
            connection.request("GET", probe)
            return connection.getresponse().status == http.HTTPStatus.OK
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()
