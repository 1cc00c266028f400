"""A script that its user means to debug must not run for real."""

from pathlib import Path

import pytest

from tests.unit.server.fake import running

CHARGE = "EVAL \"return redis.call('decrby', KEYS[1], 200)\" 1 balance"


@pytest.mark.parametrize(("mode", "end"), [("YES", "SCRIPT DEBUG NO"), ("sync", "RESET")])
def test_no_script_runs_after_script_debug(tmp_path: Path, mode: str, end: str) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as other:
        stored, *refused = client.ask("SET balance 500", f"SCRIPT DEBUG {mode}", CHARGE, "step")
        assert stored == "OK"
        assert ["no Lua debugger" in text for text in refused] == [True, True, False]
        assert other.ask("GET balance") == "500"
        assert client.ask(end, CHARGE)[1] == 300


def test_script_debug_needs_a_login_and_spoils_a_transaction(tmp_path: Path) -> None:
    with running(tmp_path, password="word") as node, node.client() as client:
        assert client.ask("SCRIPT DEBUG NO").startswith("-NOAUTH")
        answers = client.ask("AUTH word", "MULTI", "SCRIPT DEBUG YES", CHARGE, "EXEC")
        assert answers[-1].startswith("-EXECABORT")
