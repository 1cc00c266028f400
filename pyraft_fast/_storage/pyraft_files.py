"""Reads the files of the original pyraft without executing them.

The original wrote `str(data)` and evaluated it to read it back. The text is a Python dict with the
user's keys, optional metadata under `_META_`, and deadlines under `ttl`. Those two keys do not
become items.

Only literals are accepted here: strings, numbers, bytes, tuples, lists, dicts, sets, True, False
and None. Anything else, such as an object that the original could write but never restore, is
rejected with its position.
"""

import ast
import os
import re
import shlex
from collections.abc import Iterator
from typing import Any, NamedTuple, TextIO

from pyraft_fast._base.limits import PYRAFT_FILE_BYTES_MAX
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import failing
from pyraft_fast._storage.inputs import open_at_start
from pyraft_fast.errors import StorageError

META_KEY = "_META_"
TTL_KEY = "ttl"
KEPT = "pyraft-files"  # the folder that they are moved to


class PyraftSnapshot(NamedTuple):
    """Items and deadlines (in epoch seconds) by key, and the original's metadata."""

    items: dict[Any, Any]
    ttl: dict[Any, float]
    meta: dict[str, Any]


def read(path: str) -> PyraftSnapshot:
    """Read a pyraft snapshot from a file.

    Raises StorageError if it is unreadable, malformed or longer than PYRAFT_FILE_BYTES_MAX.
    """
    with failing("read", path):
        size = os.path.getsize(path)
        if size > PYRAFT_FILE_BYTES_MAX:
            raise StorageError(
                f"{path} has {size} bytes, more than the {PYRAFT_FILE_BYTES_MAX} allowed"
            )
        with open_at_start(path) as file:
            data = file.read(PYRAFT_FILE_BYTES_MAX + 1)
    try:
        return parse(data.decode("utf-8", "surrogateescape"))
    except StorageError as error:
        raise StorageError(f"{path}: {error}") from error


def parse(text: str) -> PyraftSnapshot:
    """Read the original's snapshot text. Raises StorageError."""
    if len(text) > PYRAFT_FILE_BYTES_MAX:
        raise StorageError(f"the text has more than {PYRAFT_FILE_BYTES_MAX} characters")
    try:
        data = ast.literal_eval(text.strip())
    except SyntaxError as error:
        place = f"line {error.lineno}, column {error.offset}"
        raise StorageError(f"not a snapshot of pyraft: {error.msg} at {place}") from error
    except ValueError as error:
        raise StorageError(f"not a snapshot of pyraft: {_plain(error)}") from error
    except (MemoryError, RecursionError, TypeError) as error:
        reason = "nested too deep" if not isinstance(error, TypeError) else str(error)
        raise StorageError(f"not a snapshot of pyraft: {reason}") from error

    if not isinstance(data, dict):
        raise StorageError(f"not a snapshot of pyraft: a {type(data).__name__}, not a dict")
    meta = data.pop(META_KEY, {})
    ttl = data.pop(TTL_KEY, {})
    if not isinstance(meta, dict):
        raise StorageError(f"not a snapshot of pyraft: {META_KEY} is a {type(meta).__name__}")
    if not isinstance(ttl, dict):
        raise StorageError(f"not a snapshot of pyraft: {TTL_KEY} is a {type(ttl).__name__}")

    deadlines: dict[Any, float] = {}
    for key, deadline in ttl.items():
        if isinstance(deadline, bool) or not isinstance(deadline, (int, float)):
            raise StorageError(f"not a snapshot of pyraft: the deadline of {key!r} is not a number")
        deadlines[key] = float(deadline)
    return PyraftSnapshot(data, deadlines, meta)


def _plain(error: ValueError) -> str:
    """Return the message of `literal_eval` without the memory address in it."""
    text = str(error)
    return "something in it is not a literal" if "malformed node" in text else text


