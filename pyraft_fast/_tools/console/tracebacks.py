"""Makes the tracebacks in a node's output begin in the user's code."""

import re
from typing import Final

from pyraft_fast._output.development import is_program_source

HEADING: Final = "Traceback (most recent call last):"
FRAME: Final = re.compile(r' +File "(/[^"]+)", line ')  # compiled modules have relative paths
HELD_LINES_MAX: Final = 1000


class TracebackTrimmer:
    """Drops the frames before the program's first. A traceback without one stays whole."""

    def __init__(self) -> None:
        self._indent = ""  # of the frames, while we look for the program's
        self._held: list[str] = []

    def feed(self, line: str) -> list[str]:
        frame = FRAME.match(line)
        if frame and is_program_source(frame[1]):
            self._held.clear()
        elif self._indent and line.startswith(self._indent) and len(self._held) < HELD_LINES_MAX:
            self._held.append(line)
            return []
        margin = line.removesuffix(line.lstrip())
        self._indent = f"{margin}  " if line.endswith(HEADING) else ""
        shown = [*self._held, line]
        self._held.clear()
        return shown
