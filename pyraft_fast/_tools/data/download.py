"""Writes backup files, which appear only once they are whole."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator

from pyraft_fast._progress import size_of
from pyraft_fast._storage.disk import OsDisk, failing, replacing_file
from pyraft_fast._storage.snapshot import Meta, verify_snapshot
from pyraft_fast._tools.data.timeline import wall_ms_of


@contextlib.contextmanager
def replacing(path: str, pieces: Iterable[bytes]) -> Iterator[str]:
    """Write a temporary file and yield its path. It becomes `path` if the block succeeds."""
    with failing("write", path), replacing_file(OsDisk(mode=0o600), path, pieces) as temporary:
        yield temporary


def write_file(path: str, pieces: Iterable[bytes]) -> Meta:
    """Write, verify and atomically rename a backup, and return its header."""
    with replacing(path, pieces) as temporary:
        return verify_snapshot(temporary)


def shown(path: str, meta: Meta) -> str:
    """Describe a backup in one line."""
    stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(wall_ms_of(meta) / 1000))
    size = size_of(os.path.getsize(path))
    return f"{meta.keys:,} keys as of {stamp} UTC, {size}; all checksums match"
