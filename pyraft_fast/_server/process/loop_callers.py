"""Tells our callbacks on the serving loop from those that a program's handlers have left there."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Iterable
from types import CodeType, FrameType


def has_escaped_ours(error: BaseException) -> bool:
    """Whether the callback from which an exception has escaped belongs to this package."""
    return _is_ours(frame for frame, _ in traceback.walk_tb(error.__traceback__)) is True


def is_in_programs(loop_runner: CodeType) -> bool:
    """Whether the loop, which `loop_runner` has started, is running a callback of the program."""
    inner: list[FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe(1)):
        if frame.f_code is loop_runner:
            return _is_ours(reversed(inner)) is False
        package, _, module = _module_of(frame)
        if package == "pyraft_fast" and module.startswith("_server."):  # whoever has wrapped it
            return False
        if package not in sys.stdlib_module_names:  # our compiled code calls these too
            inner.append(frame)
    return False


def _is_ours(frames: Iterable[FrameType]) -> bool | None:
    """Judge a callback by its outermost frame. None if it has none, as compiled code may.

    A program may schedule one of our methods too, as in `call_later(1, self.held.pop, key)`.
    """
    for package, _, module in map(_module_of, frames):
        if package not in ("asyncio", "uvloop"):
            is_called_by_programs = module.startswith(("machines.", "node", "ready.", "client."))
            return package == "pyraft_fast" and (not is_called_by_programs or "_versions" in module)
    return None


def _module_of(frame: FrameType) -> tuple[str, str, str]:
    return str(frame.f_globals.get("__name__")).partition(".")
