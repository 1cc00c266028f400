"""A node's side of `pyraft-fast dev`, which names a file in the environment of its nodes."""

import contextlib
import functools
import json
import logging
import os
import shlex
import sys
import zlib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from pyraft_fast.errors import StartError, text_of

FLAGS_VARIABLE: Final = "NODE"
FOLDER_VARIABLE: Final = "PYRAFT_FAST_DEV_FOLDER"  # the node's --dir, as it stands in its flags
# The file to which a node appends the paths of its program's modules, one per line.
SOURCES_VARIABLE: Final = "PYRAFT_FAST_DEV_SOURCES"
STOPPING_SUFFIX: Final = ".stopping"  # of a file next to it
# Of a file with the sources' change times when the nodes started. Only a `dev` that reloads has it.
STARTED_SUFFIX: Final = ".started"
WARNINGS_SUFFIX: Final = ".warnings"  # of a folder with an empty file for each logged warning
WARNINGS_MAX: Final = 1000  # that one process compares with those of the others
LIBRARY_FOLDERS: Final = (
    os.path.dirname(os.__file__) + os.sep,
    os.path.dirname(os.path.dirname(__file__)) + os.sep,
)
INSTALLED: Final = frozenset({"site-packages", "dist-packages"})
# For a log entry that has another outcome, and for one whose handler is gone.
ACCEPT_ADVICE: Final = (
    "To keep the data and accept the new results of the last calls, type a and Enter"
)
PUT_BACK_ADVICE: Final = "Put it back and save. You can remove it once the cluster is ready"

_warning_counts: Final[Counter[int]] = Counter()  # by the checksum of their text


def is_under_dev() -> bool:
    """Whether `pyraft-fast dev` has started this process."""
    return SOURCES_VARIABLE in os.environ


def with_dev_flags(argv: Sequence[str] | None) -> Sequence[str] | None:
    """Put the flags from `dev` before a program's arguments, unless they are among them.

    `dev` cannot add them to a command such as `python -m shop`, which may be a web server.
    """
    words = sys.argv[1:] if argv is None else argv
    folder = os.environ.get(FOLDER_VARIABLE)
    if folder is None or folder in words:
        return argv
    return [*shlex.split(os.environ.get(FLAGS_VARIABLE, "")), *words]


def check_dev_folder(folder: str) -> None:
    """Raise StartError if a node of `dev` has another folder, which may hold real data."""
    own = os.environ.get(FOLDER_VARIABLE)
    if own is not None and not Path(folder).resolve().is_relative_to(Path(own).resolve()):
        raise StartError(
            f"`dev` opens no data outside its own folder, but this node asks for {folder}. Create "
            "the node with raft.make_default_node(), and give it no folder. To keep the data, put "
            "--dir right after `dev`"
        )


def is_first_to_log(record: logging.LogRecord) -> bool:
    """A log filter that drops a warning if another node has logged it, with its traceback."""
    if record.levelno < logging.WARNING or not is_under_dev():  # the environment may have changed
        return True
    text = record.getMessage().removeprefix(f"[{getattr(record, 'node', '')}] ")
    if record.exc_info and (error := record.exc_info[1]) is not None:
        text += text_of(error)
    return _is_first_to_say(text)


def _is_first_to_say(text: str) -> bool:
    """All nodes run a write handler, so all meet its mistake. The first to create a file wins."""
    if _warning_counts.total() >= WARNINGS_MAX:
        return True
    checksum = zlib.crc32(text.encode(errors="replace"))
    _warning_counts[checksum] += 1
    folder = Path(os.environ[SOURCES_VARIABLE] + WARNINGS_SUFFIX)
    try:
        folder.mkdir(exist_ok=True)
        (folder / f"{checksum}-{_warning_counts[checksum]}").touch(exist_ok=False)
    except OSError as failure:
        return not isinstance(failure, FileExistsError)
    return True


def is_stopping_all() -> bool:
    """Whether `dev` is stopping all nodes, so that each should wait for the others' last writes."""
    return is_under_dev() and os.path.exists(os.environ[SOURCES_VARIABLE] + STOPPING_SUFFIX)


def is_program_outdated() -> bool:
    """Whether `dev` is stopping this program, or is about to because a file has been saved."""
    if not is_under_dev():
        return False
    try:
        return is_stopping_all() or _has_saved_source(os.environ[SOURCES_VARIABLE])
    except FileNotFoundError:  # reloading is off
        return False


def _has_saved_source(report: str) -> bool:
    """The test of `SourceWatch`, whose next poll may come too late."""
    started_ns, known = json.loads(Path(report + STARTED_SUFFIX).read_bytes())
    if any(_changed_ns(path) != changed_ns for path, changed_ns in known.items()):
        return True
    reported = set(os.fsdecode(Path(report).read_bytes()).splitlines())
    return any(_changed_ns(path) > started_ns for path in reported - known.keys())


def _changed_ns(path: str) -> int:
    try:
        return os.stat(path).st_ctime_ns
    except OSError, ValueError:
        return 0


def is_program_source(path: str) -> bool:
    """Whether this is a Python file that belongs to no library."""
    is_library = path.startswith(LIBRARY_FOLDERS) or not INSTALLED.isdisjoint(path.split(os.sep))
    return path.endswith(".py") and not is_library


@functools.cache
def report_sources() -> None:
    """Tell `dev` of the modules that this process has imported, and of those it imports later."""
    sys.addaudithook(_on_event)
    for module in sys.modules.copy().values():
        with contextlib.suppress(AttributeError, TypeError):
            # An ordinary look at a lazy module would import it.
            _report(str(object.__getattribute__(module, "__file__")))


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "exec":
        _report(getattr(arguments[0], "co_filename", ""))
    elif event == "compile":  # a module with a syntax error gets no further
        _report(str(arguments[1]))


@functools.lru_cache(maxsize=4096)
def _report(path: str) -> None:
    if not is_program_source(path):
        return
    with contextlib.suppress(OSError, KeyError), open(os.environ[SOURCES_VARIABLE], "ab") as file:
        file.write(os.fsencode(os.path.abspath(path)) + b"\n")


def skip_breakpoint(*args: object, **kwargs: object) -> None:
    """Stand in for `breakpoint()` on nodes that share a terminal."""
    frame = sys._getframe(1)
    text = (
        f"skipped the breakpoint at {frame.f_code.co_filename}:{frame.f_lineno}, because several "
        "nodes share this terminal; to debug, start with `pyraft-fast dev --nodes 1`\n"
    )
    if _is_first_to_say(text):
        sys.stderr.write(text)
