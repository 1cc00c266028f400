"""A dispatch table for a host that has no running node."""

from typing import Any

from pyraft_fast._server.clients.features.connection_commands import variants
from pyraft_fast._server.dispatch.table import DispatchTable
from tests.unit.server.lone_versions import versions_of


def dispatch_table_of(host: Any) -> DispatchTable:
    return DispatchTable(host, versions_of(host), variants(), lambda *_: None)
