"""Programs may wrap the handlers of built-in commands, or give them other names."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import Any

from pyraft_fast._commands.data import sets, strings
from tests.unit.server.fake import running


def test_wrapper_works_in_the_selected_database(tmp_path: Path) -> None:
    """Earlier releases have logged it so."""

    @functools.wraps(strings.do_set)
    def audited(node: Any, words: Any) -> Any:
        return strings.do_set(node, words)

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["set"] = [audited, "we", 2, 0]
        replies = client.ask("SELECT 1", "SET k v", "GET k", "SELECT 0", "GET k")
        assert replies == ["OK", "OK", "v", "OK", None]


def test_transaction_takes_aliases_of_costly_commands(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["both"] = [sets.do_sunion, "r", 1, 0]
        assert client.ask("MULTI", "BOTH a", "BOTH b", "EXEC")[-1] == [[], []]