def is_pyraft_file(path: str) -> bool:
    """Whether a file is a snapshot or a log of pyraft. Ours begin with a length and a checksum."""
    if not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        top = file.read(64)
    return top.startswith((b"*5\r\n:", b"{'", b'{"')) and b"\0" not in top


def files_of(folder: str, nid: str) -> list[str]:
    """The names of a node's snapshots and logs of pyraft. Raises OSError."""
    own = re.compile(rf"(raft_{re.escape(nid)}_|{re.escape(names.prefix(nid))})[\d_]+\.(log|dat)")
    listed = filter(own.fullmatch, os.listdir(folder) if os.path.isdir(folder) else ())
    return [name for name in listed if is_pyraft_file(os.path.join(folder, name))]


def set_aside(folder: str, nid: str) -> bool:
    """Move a node's files of pyraft, whose names are like ours, into KEPT. Raises OSError."""
    found = files_of(folder, nid)
    for name in found:
        os.makedirs(os.path.join(folder, KEPT), exist_ok=True)
        os.rename(os.path.join(folder, name), os.path.join(folder, KEPT, name))
    return bool(found)


def current_path(path: str) -> str:
    """The path of a file that `set_aside` may have moved."""
    moved = os.path.join(os.path.dirname(path), KEPT, os.path.basename(path))
    return moved if os.path.exists(moved) and not os.path.exists(path) else path


def pyraft_refusal(folder: str, nid: str) -> str:
    """Why a new node without a backup must not found a cluster, or "". Raises StorageError."""
    with failing("read pyraft's files in", folder):
        found = {
            name: place
            for place in (os.path.join(folder, KEPT), folder)
            for name in files_of(place, nid)
            if name.endswith(names.SNAPSHOT)
        }
    if not found:
        return ""
    newest = max(found, key=lambda name: [*map(int, re.findall(r"\d+", name))])  # by time and index
    path = os.path.join(found[newest], newest)
    return (
        f"{path} has data of pyraft, and the node would start without them. To load them, add "
        f"`-l {shlex.quote(path)}` (in code: node.load). To start empty, use another --dir"
    )


def writes_after(path: str, meta: dict[str, Any]) -> Iterator[tuple[int, float, int, list[Any]]]:
    """The index, time, worker offset and words of each write in the log beside a snapshot.

    Raises OSError, and StorageError if the log is damaged or has a gap.
    """
    folder, index = os.path.dirname(path) or ".", meta.get("index", 0)
    own = re.compile(rf"raft_{re.escape(str(meta.get('id')))}_\d{{10}}\.log")
    for name in sorted(filter(own.fullmatch, os.listdir(folder))):
        if not is_pyraft_file(log := os.path.join(folder, name)):
            continue
        with open(log, encoding="utf-8", errors="surrogateescape", newline="\r\n") as file:
            try:
                while True:
                    _, at, seconds, offset, (command, *arguments) = _value(file)
                    if at > index + 1:
                        raise ValueError(f"the next one is entry {at}")
                    if at > index:
                        index = at
                        yield at, float(seconds), offset, [str(command), *arguments]
            except EOFError:  # perhaps in the middle of a write that was never answered
                continue
            except (ValueError, TypeError, RecursionError) as error:
                raise StorageError(
                    f"pyraft's log {log} cannot be read after entry {index}: {error}. Move it and "
                    "the later ones away to start without their writes"
                ) from None


def _value(file: TextIO) -> Any:
    """Read RESP as pyraft writes it, with lengths in characters."""
    line = file.readline(PYRAFT_FILE_BYTES_MAX)
    if not line.endswith("\r\n"):
        raise EOFError
    kind, text = line[0], line[1:-2]
    if kind == "*":
        return [_value(file) for _ in range(int(text))]
    if kind == "$" and text != "-1":
        text = file.read(size := min(abs(int(text)), PYRAFT_FILE_BYTES_MAX) + 2)
        if len(text) < size:
            raise EOFError
        return text[:-2]
    return text if kind == "+" else None if kind == "$" else int(text)
