"""Dispatch table rows for a host that has no running node."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pyraft_fast.serving.clients.connection_commands import COMMANDS
from pyraft_fast.serving.replica.rows import Rows
from pyraft_fast.serving.upgrades.versions import VersionOwner, Versions


def rows_of(host: Any) -> Rows:
    loop: Any = SimpleNamespace(call_soon_threadsafe=lambda call: None, time=lambda: 0.0)
    return Rows(host, Versions(host, loop, VersionOwner(), ""), COMMANDS)
