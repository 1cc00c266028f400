"""Collects the mistakes in a program's handlers with which a node does not start."""

from collections.abc import Mapping

from pyraft_fast._commands.sources.determinism import refusal_of
from pyraft_fast._commands.table import Table
from pyraft_fast._server.clients.features.connection_commands import hidden_handlers


def handler_refusals(tables: Mapping[int, Table], *, is_drill: bool = False) -> list[str]:
    """The lines of the message. `tables` has each worker's handlers, by the offset of its port."""
    specs = [spec for table in tables.values() for spec in table.own_specs()]
    lines = refusal_of(specs).splitlines()
    if not is_drill:  # a drill can still replay a log that has calls of a hidden handler
        lines += hidden_handlers(tables[0].own_specs())
    return lines
