"""A dispatch table for a host that has no running node."""

from __future__ import annotations

from typing import Any

from pyraft_fast._server.clients.connection_commands import COMMANDS
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.upgrades.versions import VersionOwner, Versions
from tests.sim.loop import HandLoop


def dispatch_table_of(host: Any) -> DispatchTable:
    owner = VersionOwner(*[lambda *_: None] * 7, lambda saved, path: False, lambda it: it)
    return DispatchTable(host, Versions(host, HandLoop(), owner, ""), COMMANDS, lambda *_: None)
