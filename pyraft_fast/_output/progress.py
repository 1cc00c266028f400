"""A progress line, shown only on a terminal."""

import time
from math import ceil
from typing import Final, TextIO

SHOW_SECONDS: Final = 0.1
BAR_WIDTH: Final = 24
CLEAR: Final = "\r\x1b[K"
UNITS: Final = ("bytes", "kB", "MB", "GB", "TB")


class ProgressLine:
    """Redraws the line at most every SHOW_SECONDS."""

    def __init__(self, err: TextIO | None) -> None:
        self._warnings = err
        self._err = err if err is not None and err.isatty() else None
        self._next = 0.0
        self._is_shown = False

    def __enter__(self) -> ProgressLine:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

    @property
    def is_watched(self) -> bool:
        """Whether the output goes to a terminal."""
        return self._err is not None

    def show(self, text: str, done: float = 0, total: float = 0) -> None:
        """Update the line. It includes a bar if the total is known."""
        now = time.monotonic()
        if self._err is None or now < self._next:
            return
        self._next = now + SHOW_SECONDS
        share = min(1.0, done / total) if total > 0 else 0.0
        full = round(BAR_WIDTH * share)
        bar = f"[{'#' * full}{'.' * (BAR_WIDTH - full)}] {share:4.0%} " if total > 0 else ""
        self._err.write(f"{CLEAR}{bar}{text}")
        self._err.flush()
        self._is_shown = True

    def print_line(self, text: str, is_needed: bool = False) -> None:
        """Print a permanent line on the terminal or, if it `is_needed`, wherever output goes."""
        if (err := self._warnings if is_needed else self._err) is not None:
            self.clear()
            err.write(text + "\n")

    def warn(self, text: str) -> None:
        """Print a warning, even if the output goes to no terminal."""
        self.print_line(f"warning: {text}", is_needed=True)

    def clear(self) -> None:
        """Erase the progress line."""
        if self._err is not None and self._is_shown:
            self._err.write(CLEAR)
            self._err.flush()
            self._is_shown = False
        self._next = 0.0


def size_of(nbytes: float) -> str:
    """Format a byte count with a suitable unit."""
    unit = 0
    while nbytes >= 1000 and unit < len(UNITS) - 1:
        nbytes /= 1000
        unit += 1
    return f"{nbytes:.0f} {UNITS[unit]}" if unit < 2 else f"{nbytes:.1f} {UNITS[unit]}"


def time_left(seconds: float) -> str:
    """An estimate in words, rounded up: "40 s left" or "3 min left"."""
    whole = ceil(seconds)
    return f"{whole} s left" if whole < 120 else f"{ceil(whole / 60)} min left"
