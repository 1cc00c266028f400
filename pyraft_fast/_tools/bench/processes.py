"""Start, observe and stop processes. Only those that were started here get signals, by pid."""

import contextlib
import json
import os
import random
import select
import signal
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import psutil

from pyraft_fast._config.files.environment import meant_for_a_node
from pyraft_fast._tools.bench.protocols import LOOPBACK, TIMEOUT_SECONDS

TAIL_CHARACTERS: Final = 300
STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Process:
    """A program that runs in `folder`, and whose output goes to a file there.

    One that `is_interactive` answers each line of JSON on its input with one on its output.
    """

    def __init__(
        self, line: list[str], folder: Path, env: dict[str, str], is_interactive: bool
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._output = folder / "output.txt"
        # On a node's host, our variables would lead these servers into its cluster.
        inherited = {
            name: os.environ[name] for name in os.environ.keys() - meant_for_a_node(os.environ)
        }
        with self._output.open("ab") as output:
            self._popen = subprocess.Popen(
                line,
                cwd=folder,
                stdin=subprocess.PIPE if is_interactive else subprocess.DEVNULL,
                stdout=subprocess.PIPE if is_interactive else output,
                stderr=output,
                env={**inherited, **env},
                start_new_session=True,  # we handle Ctrl-C, and stop it ourselves
            )

    def pids(self) -> list[int]:
        """Return its pid and those of its children, or nothing if it has ended."""
        if self._popen.poll() is not None:
            return []
        found = [self._popen.pid]
        with contextlib.suppress(OSError):
            for children in Path(f"/proc/{self._popen.pid}/task").glob("*/children"):
                found += map(int, children.read_text().split())
        return found

    def tail(self) -> str:
        """Return the end of its output, on one line."""
        return " ".join(self._output.read_text(errors="replace").split())[-TAIL_CHARACTERS:]

    def ask(self, **question: Any) -> Any:
        """Ask an interactive program. Its answer may take `seconds`, if the question has them."""
        stdin, stdout = self._popen.stdin, self._popen.stdout
        if stdin and stdout:
            stdin.write(json.dumps(question).encode() + b"\n")
            stdin.flush()
            seconds = question.get("seconds", 0) + TIMEOUT_SECONDS
            if select.select([stdout], [], [], seconds)[0] and (line := stdout.readline()):
                return json.loads(line)
        raise RuntimeError(f"the program did not answer: {self.tail()}")

    def kill(self) -> None:
        """Kill it and its children with SIGKILL, and wait for it."""
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self._popen.wait()
        for pipe in filter(None, (self._popen.stdin, self._popen.stdout)):
            with contextlib.suppress(BrokenPipeError):
                pipe.close()


def free_ports(count: int) -> int:
    """Find `count` consecutive free ports below the ephemeral range, and return the first."""
    for _ in range(1000):
        first = random.randrange(10_000, 32_000 - count)
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            for port in range(first, first + count):
                stack.enter_context(socket.socket()).bind((LOOPBACK, port))
            return first
    raise RuntimeError(f"found no {count} consecutive free ports")


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Defer Ctrl-C and its relatives until the block exits, so that no process is left behind."""
    received: list[int] = []
    handlers = {
        number: signal.signal(number, lambda n, _: received.append(n)) for number in STOP_SIGNALS
    }
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
    if received:
        raise KeyboardInterrupt


class CpuMeter:
    """Measures the CPU time that some processes use from now on."""

    def __init__(self, pids: Iterable[int]) -> None:
        self._began = {pid: cpu_seconds(pid) for pid in pids}

    def seconds(self) -> float:
        """Return their sum. A process that has ended counts as zero."""
        return sum(max(0.0, cpu_seconds(pid) - began) for pid, began in self._began.items())


def cpu_seconds(pid: int) -> float:
    """Return the CPU time that a process has used so far."""
    # This is clock_getcpuclockid(), which Python lacks. /proc counts only steps of 10 ms.
    with contextlib.suppress(OSError):
        return time.clock_gettime(~pid << 3 | 2)
    return 0.0


def memory_bytes(pids: Iterable[int]) -> int:
    """Return the memory of some processes as PSS, which counts shared pages only once."""
    total = 0
    for pid in pids:
        with contextlib.suppress(psutil.Error):
            total += getattr(psutil.Process(pid).memory_full_info(), "pss", 0)  # only on Linux
    return total
