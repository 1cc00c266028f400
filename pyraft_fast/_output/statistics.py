"""The types of the objects among a node's figures.

The server reports its figures in one dict, `info`. Most are plain data, but a few are objects of
its own classes. INFO and the status page may not import those, and use these protocols instead.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol


class Histogram(Protocol):
    """A `Times` of `_server.dispatch.command_stats`."""

    count: int
    sum_ns: int

    def ends(self) -> list[tuple[int, int]]: ...
    def share_ns(self, share: float) -> int: ...


class CommandCounts(Protocol):
    """A `CommandStats` of `_server.dispatch.command_stats`."""

    calls: int
    failed: int
    intended: int
    missed: int
    refused: int
    errors: dict[str, int]
    latest_error: str

    @property
    def times(self) -> Histogram:
        """How long a sample of the calls took."""


def command_stats(info: Mapping[str, Any]) -> Mapping[str, CommandCounts]:
    """The statistics of each command, by name."""
    found: Mapping[str, CommandCounts] = info.get("command_stats", {})
    return found


def other_stats(info: Mapping[str, Any]) -> Sequence[CommandCounts]:
    """The statistics that are not listed under a command's name."""
    found: Sequence[CommandCounts] = info.get("other_stats", ())
    return found


def machine_write_times(info: Mapping[str, Any]) -> Mapping[str, Histogram]:
    """How long this node took to execute each write of a machine, by name."""
    found: Mapping[str, Histogram] = info.get("stage_times", {})
    return found
