"""Programs may wrap the handlers of built-in commands, or give them other names."""

import functools
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.data import sets, strings
from tests.unit.server.fake import FakeLog, running


def log_at(level: int) -> FakeLog:
    log = FakeLog()
    log.level = level
    return log


@pytest.mark.parametrize("level", [7, 8])
def test_wrapper_works_in_the_selected_database(tmp_path: Path, level: int) -> None:
    """Earlier releases have logged it so."""

    @functools.wraps(strings.do_set)
    def audited(node: Any, words: Any) -> Any:
        node.data["last"] = words[1]
        return strings.do_set(node, words)

    with running(tmp_path, log_at(level)) as node, node.client() as client:
        node.worker.handler["set"] = [audited, "we", 2, 0]
        replies = client.ask("SELECT 1", "SET k v", "GET k", "SELECT 0", "GET k")
        assert replies == ["OK", "OK", "v", "OK", None]
        assert client.ask("GET last") == "k"


def test_transaction_takes_aliases_of_costly_commands(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["both"] = [sets.do_sunion, "r", 1, 0]
        assert client.ask("MULTI", "BOTH a", "BOTH b", "EXEC")[-1] == [[], []]


@pytest.mark.parametrize(("level", "is_checked"), [(7, False), (8, True)])
def test_wrapper_is_checked_from_level_8(tmp_path: Path, level: int, is_checked: bool) -> None:
    @functools.wraps(strings.do_get)
    def counted(node: Any, words: Any) -> Any:
        node.data["reads"] = 1
        return strings.do_get(node, words)

    with running(tmp_path, log_at(level)) as node, node.client() as client:
        node.worker.handler["get"] = [counted, "r", 1, 1]
        assert str(client.ask("GET k")).startswith("-ERR") == is_checked
        assert client.ask("EXISTS reads") == (0 if is_checked else 1)
