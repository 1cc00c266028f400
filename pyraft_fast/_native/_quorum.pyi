"""Majorities: which index a majority holds, and whether a vote is decided."""

from pyraft_fast._native._queues import Numbers

__pyx_capi__: dict[str, object]  # what other compiled modules call directly

def commit_index(matches: Numbers) -> int: ...
def vote_result(granted: int, rejected: int, voters: int, /) -> int: ...
