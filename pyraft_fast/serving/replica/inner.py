"""Writes that one command of the log carries: each runs as if it stood in the log by itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyraft_fast.errors import RaftException
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.replica.apply import Applier
from pyraft_fast.serving.replica.rows import Rows
from pyraft_fast.worker.words import Words


class Inner:
    """Those of one node. Loop thread only."""

    def __init__(self, host: Host, rows: Rows, applier: Callable[[], Applier]) -> None:
        self._host = host
        self._rows = rows
        self._applier = applier

    def carry(self, name: str, node: Any, words: Words) -> Any:
        """Run the one write that the command of this name carries, in the database of `node`.

        Those of the program know database 0 alone.
        """
        store = node.store
        offset = -store.number
        if offset and str(words[0]).lower() in self._host.store.agreement.commands:
            offset = 0
        if store.notes.on:  # the write has notes of its own
            store.notes.end(name, store.data, store.deadlines)
        elif not offset and words[0] in self._rows.logged:
            return self._run(self._rows.logged[words[0]], words)
        return self.run(offset, words)

    def run(self, offset: int, words: Words) -> Any:
        """Run a write; an error is returned. Where this node cannot even do that, it stops."""
        try:
            row = self._applier().find_row(offset, words)
        except RaftException as error:  # of this node alone, so it must not go on
            self._host.fail(str(error), 1)
            return error
        return self._run(row, words)

    def _run(self, row: Any, words: Words) -> Any:
        try:
            return row.function(self._host, words)
        except RaftException as error:
            return error
        except MemoryError:
            raise  # it ends the node, as elsewhere
        except BaseException as error:  # SystemExit too
            return row.failure(error)
