"""Below level 4, scripts see what they saw before it."""

from typing import Any

import pytest

from pyraft_fast._commands.lua import engine
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import at_level, shown


def test_acl_check_does_not_know_newer_commands() -> None:
    call = "eval", "return redis.acl_check_cmd('delifeq', 'k', 'v')", "0"
    assert "Invalid command" in shown(at_level(3).ask(*call))
    assert at_level(4).ask(*call) == 1


def test_ifeq_needs_no_permission_to_read_while_it_is_a_syntax_error() -> None:
    call = "raft.as", "u", "eval", "return redis.call('set', 'k', 'v', 'ifeq', 'x')", "0"
    errors = {}
    for level in (3, 4):
        node = at_level(level)
        node.ask("acl", "setuser", "u", "on", "+@all", "%W~*")
        errors[level] = shown(node.ask(*call))
    assert "syntax error" in errors[3]
    assert "can't access" in errors[4]


def test_command_of_level_3_is_known_at_level_2() -> None:
    assert "not allowed" in shown(at_level(2).ask("eval", "return redis.call('raft.upgrade')", "0"))


def test_errors_name_the_same_line_of_the_sandbox() -> None:
    assert "sandbox:322:" in shown(at_level(2).ask("eval", "return {pcall(xpcall)}", "0"))[1]


def test_only_level_4_decodes_lax_json() -> None:
    for text in ("+1", '"\t"'):
        call = "eval", "return cjson.decode(ARGV[1])", "0", text
        assert "Expected" in shown(at_level(3).ask(*call))
        assert at_level(4).ask(*call) in (1, "\t", b"\t")


@pytest.mark.from_source
@pytest.mark.parametrize(
    ("body", "turns"),
    [("cjson.new()", "414"), ("redis.pcall('zrank','z','a','withscore')", "809")],
)
def test_script_ends_at_the_same_step(monkeypatch: Any, body: str, turns: str) -> None:
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", 300_000)
    renew_engines(monkeypatch)
    node = at_level(3)
    node.ask("eval", f"while true do redis.call('incr','n') {body} end", "0")
    assert node.ask("get", "n") == turns
