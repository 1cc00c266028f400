"""The terminal of `pyraft-fast dev`, which the nodes, a debugger and `dev` itself share."""

import os
import re
import select
import time
from collections import Counter, deque
from typing import Final, TextIO

from pyraft_fast._ipc.spawn import is_open
from pyraft_fast._tools.console.members import DevMember
from pyraft_fast._tools.console.tracebacks import TracebackTrimmer

POLL_SECONDS: Final = 0.1
STEP_SECONDS: Final = 0.5  # for a debugger to prompt again, before it counts as gone
DISTINCT_LINES_MAX: Final = 10_000  # that are remembered to leave out their repetitions
COLORS: Final = (36, 33, 35, 32, 34)
LOG_PREFIX: Final = re.compile(r"\[([A-Z]+)\]\[.*?\d{4}-\d\d-\d\d (\d\d:\d\d:\d\d\.\d{3})\d*\] ")
# A node's own line, in our format or the program's.
ROUTINE: Final = re.compile(r"\bINFO\b.*\[\d+-\d+\([lfc]\)[:\]]")
# These would scroll advice away. Snapshots follow most writes here, and a repair has its own error.
NEVER_SHOWN: Final = re.compile(
    r"snapshot of index \d+ (taken|received|to \S+: done|\(\d+ bytes\) (to|from))"
    r"|has differed from this node since entry"
    r"|replaces this node's data, .*; getting the data"
    r"|a majority has confirmed this node's data"
)


class Terminal:
    """Shows the nodes' output, and passes typed lines to a debugger or to `take_keys`."""

    def __init__(self, members: list[DevMember], out: TextIO) -> None:
        self._members = members
        self._trimmers = {member: TracebackTrimmer() for member in members}
        self._out = out
        self._has_colors = out.isatty() and not os.environ.get("NO_COLOR")
        self._keyboard = [0] if is_open(0) else []  # standard input, until it ends
        self._typed: deque[str] = deque()
        self._is_quiet = True
        # While it is quiet: how often each node has written each line.
        self._written: dict[str, Counter[int]] = {}
        self._prompting: DevMember | None = None
        self._stepping_until = 0.0
        self.is_closed = False

    def set_quiet(self, is_quiet: bool) -> None:
        """Leave out the 50 routine lines of a start or a stop, and all but one of equal errors."""
        self._is_quiet = is_quiet
        self._written.clear()

    def poll(self) -> list[str]:
        """Pass on output and input for a moment. Returns the nodes' lines that were shown."""
        shown = []
        until = time.monotonic() + POLL_SECONDS
        while (left := until - time.monotonic()) > 0:
            pipes = {member.output: member for member in self._members if member.output >= 0}
            for fd in select.select([*pipes, *self._keyboard], [], [], left)[0]:
                if fd in pipes:
                    shown += self._show_output(pipes[fd])
                else:
                    self._read_keyboard()
            if self._prompting is not None and self._typed:
                self._answer_debugger(self._typed.popleft())
            elif not self._keyboard:
                self.dismiss_debugger()
        return shown

    # Input

    def take_keys(self) -> list[str]:
        """The words that were typed for `dev` itself."""
        if self.is_debugging:
            return []
        keys = " ".join(self._typed).lower().split()
        self._typed.clear()
        return keys

    def _read_keyboard(self) -> None:
        try:
            typed = os.read(0, 4096).decode(errors="replace")
        except OSError:
            typed = ""
        if typed:
            self._typed += typed.splitlines()
        elif self._prompting is not None:  # Ctrl-D
            self.dismiss_debugger()
        else:
            self._keyboard = []

    @property
    def is_debugging(self) -> bool:
        return self._prompting is not None or time.monotonic() < self._stepping_until

    def dismiss_debugger(self) -> None:
        """Let a paused command finish. Quitting would leave a handler's changes half done."""
        if self._prompting is not None:
            self._write("continue\n")
            self._answer_debugger("continue")

    def _answer_debugger(self, line: str) -> None:
        if self._prompting is not None:
            self._prompting.send(line)
        self._prompting = None
        self._stepping_until = time.monotonic() + STEP_SECONDS

    # Output

    def say(self, text: str) -> None:
        self._write(self._styled(text, 1) + "\n")

    def _show_output(self, member: DevMember) -> list[str]:
        written, prompt = member.read(self.is_debugging)
        lines = []
        for line in written:
            if not NEVER_SHOWN.search(line):
                lines += self._trimmers[member].feed(line)
        if self._is_quiet:
            lines = [line for line in lines if self._is_news(member, line)]
        mark = self._styled(f"node {member.number} |", COLORS[member.number % len(COLORS)])
        for line in lines:
            self._write(f"{mark} {shortened(line)}\n")
        if prompt:
            self._prompting = member
            self._write(prompt)
        elif member.output < 0:
            self._prompting = None
        return lines

    def _is_news(self, member: DevMember, line: str) -> bool:
        if ROUTINE.search(line):
            return False
        if len(self._written) >= DISTINCT_LINES_MAX:
            self._written.clear()
        counts = self._written.setdefault(LOG_PREFIX.sub("", line), Counter())
        is_first = counts[member.number] == max(counts.values(), default=0)
        counts[member.number] += 1
        return is_first

    def _styled(self, text: str, code: int) -> str:
        return f"\x1b[{code}m{text}\x1b[0m" if self._has_colors else text

    def _write(self, text: str) -> None:
        try:
            self._out.write(text)
            self._out.flush()
        except OSError:
            self.is_closed = True


def shortened(line: str) -> str:
    """Keep only the time of day of a log line's prefix, and its level unless that is INFO."""
    found = LOG_PREFIX.match(line)
    if found is None:
        return line
    level = "" if found[1] == "INFO" else f"{found[1]} "
    return f"{found[2]} {level}{line[found.end() :]}"
