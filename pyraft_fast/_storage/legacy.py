"""Reads snapshots of the original pyraft without executing them.

The original wrote `str(data)` and evaluated it to read it back. The text is a Python dict with the
user's keys, optional metadata under `_META_`, and deadlines under `ttl`. Those two keys do not
become items.

Only literals are accepted here: strings, numbers, bytes, tuples, lists, dicts, sets, True, False
and None. Anything else, such as an object that the original could write but never restore, is
rejected with its position.
"""

from __future__ import annotations

import ast
import os
from typing import Any, NamedTuple

from pyraft_fast._limits import LEGACY_BYTES_MAX
from pyraft_fast.errors import StorageError

META_KEY = "_META_"
TTL_KEY = "ttl"


class LegacySnapshot(NamedTuple):
    """Items and deadlines (in epoch seconds) by key, and the original's metadata."""

    items: dict[Any, Any]
    ttl: dict[Any, float]
    meta: dict[str, Any]


def read(path: str) -> LegacySnapshot:
    """Read a pyraft snapshot from a file.

    Raises StorageError if it is unreadable, malformed or longer than LEGACY_BYTES_MAX.
    """
    try:
        size = os.path.getsize(path)
        if size > LEGACY_BYTES_MAX:
            raise StorageError(f"{path} has {size} bytes, more than the {LEGACY_BYTES_MAX} allowed")
        with open(path, "rb") as file:
            data = file.read(LEGACY_BYTES_MAX + 1)
    except OSError as error:
        raise StorageError(f"cannot read {path}: {error.strerror}", error.errno) from error
    try:
        return parse(data.decode("utf-8", "surrogateescape"))
    except StorageError as error:
        raise StorageError(f"{path}: {error}") from error


def parse(text: str) -> LegacySnapshot:
    """Read the original's snapshot text. Raises StorageError."""
    if len(text) > LEGACY_BYTES_MAX:
        raise StorageError(f"the text has more than {LEGACY_BYTES_MAX} characters")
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
    return LegacySnapshot(data, deadlines, meta)


def _plain(error: ValueError) -> str:
    """Return the message of `literal_eval` without the memory address in it."""
    text = str(error)
    return "something in it is not a literal" if "malformed node" in text else text
