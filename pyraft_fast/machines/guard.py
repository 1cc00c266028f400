"""Catches at run time what the static check cannot see, such as a library that reads the clock.

`with guarding(command):` watches the current thread in two ways:

- Audit events reveal files, sockets, processes and other effects. An audit hook cannot be removed,
  so ours returns at once unless the thread is running a write.
- Clocks, random numbers and the environment have no audit events, so we watch calls. Before Python
  3.12 a profile function is set for the duration of the write. Later versions use `sys.monitoring`,
  which switches itself off at call sites that call something harmless. Both recognize a function
  under any name.

Nothing is patched, so other threads and the code around the write are unaffected. This package,
`logging`, imports and finalizers are exempt, even inside a write.
"""

from __future__ import annotations

import datetime
import gc
import os
import random
import sys
import sysconfig
import threading
import time
import uuid
from collections.abc import Iterator
from types import BuiltinFunctionType, CodeType, FrameType, MethodDescriptorType, TracebackType
from typing import Any, Final

from pyraft_fast._commands.fingerprint import package
from pyraft_fast.errors import RaftException
from pyraft_fast.machines.purity.exemptions import is_excused
from pyraft_fast.machines.purity.rules import HOMES, SYSTEM, name_of, rule_of


class ImpureWrite(RaftException):
    """A write used something that is not the same on every node; the message says what."""


class _Inside(threading.local):
    """The write that runs in a thread."""

    guard: _Guard | None = None


_inside: Final = _Inside()
_STDLIB: Final = tuple(
    path for name in ("stdlib", "platstdlib") if (path := sysconfig.get_paths().get(name))
)
_GENERATED: Final = ("<string>", "<frozen ", "<attrs ")  # constructors of dataclasses, imports
# Exempt modules: whoever calls them, they do not affect the data.
_FREE: Final = {
    "logging", "warnings", "traceback", "linecache", "importlib", "zoneinfo", "pytz", "dateutil",
    "tzdata", "weakref", "pkgutil", "structlog", "loguru",
}  # fmt: skip
# Audit event names start with their module. These modules have side effects.
_EFFECTS: Final = {
    "open", "os", "socket", "subprocess", "shutil", "tempfile", "sqlite3", "urllib", "http",
    "smtplib", "ftplib", "poplib", "imaplib", "telnetlib", "nntplib", "webbrowser", "fcntl", "mmap",
    "syslog", "pty", "signal", "glob", "_thread",
}  # fmt: skip
_EVENTS: Final = {
    "builtins.input": "builtins.input", "open": "builtins.open",
    "urllib.Request": "urllib.request.urlopen",
    "_thread.start_new_thread": "threading.Thread",
    "_thread.start_joinable_thread": "threading.Thread",
}  # fmt: skip


# Compiled code has no frame to identify it, so reading is allowed in these folders: time zone
# tables, and this package.
_TABLES: Final = ("/zoneinfo/", f"{os.path.dirname(os.path.dirname(__file__))}/")


def _watched() -> set[Any]:
    """The functions written in C that a write may not call and that have no audit event."""
    clocks = (
        "time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns",
        "process_time", "process_time_ns", "thread_time", "thread_time_ns", "clock_gettime",
        "clock_gettime_ns", "sleep",
    )  # fmt: skip
    system = (
        "urandom", "getrandom", "getpid", "getppid", "getuid", "getlogin", "uname", "getcwd",
        "getloadavg", "cpu_count", "stat", "lstat",
    )  # fmt: skip
    found = [getattr(time, name, None) for name in clocks]
    found += [getattr(os, name, None) for name in system]
    found += [getattr(threading, name, None) for name in ("_start_new_thread",)]
    day = datetime.date
    found += [datetime.datetime.now, datetime.datetime.utcnow, datetime.datetime.today, day.today]
    found += [random.random, random.getrandbits, print]
    found += [getattr(uuid, "_generate_time_safe", None)]
    return {one for one in found if one is not None}


