"""Measures a node's processes. The web server's thread does so, which spares the serving loop."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import psutil


class Usage(NamedTuple):
    """The resource usage of a process."""

    cpu_seconds: float
    memory_bytes: int


def usage_of(pid: int) -> Usage:
    """Read a process's usage. Returns zeros if it does not exist."""
    try:
        process = psutil.Process(pid)
        spent = process.cpu_times()
        return Usage(spent.user + spent.system, process.memory_info().rss)
    except psutil.Error, OSError:
        return Usage(0.0, 0)


def processes(info: Mapping[str, Any]) -> Mapping[str, Usage]:
    """The usage of the node's processes in a sample, by name."""
    found: Mapping[str, Usage] = info.get("processes", {})
    return found
