"""Prefetch keys before their handlers run, so that the handlers find them in the CPU cache."""

from collections.abc import Iterable
from typing import Any

__pyx_capi__: dict[str, object]  # what other compiled modules call directly

from pyraft_fast._native._deadlines import DeadlineTable

AT_ONCE_MAX: int
layout_holds: bool

def warm_reads(
    data: dict[Any, Any], reads: list[Any], start: int, deadlines: DeadlineTable | None = None
) -> int: ...
def warm_entry(
    data: dict[Any, Any],
    commands: list[tuple[int, list[Any]]],
    deadlines: DeadlineTable | None = None,
) -> None: ...
def warm_names(data: dict[Any, Any], names: Iterable[Any], /) -> None: ...
def find_ahead(data: dict[Any, Any], texts: list[str]) -> list[Any]: ...