_FUNCTIONS: Final = _watched()
_GLOBAL_RNG: Final = random.random.__self__  # type: ignore[attr-defined]  # the global generator
_DRAWING: Final = {random.Random.random, random.Random.getrandbits}
# Watched by code object: reading the environment, and creating an unseeded generator.
_ENVIRONMENT: Final = {
    getattr(type(os.environ), name).__code__ for name in ("__getitem__", "__iter__", "__setitem__")
}
_SEED: Final = random.Random.seed.__code__


class _Guard:
    """Watches one running write and remembers a violation."""

    __slots__ = ("_frame", "_outer", "_profiles", "_refused", "command", "with_calls")

    def __init__(self, command: str, with_calls: bool) -> None:
        self.command = command
        self.with_calls = with_calls
        self._profiles = False
        self._refused: ImpureWrite | None = None
        self._outer: _Guard | None = None
        self._frame: FrameType | None = None

    def __enter__(self) -> None:
        _install(self.with_calls)
        self._frame = sys._getframe().f_back
        self._outer = _inside.guard
        _inside.guard = self
        if self.with_calls and sys.version_info < (3, 12) and sys.getprofile() is None:
            self._profiles = True  # only if no other profiler is running
            sys.setprofile(_on_profile)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        if self._profiles:
            sys.setprofile(None)
        _inside.guard = outer = self._outer
        self._frame = None
        refused, self._refused = self._refused, None
        if refused is None:
            return
        if outer is not None:
            outer._refused = outer._refused or refused
        if error is None or (isinstance(error, Exception) and not isinstance(error, ImpureWrite)):
            raise refused from error  # the write caught the error and carried on

    def refuse(self, name: str, frame: FrameType) -> None:
        """Raise ImpureWrite for a use of `name` in `frame`, unless a caller is exempt."""
        frames = [*_up_to(self._frame, frame)]
        if any(map(_is_free, frames)):
            return
        rule = rule_of(name) or SYSTEM
        while frames and _is_library(frames[0]):
            above = _shown(frames[0])
            found = rule_of(above)
            if found is not None:  # uuid.uuid4 says more than the os.urandom in it
                name, rule = above, found
            elif "-packages/" in frames[0].f_code.co_filename:
                break
            frames.pop(0)
        if frames and package(_module(frames[0])) == "pyraft_fast":
            return
        name = name.removeprefix("builtins.") + ("" if name == "os.environ" else "()")
        text = f"{self.command} uses {name}{_place(frames)}: {rule.why}; {rule.instead}"
        self._refused = ImpureWrite(text)
        raise self._refused


def _up_to(last: FrameType | None, frame: FrameType | None) -> Iterator[FrameType]:
    """A frame and those that called it, `last` being the outermost."""
    while frame is not None:
        yield frame
        frame = None if frame is last else frame.f_back


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _is_free(frame: FrameType) -> bool:
    """Whether the code in a frame is exempt, by default or through `pure`."""
    code = frame.f_code
    if package(_module(frame)) in _FREE or code.co_name == "__del__" or is_excused(code):
        return True
    if _module(frame).startswith("pydantic.plugin"):  # looks for plugins when a type is first used
        return True
    return any(getattr(one, "__code__", None) is code for one in gc.callbacks)


def _is_library(frame: FrameType) -> bool:
    path = frame.f_code.co_filename
    return path.startswith((*_GENERATED, *_STDLIB)) or "-packages/" in path


def _shown(frame: FrameType) -> str:
    """The dotted name of the library function in a frame, or "" if it is private."""
    name = frame.f_code.co_name
    held = frame.f_locals.get("self")
    if held is not None and held is not _GLOBAL_RNG:
        name = type(held).__name__ + ("" if name == "__init__" else f".{name}")
    home = _module(frame)
    return "" if name.startswith("_") or "._" in name else f"{HOMES.get(home, home)}.{name}"


def _place(frames: list[FrameType]) -> str:
    """The program's file and line, and the library function that it called there."""
    through = ""
    for one in frames:
        if not _is_library(one):
            return f" ({os.path.basename(one.f_code.co_filename)}:{one.f_lineno}{through})"
        through = f", through {_module(one)}.{one.f_code.co_name}"
    return ""


