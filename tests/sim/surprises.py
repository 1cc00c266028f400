"""Raises an exception at a random call inside the product, as if memory had run out there."""

import errno
import inspect
import os
import sys
from types import FrameType
from typing import TYPE_CHECKING, Any, Final

import pyraft_fast

if TYPE_CHECKING:
    from tests.sim.loop import Process
    from tests.sim.machine import Machine

PRODUCT: Final = os.path.dirname(pyraft_fast.__file__)
TEXT: Final = "out of memory"
PATIENCE_SECONDS: Final = 0.3  # tracing is slow, so an idle process is spared


def arm(machine: Machine, process: Process, calls: int, is_shallow: bool) -> None:
    """Make the function call with this number fail. Only one fault can be armed at a time.

    With `is_shallow`, only the steps of busy turns count, which are few among all calls.
    """
    world, nemesis = machine.world, machine.simulation.nemesis

    def on_event(frame: FrameType, event: str, _: Any) -> None:
        nonlocal calls
        if event != "call" or world.current is not process or process.is_dead:
            return
        if is_shallow and not _is_busy_turn(frame.f_back):
            return
        if _is_product(frame) and _is_product(frame.f_back) and (calls := calls - 1) <= 0:
            # Closing a generator counts as a call too, but Python ignores an exception there.
            is_generator = frame.f_code.co_flags & inspect.CO_GENERATOR
            if is_generator or _is_checking(frame) or not nemesis.may_strike:
                return
            machine.was_surprised = True
            machine.log_event("has an exception in %s", frame.f_code.co_name)
            machine.simulation.count("unexpected exception")
            # Either also ends the tracing. No step of a turn expects an error of the system.
            is_system = is_shallow and process is not machine.serving and world.steps % 2
            raise OSError(errno.ENOMEM, TEXT) if is_system else MemoryError(TEXT)

    def disarm() -> None:
        if sys.getprofile() is on_event:
            sys.setprofile(None)

    sys.setprofile(on_event)
    world.harness.after(PATIENCE_SECONDS, disarm)


def _is_busy_turn(frame: FrameType) -> bool:
    """Whether consensus has entries to write there, or serving has some to apply."""
    name = frame.f_code.co_name
    if name == "_turn":
        return bool(getattr(frame.f_locals.get("work"), "entries", None))
    return name == "drain" and frame.f_locals.get("has_entries", False)


def _is_product(frame: FrameType | None) -> bool:
    return frame is not None and frame.f_code.co_filename.startswith(PRODUCT)


def _is_checking(frame: FrameType | None) -> bool:
    """Whether one of the simulator's checks has called the product; see `checks.loud`."""
    while frame is not None and frame.f_code.co_name != "checked":
        frame = frame.f_back
    return frame is not None
