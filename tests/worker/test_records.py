"""What is derived from a command's record, and the page that lists the commands."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

import pytest

from pyraft_fast.serving.clients import connection_commands  # the last module with commands
from pyraft_fast.worker.records import ANY, NO_KEYS, OURS, Keys, keys_of, limits_of
from tests.worker.fake_node import FakeNode

PAGE = Path(__file__).parents[2] / "docs" / "limits.md"
ONE = Keys(1, 1, 1)


@pytest.mark.parametrize(
    ("syntax", "limits", "keys"),
    [
        ("", (0, 0), NO_KEYS),
        ("pattern", (1, 1), NO_KEYS),
        ("key", (1, 1), ONE),
        ("key [count]", (1, ANY), ONE),
        ("key member ...", (2, ANY), ONE),
        ("key <BEFORE|AFTER> pivot element", (4, 4), ONE),
        ("key ...", (1, ANY), Keys(1, -1, 1)),
        ("key ... timeout", (2, ANY), Keys(1, -2, 1)),
        ("destination key ...", (2, ANY), Keys(1, -1, 1)),
        ("source destination", (2, 2), Keys(1, 2, 1)),
        ("<ENCODING|HELP> [key]", (1, ANY), Keys(2, 2, 1)),
        ("destination numkeys key ...", (3, ANY), Keys(1, 1, 1, count_at=2)),
        ("timeout numkeys key ... <MIN|MAX> [COUNT count]", (4, ANY), Keys(count_at=2)),
    ],
)
def test_a_syntax_says_how_many_words_there_are_and_which_are_keys(
    syntax: str, limits: tuple[int, int], keys: Keys
) -> None:
    assert limits_of(syntax) == limits
    assert keys_of(syntax) == keys


def test_each_command_of_a_node_has_its_record(node: FakeNode) -> None:
    named = {name: node.worker.get_handler(name) for name in node.worker.names()}
    assert {name: OURS[name].entry for name in named} == named
    assert set(OURS) == set(named) | set(connection_commands.COMMANDS)


def test_the_page_of_limits_lists_all_commands() -> None:
    """If this fails, copy the expected lines into the page."""
    groups = defaultdict(list)
    for name, command in OURS.items():
        if not command.summary.startswith("Refused") and name != "raft.shutdown":
            groups[command.group].append(name.upper())
    wanted = [f"| {group} | {' '.join(sorted(groups[group]))} |" for group in sorted(groups)]
    page = PAGE.read_text().partition("## Supported commands")[2].partition("\n## ")[0]
    assert [line for line in page.splitlines() if line.startswith("| ")][2:] == wanted