def guarding(command: str, *, calls: bool = True) -> _Guard:
    """A context manager that refuses nondeterministic operations in this thread.

    ImpureWrite is raised at the operation, and again on exit if the write caught it. Before Python
    3.12, watching calls makes a write several times slower. With `calls=False`, only operations
    with audit events are refused: files, sockets, processes and the like.
    """
    return _Guard(command, calls)


def _on_event(
    event: str,
    details: tuple[Any, ...],
    inside: _Inside = _inside,
    effects: set[str] = _EFFECTS,
    names: dict[str, str] = _EVENTS,
    tables: tuple[str, ...] = _TABLES,
) -> None:
    """The audit hook. Globals are bound as defaults, since it also runs during shutdown."""
    guard = inside.guard
    if guard is None or (event not in names and event.partition(".")[0] not in effects):
        return
    if event != "open" or details[1] != "r" or not any(one in str(details[0]) for one in tables):
        guard.refuse(names.get(event, event), sys._getframe(1))


def _on_profile(frame: FrameType, event: str, function: Any) -> None:
    """The profile function of a thread that runs a write, before Python 3.12."""
    guard = _inside.guard
    if guard is None:
        return
    if event == "c_call":
        if function in _FUNCTIONS:
            guard.refuse(name_of(function), frame)
    elif event == "call":
        _on_start(frame.f_code, 0, frame)


def _on_start(code: CodeType, _: int, frame: FrameType | None = None) -> None:
    """Check a Python function as it starts."""
    guard = _inside.guard
    if guard is None or not guard.with_calls or (code is not _SEED and code not in _ENVIRONMENT):
        return
    frame = frame or sys._getframe(1)
    if code is not _SEED:
        guard.refuse("os.environ", frame)
    elif frame.f_locals.get("a") is None:
        guard.refuse("random.Random", frame)


_lock: Final = threading.Lock()
_is_hooked = False
_tool: int | None = None  # our number for sys.monitoring


def _install(with_calls: bool) -> None:
    """Install the hooks, once for all threads."""
    global _is_hooked
    if not _is_hooked:
        with _lock:
            if not _is_hooked:
                sys.addaudithook(_on_event)
                _is_hooked = True
    if sys.version_info >= (3, 12) and with_calls and _tool is None:
        with _lock:
            if _tool is None:
                _monitor()


if sys.version_info >= (3, 12):
    _monitoring: Final = sys.monitoring

    def _monitor() -> None:
        global _tool
        free = [one for one in (4, 3) if _monitoring.get_tool(one) is None]
        if not free:
            return  # other tools hold both ids; audit events are still checked
        number = free[0]
        _monitoring.use_tool_id(number, "pyraft-fast writes")
        events = _monitoring.events
        _monitoring.register_callback(number, events.CALL, _on_call)
        _monitoring.register_callback(number, events.PY_START, _on_start)
        for code in (_SEED, *_ENVIRONMENT):
            _monitoring.set_local_events(number, code, events.PY_START)
        _monitoring.set_events(number, events.CALL)
        _tool = number

    def _on_call(_: CodeType, __: int, function: Any, first: Any) -> Any:
        """Check a call in any thread, and stop monitoring call sites that are harmless."""
        # Look up C functions only: hashing another object could run program code.
        is_native = isinstance(function, BuiltinFunctionType | MethodDescriptorType)
        is_watched = is_native and function in _FUNCTIONS
        if not is_watched and not (is_native and function in _DRAWING):
            return _monitoring.DISABLE
        guard = _inside.guard
        if guard is not None and guard.with_calls and (is_watched or first is _GLOBAL_RNG):
            name = name_of(function) if is_watched else f"random.{function.__name__}"
            guard.refuse(name, sys._getframe(1))
        return None


def uninstall() -> None:
    """Stop listening to calls, in all threads. The audit hook stays, and does nothing."""
    global _tool
    if sys.version_info >= (3, 12):
        with _lock:
            if _tool is not None:
                _monitoring.set_events(_tool, 0)
                for code in (_SEED, *_ENVIRONMENT):
                    _monitoring.set_local_events(_tool, code, 0)
                _monitoring.free_tool_id(_tool)
                _tool = None
